// Loaded before every process of a job. In agents, something takes longer than the tests' lease.
// ZMPI_TEST_SLOW names one of the ways below, or the function of `node:fs` that copies slowly.
const fs = require('node:fs')
const { setTimeout: pause } = require('node:timers/promises')

const MILLISECONDS = 4000
/** The size of the value that the test sends. */
const BYTES = 32 * 2 ** 20
const block = (milliseconds) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds)

const WAYS = {
  /** Each byte that goes to or from a descriptor takes its time. */
  copy(name) {
    const original = fs[name]
    fs[name] = (file, bytes, ...rest) => {
      if (typeof file === 'number') block((MILLISECONDS * bytes.length) / BYTES)
      return original(file, bytes, ...rest)
    }
  },
  /** The program is read slowly. */
  program() {
    const { readFileSync } = fs
    fs.readFileSync = (path, options) => {
      if (String(path).endsWith('sum.mjs')) block(MILLISECONDS)
      return readFileSync(path, options)
    }
  },
  /** The directory of a state and its lock are made slowly. */
  claim() {
    stall('mkdir', (path) => String(path).endsWith('.state'))
    stall('writeFile', (path, _, options) => String(path).endsWith('lock') && options?.flag === 'wx')
  },
  /** A renewal of that lock stalls. */
  lock() {
    stall('writeFile', (path, _, options) => String(path).endsWith('lock') && options?.flag === 'r+')
  },
}

/** Delays some calls of a function of `node:fs`, whether they block or return a promise. */
function stall(name, isMeant) {
  const [blocking, promising] = [fs[`${name}Sync`], fs.promises[name]]
  fs[`${name}Sync`] = (...values) => {
    if (isMeant(...values)) block(MILLISECONDS)
    return blocking(...values)
  }
  fs.promises[name] = async (...values) => {
    if (isMeant(...values)) await pause(MILLISECONDS)
    return promising(...values)
  }
}

const name = process.env.ZMPI_TEST_SLOW
if (/agent-main/.test(process.argv[1])) WAYS[name in WAYS ? name : 'copy'](name)
