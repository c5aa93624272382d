// Preloaded into a rank: loses or doubles packets of one pair, as ZMPI_TEST_FAULT says, and messages that become none. The
// library knows nothing of it.
import { registerHooks } from 'node:module'
import { Mixed } from '../../../dist/src/transport/mixed.js'

// The program uses the modules that this one changes.
const MODULES = new URL('../../../dist/src/index.js', import.meta.url).href

const { from, to, deed, packet } = JSON.parse(process.env.ZMPI_TEST_FAULT)
if (process.env.ZMPI_RANK === String(from)) {
  registerHooks({ resolve: (name, context, next) => next(name === 'zmpi' ? MODULES : name, context) })
  let number = 0
  const isLost = () => (deed === 'lose' && number === packet) || (deed === 'silence' && number >= packet)
  /** What `leave` says of the next packet, which leaves once, twice or never. */
  const next = (leave) => {
    const hasLeft = isLost() || leave()
    // What cannot leave by the fast path leaves by `send`, and counts then.
    if (hasLeft === false) return false
    if (deed === 'double' && number === packet) leave()
    number++
    return true
  }
  const send = Reflect.get(Mixed.prototype, 'send')
  Mixed.prototype.send = function (peer, ...rest) {
    const leave = () => Reflect.apply(send, this, [peer, ...rest])
    if (peer === to) next(leave)
    else leave()
  }
  const fastPath = Reflect.get(Mixed.prototype, 'fastPath')
  Mixed.prototype.fastPath = function (peer) {
    const path = Reflect.apply(fastPath, this, [peer])
    if (path === undefined || peer !== to) return path
    return { send: (...sent) => next(() => path.send(...sent)), next: () => path.next(), release: () => path.release() }
  }
}
