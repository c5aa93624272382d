// The first operation comes while `import()` reads a module that zmpi needs, too.
import { register } from 'node:module'
import { MessageChannel } from 'node:worker_threads'
import { world } from 'zmpi'

const [specifier, file] = process.argv.slice(2)
const hooks = `
  let port, file
  export const initialize = (data) => void ({ port, file } = data)
  export async function load(url, context, next) {
    if (url.endsWith(file)) {
      port.postMessage(url)
      await new Promise((resolve) => setTimeout(resolve, 200))
    }
    return next(url, context)
  }`
const { port1, port2 } = new MessageChannel()
register(`data:text/javascript,${encodeURIComponent(hooks)}`, { data: { port: port2, file }, transferList: [port2] })
const isRead = new Promise((resolve) => port1.once('message', resolve))
const imported = import(specifier)
await Promise.race([isRead, imported])
await world.send(1, (world.rank + 1) % world.size)
await world.receive()
await imported
port1.close()
console.log('imported')
