// Loaded before every thread of a job. The second version of a state reaches the disk only when its directory has a file `answers`.
const fs = require('node:fs')
const path = require('node:path')

const { renameSync } = fs
fs.renameSync = (from, to) => {
  while (/^2-.*new$/.test(path.basename(from)) && !fs.existsSync(path.join(path.dirname(from), 'answers')))
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50)
  renameSync(from, to)
}
