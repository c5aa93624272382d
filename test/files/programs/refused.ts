// Writes an array to the path of its first argument, under the umask of the second one.
import { world } from 'zmpi'
import { writeArray } from 'zmpi/files'

const [, , path = '', umask] = process.argv
await world.barrier()
process.umask(Number(umask))
await writeArray(path, new Uint8Array(8))
