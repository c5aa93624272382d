// While the file SHUT_OUT exists, a new rank gets another host name. Then it cannot open the memory of its pool.
const { existsSync } = require('node:fs')

module.exports = existsSync(process.env.SHUT_OUT) && require('./own-host.cjs')
