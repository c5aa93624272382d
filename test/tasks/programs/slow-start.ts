// Starts a pool whose module never loads.
import { startPool } from 'zmpi/pool'

const module = new URL('../../../../test/tasks/programs/never-loads.mjs', import.meta.url)
const hosts = process.argv[2] === 'hosts' ? ({ hosts: 'one,two', launcher: 'local' } as const) : {}
await startPool(module, { ranks: 2, oversubscribe: true, ...hosts }).catch((error: Error) => console.log(error.message))
