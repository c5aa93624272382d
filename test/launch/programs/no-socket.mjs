// The socket of this rank cannot be made, as if TMPDIR were on sshfs. With an argument, as if the rank had changed its user.
import { chmodSync, mkdirSync } from 'node:fs'
import { world } from 'zmpi'

if (process.argv.length > 2) chmodSync(process.env.ZMPI_JOB_DIR, 0o500)
else mkdirSync(`${process.env.ZMPI_JOB_DIR}/${world.rank}`)
await world.barrier()
