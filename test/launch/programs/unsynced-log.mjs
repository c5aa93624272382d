// A server whose log cannot be synced at its end. For a closed descriptor, the sync fails as it does on a full disk of NFS.
import { closeSync } from 'node:fs'
import koffi from 'koffi'
import { startPool } from 'zmpi/pool'

/** From now on, Linux answers ENOSPC to this thread's fsync of stdout. */
function fillStdout() {
  const [LOAD, JUMP_IF_EQUAL, RETURN] = [0x20, 0x15, 0x06]
  const [NUMBER, FIRST_ARGUMENT, ENOSPC, ALLOW] = [0, 16, 0x5001c, 0x7fff0000]
  const skipUnless = (value, count) => [JUMP_IF_EQUAL | (count << 24), value]
  const isFsync = [LOAD, NUMBER, ...skipUnless({ x64: 74, arm64: 82 }[process.arch], 3)]
  const isStdout = [LOAD, FIRST_ARGUMENT, ...skipUnless(1, 1)]
  const filter = new Uint32Array(new ArrayBuffer(128))
  filter.set([...isFsync, ...isStdout, RETURN, ENOSPC, RETURN, ALLOW])
  const [NO_NEW_PRIVILEGES, SET_SECCOMP, FILTER] = [38, 22, 2]
  const prctl = koffi.load(null).func('int prctl(int, long, void *, long, long)')
  prctl(NO_NEW_PRIVILEGES, 1, null, 0, 0)
  prctl(SET_SECCOMP, FILTER, BigUint64Array.of(6n, koffi.address(filter)), 0, 0)
}

// The pool and its launcher each have a copy of the module that loads koffi.
const pool = await startPool(new URL('../../tasks/programs/common.cjs', import.meta.url), { ranks: 1 })
await pool.close()

for (const step of process.argv.slice(2)) {
  if (step === 'close') {
    for (const descriptor of [0, 2]) closeSync(descriptor)
    // Node aborts if one of its own files gets such a number.
    process.exit(0)
  }
  if (step === 'close at exit') process.on('exit', () => closeSync(2))
  if (step === 'fill stdout') fillStdout()
  if (step === 'throw') throw new Error('thrown on purpose')
}
