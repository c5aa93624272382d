// The system refuses rank 1 the memory for a message.
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { world } from 'zmpi'

const BYTES = 2 ** 30
if (world.rank === 1) {
  const used = 1024 * Number(/^VmSize:\s+(\d+)/m.exec(readFileSync('/proc/self/status', 'latin1'))[1])
  execFileSync('prlimit', [`--pid=${process.pid}`, `--as=${used + 0.75 * BYTES}:`])
  await world.receive(0)
} else await world.send(new Uint8Array(BYTES), 1)
