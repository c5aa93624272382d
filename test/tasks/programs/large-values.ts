// Values that are longer than one write of Node, and between hosts longer than one text.
import { deepEqual } from 'node:assert/strict'
import { startPool } from 'zmpi/pool'

/** Each MiB begins with its number. */
export function numbered(mebibytes: number): Uint32Array {
  const array = new Uint32Array(mebibytes * 2 ** 18)
  for (let number = 0; number < mebibytes; number++) array[number * 2 ** 18] = number
  return array
}

export function numbersOf({ array }: { readonly array: Uint32Array }): unknown[] {
  return Array.from({ length: array.length / 2 ** 18 }, (_, number) => array[number * 2 ** 18])
}

const upTo = (length: number): number[] => Array.from({ length }, (_, number) => number)
const how = process.argv[2]
if (how === 'here' || how === 'hosts') {
  const hosts = how === 'hosts' ? ({ launcher: 'local', hosts: 'one:1' } as const) : {}
  type Tasks = { numbered: typeof numbered; numbersOf: typeof numbersOf }
  await using pool = await startPool<Tasks>(import.meta.url, { ranks: 1, ...hosts })
  const [result, argument] = how === 'hosts' ? [390, 390] : [2049, 130]
  deepEqual(numbersOf({ array: await pool.tasks.numbered(result) }), upTo(result))
  deepEqual(await pool.tasks.numbersOf({ array: numbered(argument) }), upTo(argument))
  console.log('done')
}
