// A program changes its arguments as soon as it has called a task. Both kinds of pools are checked with this.
import { deepEqual, equal, rejects } from 'node:assert/strict'

const rowsOf = (length: number) => Array.from({ length }, (_, id) => ({ id, cells: [0] }))

/** Each returns a value, and a function that changes the value deep inside. */
const KINDS: readonly (() => readonly [value: unknown, change: (n: number) => unknown])[] = [
  ...[3, 499, 500, 3000].map((length) => () => {
    const rows = rowsOf(length)
    return [rows, (n: number) => rows.at(-1)?.cells.fill(n)] as const
  }),
  () => {
    const [date, bytes] = [new Date(0), new Uint8Array(100_000)]
    return [{ date, bytes }, (n) => [date.setTime(n), bytes.fill(n)]]
  },
  () => {
    const bytes = new Uint8Array(100_000)
    return [[rowsOf(2000), bytes], (n) => bytes.fill(n)]
  },
  () => {
    const inner = { n: 0 }
    return [new Map([[1, new Set([inner])]]), (n) => (inner.n = n)]
  },
  () => {
    const list = Object.assign([1], { named: { n: 0 } })
    return [list, (n) => (list.named.n = n)]
  },
]

/** @param same a task that returns its argument */
export async function checkChangedArguments(same: (value: unknown) => Promise<unknown>): Promise<void> {
  for (const make of KINDS) {
    const [value, change] = make()
    const calls = Array.from({ length: 12 }, async (_, n) => {
      change(n)
      const expected = structuredClone(value)
      deepEqual(await same(value), expected)
    })
    await Promise.all(calls)
  }
  // An object that occurs twice arrives as one object.
  const shared = { n: 1 }
  const pairs = Array.from({ length: 12 }, () => same([shared, new Set([shared])]) as Promise<[object, Set<object>]>)
  for (const [object, set] of await Promise.all(pairs)) equal(set.has(object), true)
  // An array whose memory was transferred is empty, whether its call waits or not.
  const [transferred, empty] = [new Float64Array(2), new Float64Array(0)]
  transferred.buffer.transfer()
  const many = (value: unknown): unknown[] => Array.from({ length: 200 }, () => value)
  deepEqual(await Promise.all(many(transferred).map((array) => same(array))), many(empty))
  deepEqual(await Promise.all(many(transferred).map((array) => same({ array }))), many({ array: empty }))
  const unsendable = [...rowsOf(2000), () => 1]
  const message = /^same\w*: arguments\[0\]\[2000\] is a function: /
  await Promise.all(Array.from({ length: 12 }, () => rejects(same(unsendable), { name: 'TypeError', message })))
}
