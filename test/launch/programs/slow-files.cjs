// Loaded before every process of a job. In agents, the calls of `node:fs` that ZMPI_TEST_SLOW names take longer than the tests' lease.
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
  /** A renewal of a state's lock stalls, however it is written. */
  lock() {
    const [{ writeFileSync }, { writeFile }] = [fs, fs.promises]
    const isRenewal = (path, options) => String(path).endsWith('lock') && options?.flag === 'r+'
    fs.writeFileSync = (path, text, options) => {
      if (!isRenewal(path, options)) return writeFileSync(path, text, options)
      block(MILLISECONDS)
      writeFileSync(path, text, options)
    }
    fs.promises.writeFile = async (path, text, options) => {
      if (isRenewal(path, options)) await pause(MILLISECONDS)
      return writeFile(path, text, options)
    }
  },
}

const name = process.env.ZMPI_TEST_SLOW
if (/agent-main/.test(process.argv[1])) WAYS[name === 'lock' ? 'lock' : 'copy'](name)
