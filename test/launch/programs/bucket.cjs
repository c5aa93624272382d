// Loaded before every process and thread of a job. Plays a bucket as rclone mounts it: a file of a state can only be written anew, from
// its first byte to its last.
const fs = require('node:fs')

const { openSync, closeSync, writeSync } = fs
const { writeFile } = fs.promises
const isOfState = (path) => String(path).includes('.state')
const refusal = (code) => Object.assign(new Error(code), { code })
/** The length of each open file. */
const lengths = new Map()

fs.openSync = (path, ...rest) => {
  const file = openSync(path, ...rest)
  if (isOfState(path)) lengths.set(file, 0)
  return file
}
fs.closeSync = (file) => {
  lengths.delete(file)
  closeSync(file)
}
fs.writeSync = (file, ...rest) => {
  const length = lengths.get(file)
  if (length === undefined) return writeSync(file, ...rest)
  if ((rest[3] ?? length) !== length) throw refusal('ESPIPE')
  const written = writeSync(file, ...rest)
  lengths.set(file, length + written)
  return written
}
fs.promises.writeFile = (path, text, options) =>
  isOfState(path) && options?.flag === 'r+' ? Promise.reject(refusal('EPERM')) : writeFile(path, text, options)
