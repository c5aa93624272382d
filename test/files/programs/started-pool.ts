// A task of a started pool calls lines(), with and without the communicator self. This file is the module of the pool, too.
import { self } from 'zmpi'
import { lines } from 'zmpi/files'
import { startPool } from 'zmpi/pool'

export async function first(isAlone: boolean): Promise<string | undefined> {
  for await (const line of lines(new URL(import.meta.url), isAlone ? self : undefined)) return line
  return undefined
}

if (process.env['ZMPI_RANK'] === undefined) {
  const pool = await startPool<{ first: typeof first }>(new URL(import.meta.url), { ranks: 2 })
  const isAlone = process.argv[2] === 'self'
  console.log((await Promise.all([pool.tasks.first(isAlone), pool.tasks.first(isAlone)])).length)
  await pool.close()
}
