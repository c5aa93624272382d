// Changes a prototype as some libraries do, and has two tasks. The variable CHANGE names the change.
// oxlint-disable no-extend-native -- That is the purpose of this file.
const changes = {
  data: () => (Object.prototype.inherited = { list: [1] }),
  method: () => (Object.prototype.extend = () => 1),
  // As in Prototype.js.
  toJSON() {
    Array.prototype.toJSON = function () {
      return `[${this.map((item) => JSON.stringify(item)).join(', ')}]`
    }
  },
  frames: () => (Error.prepareStackTrace = (_error, frames) => frames),
}
changes[process.env.CHANGE]()

export const keysOf = (value) => Object.keys(value)

export function refuse(n) {
  throw new RangeError(`${n} is too large`)
}
