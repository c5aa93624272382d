// A new zmpi is installed while a pool runs. The test has copied this program beside an installation of its own.
import { rejects } from 'node:assert/strict'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { version } from 'zmpi'
import { startPool } from 'zmpi/pool'

export const exit = () => process.exit(4)

if (process.argv[2] === 'start') {
  const { tasks } = await startPool(import.meta.url, { ranks: 1 })
  const library = new URL('node_modules/zmpi/dist/lib/', import.meta.url)
  for (const name of readdirSync(library, { recursive: true }).filter((one) => one.endsWith('.js'))) {
    const file = new URL(name, library)
    writeFileSync(file, readFileSync(file, 'utf8').replaceAll(`"${version}"`, '"99.0.0"'))
  }
  await rejects(tasks.exit(), { code: 'ERR_RANK_FAILED' })
  // This call waits for a rank, until the test has read why none comes.
  await tasks.exit()
}
