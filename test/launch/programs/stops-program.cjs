// Loaded before every process of a pool. Before an agent connects, it has the pool's program stopped for 13 s.
const { spawn } = require('node:child_process')

process.env.ZMPI_TEST_PROGRAM ??= String(process.pid)
if (/agent-main/.test(process.argv[1])) {
  const pid = process.env.ZMPI_TEST_PROGRAM
  process.kill(Number(pid), 'SIGSTOP')
  spawn('sh', ['-c', `sleep 13 && kill -s CONT ${pid}`], { env: {}, detached: true, stdio: 'ignore' }).unref()
}
