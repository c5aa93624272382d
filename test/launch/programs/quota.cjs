// Loaded before every process and thread of a job. The user is over the quota for files whose names end with REFUSED.
const fs = require('node:fs')
const { syncBuiltinESMExports } = require('node:module')
const { constants } = require('node:os')
const { getSystemErrorName } = require('node:util')

function check(path) {
  if (!String(path).endsWith(process.env.REFUSED)) return
  const errno = -constants.errno.EDQUOT
  const code = getSystemErrorName(errno)
  throw Object.assign(new Error(`${code}: ${code}, open '${path}'`), { errno, code, syscall: 'open' })
}

for (const [owner, names] of [
  [fs, ['openSync', 'writeFileSync']],
  [fs.promises, ['open', 'writeFile']],
])
  for (const name of names) {
    const original = owner[name]
    owner[name] = (path, ...rest) => {
      check(path)
      return original(path, ...rest)
    }
  }
syncBuiltinESMExports()
