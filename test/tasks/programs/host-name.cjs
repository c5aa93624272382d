// For --require: the host has the name in this variable.
const os = require('node:os')

os.hostname = () => process.env.TEST_HOST_NAME ?? 'first'
require('node:module').syncBuiltinESMExports()
