// Loaded before every process and thread of a job. FAULT is as `openSync .part EIO`: this function of `fs` fails so for files with that
// ending. It fails only once in all runs, and then makes the directory FAULT_SEEN. With `short` as the code, all reads end after a few bytes.
const fs = require('node:fs')
const { syncBuiltinESMExports } = require('node:module')
const { constants } = require('node:os')

const [name, ending, code] = process.env.FAULT.split(' ')
const { mkdirSync, readlinkSync } = fs
const owner = name.endsWith('Sync') ? fs : fs.promises
const original = owner[name]
const pathOf = (file) => (typeof file === 'number' ? readlinkSync(`/proc/self/fd/${file}`) : String(file))
const isFirst = () => mkdirSync(process.env.FAULT_SEEN, { recursive: true }) !== undefined

owner[name] = (file, ...rest) => {
  if (!pathOf(file).endsWith(ending)) return original(file, ...rest)
  if (code === 'short') return original(file, ...rest.with(2, Math.min(rest[2], 7)))
  if (!isFirst()) return original(file, ...rest)
  const errno = -constants.errno[code]
  throw Object.assign(new Error(`${code}: on purpose, ${name}`), { errno, code, syscall: name })
}
syncBuiltinESMExports()
