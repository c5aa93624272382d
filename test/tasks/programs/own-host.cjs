// Gives each rank a host name of its own. The hosts of `--launcher local` are one machine, so their ranks would share memory otherwise.
const { syncBuiltinESMExports } = require('node:module')
const os = require('node:os')

const rank = process.env.ZMPI_RANK ?? process.env.RANK
if (rank !== undefined) os.hostname = () => `host-of-${rank}`
syncBuiltinESMExports()
