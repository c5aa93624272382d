// Servers freeze the prototypes so that nobody pollutes them. Then no assignment gives an object a key that its prototype has.
import assert from 'node:assert/strict'
import { world } from 'zmpi'
import { pool } from 'zmpi/pool'

for (const { prototype } of [Object, Error]) Object.freeze(prototype)

const request = { name: 'a', constructor: 'b', inner: [{ toString: 'c' }] }
const counts = Object.fromEntries([...Array.from({ length: 300 }, (_, i) => [`word ${i}`, i]), ['constructor', 1]])
for (const value of [request, counts]) assert.deepEqual(await world.allgather(value), [value, value])

function refuse() {
  throw new RangeError('too large')
}
await assert.rejects(world.allreduce({}, refuse), (error) => (error.cause ?? error).name === 'RangeError')

const { same } = await pool({ same: (value) => value })
assert.deepEqual([await same(request), await same.map([request, counts])], [request, [request, counts]])
console.log('done')
