// Loaded before zmpirun: the disk of one stream reports an error only at a sync. UNSYNCED names both, as in "stdout ENOSPC".
const fs = require('node:fs')
const [stream, code] = process.env.UNSYNCED.split(' ')
const { fsyncSync } = fs
fs.fsyncSync = (descriptor) => {
  if (descriptor === process[stream].fd) throw Object.assign(new Error(`${code}, fsync`), { code })
  fsyncSync(descriptor)
}
