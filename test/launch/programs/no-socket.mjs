// The socket of this rank cannot be made, as if TMPDIR were on sshfs.
import { mkdirSync } from 'node:fs'
import { world } from 'zmpi'

mkdirSync(`${process.env.ZMPI_JOB_DIR}/${world.rank}`)
await world.barrier()
