// Calls process.exit while the arguments of further calls are on their way, as a search does that has found its result.
import { pool } from 'zmpi/pool'

const { lengthOf } = await pool({ lengthOf: (bytes: Uint8Array) => bytes.length })
// By then, all ranks serve.
await Promise.all([1, 2].map((length) => lengthOf(new Uint8Array(length))))
for (let call = 0; call < 4; call++) void lengthOf(new Uint8Array(30 << 20))
process.exit(0)
