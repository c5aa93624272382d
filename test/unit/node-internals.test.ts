/** Fails if a new version of Node has changed something that it does not document. */
import { expect } from 'chai'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeSync } from 'node:fs'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import { text as textOf } from 'node:stream/consumers'
import { descriptorOf, findClasses, isInspected, isTimed, valueOf, withReadBuffer } from '../../src/node-internals.ts'

describe('node-internals', () => {
  it('reads the value of a resolved promise at once', () => {
    expect(valueOf(Promise.resolve('here'))).to.equal('here')
    expect(valueOf(new Promise(() => {}))).to.equal(undefined)
    expect(valueOf(Promise.reject(new Error('unread')))).to.equal(undefined)
  })

  it('finds the descriptor of a socket while it is open', async () => {
    const child = spawn('cat', { stdio: ['pipe', 'pipe', 'inherit'] })
    const socket = child.stdin as unknown as Socket
    writeSync(descriptorOf(socket), 'written')
    const text = new Promise((resolve) => child.stdout.once('data', (bytes: Buffer) => resolve(bytes.toString())))
    expect(await text).to.equal('written')
    socket.destroy()
    expect(descriptorOf(socket)).to.equal(-1)
    await new Promise((resolve) => child.once('close', resolve))
  })

  it('lets an accepted socket read into a buffer, write, and close with its peer', async () => {
    const server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const peer = connect((server.address() as AddressInfo).port, '127.0.0.1')
    const [accepted] = (await once(server, 'connection')) as [Socket]
    const buffer = Buffer.alloc(4)
    let read = ''
    const socket = withReadBuffer(accepted, buffer, (length) => (read += buffer.toString('latin1', 0, length)))
    socket.write('answer')
    peer.end('longer than the buffer')
    const [answer] = await Promise.all([textOf(peer), once(socket, 'close'), once(server.close(), 'close')])
    expect([read, answer]).to.deep.equal(['longer than the buffer', 'answer'])
  })

  it('makes writes to a pipe wait until all is out', async () => {
    const module = new URL('../../src/node-internals.js', import.meta.url).href
    const program = `
      const { waitForWrites } = await import(${JSON.stringify(module)})
      waitForWrites(process.stdout)
      process.stdout.write('x'.repeat(1_000_000))
      process.kill(process.pid, 'SIGKILL')`
    const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    let length = 0
    for await (const bytes of child.stdout) length += (bytes as Buffer).length
    expect(length).to.equal(1_000_000)
  })

  it('tells signals that time aborts from others', () => {
    const { signal } = new AbortController()
    const timed = AbortSignal.timeout(1e6)
    expect([isTimed(signal), isTimed(timed)]).to.deep.equal([false, true])
    expect([isTimed(AbortSignal.any([signal])), isTimed(AbortSignal.any([signal, timed]))]).to.include(true)
  })

  it('finds a class that a function sees, or else the module of that class, and leaves nothing behind', () => {
    class Overdrawn extends Error {}
    const keys = Reflect.ownKeys(globalThis)
    expect(findClasses('Overdrawn', [() => new Overdrawn()]).classes).to.include(Overdrawn)
    expect(findClasses('Overdrawn', []).urls).to.include(import.meta.url)
    expect(Reflect.ownKeys(globalThis)).to.deep.equal(keys)
  })

  it('knows that no debugger is there', () => {
    expect(isInspected()).to.equal(process.getBuiltinModule('node:inspector').url() !== undefined)
  })
})
