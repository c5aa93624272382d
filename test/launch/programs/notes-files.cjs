// Loaded before a program: notes in the file OPERATIONS what its worker thread does with the files of the state.
const fs = require('node:fs')
const { isMainThread } = require('node:worker_threads')

if (!isMainThread) {
  const { writeSync } = fs
  const notes = fs.openSync(process.env.OPERATIONS, 'a')
  for (const name of ['write', 'fsync', 'rename', 'writeFile', 'rm']) {
    const own = fs[`${name}Sync`]
    fs[`${name}Sync`] = (file, ...rest) => {
      const path = typeof file === 'number' ? fs.readlinkSync(`/proc/self/fd/${file}`) : file
      writeSync(notes, `${name.replace('File', '')} ${path.split('/').at(-1)}\n`)
      return own(file, ...rest)
    }
  }
}
