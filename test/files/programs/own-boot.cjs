// Lets each rank play a machine of its own. All have the same host name, as clones of one image do.
const fs = require('node:fs')
const { syncBuiltinESMExports } = require('node:module')

const { readFileSync } = fs
fs.readFileSync = (path, options) =>
  path === '/proc/sys/kernel/random/boot_id' ? `boot-of-${process.env.ZMPI_RANK}` : readFileSync(path, options)
syncBuiltinESMExports()
