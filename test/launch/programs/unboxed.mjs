// Prints the places where V8 stores a number of the program in a slow form. It needs --allow-natives-syntax.
import { Op, world } from 'zmpi'
import { pool } from 'zmpi/pool'
import { resume } from 'zmpi/resume'
import { counter } from 'zmpi/shared'

// oxlint-disable-next-line typescript/no-implied-eval -- Neither the linter nor the formatter can read V8's syntax.
const ask = (name) => new Function('value', `return %${name}(value)`)
const [isInteger, hasIntegers, hasDoubles, isFast] = [
  'IsSmi',
  'HasSmiElements',
  'HasDoubleElements',
  'HasFastProperties',
].map(ask)

const slow = new Set()
const check = (place, isQuick) => isQuick || slow.add(place)
const other = 1 - world.rank
const swap = (value) => world.sendReceive(value, other)

function doublesOf(length) {
  const list = []
  for (let i = 0; i < length; i++) list.push(i + 0.5)
  return list
}

function integersOf(length) {
  const list = []
  for (let i = 0; i < length; i++) list.push(i)
  return list
}

/** V8 boxes numbers only in code that it has compiled, so the same comes many times. */
async function checkUnchanged(place, use) {
  for (let round = 0; round < 300; round++) {
    const lists = [doublesOf(3), doublesOf(50), doublesOf(3000)]
    const tuples = Array.from({ length: 50 }, (_, i) => [i, 'a'])
    await use([...lists, ...tuples, [...doublesOf(50), 'b']])
    check(place, lists.every(hasDoubles))
  }
}

const CASES = {
  // These come first, because compiled code would make small integers by itself.
  async messages() {
    check('a message', isInteger(await swap(7)))
    check('a property', isInteger((await swap({ from: 7 })).from))
    check('a tuple', isInteger((await swap(['a', 7]))[1]))
    check('allreduce', isInteger(await world.allreduce(7, Op.sum)))
    check('allgather', (await world.allgather(7)).every(isInteger))
    check('a counter', isInteger(await (await counter()).add()))
    const [status] = await Promise.all([world.receiveMessage(other), world.send(new Float64Array(7), other)])
    check('a count', isInteger(status.count))
    for (let round = 0; round < 300; round++)
      for (const length of [2, 3, 50]) {
        check('received doubles', hasDoubles(await swap(doublesOf(length))))
        check('received integers', hasIntegers(await swap(integersOf(length))))
        const [, doubles, integers] = await swap([/rare/, [...doublesOf(length), -0], integersOf(length)])
        check('doubles that came with a regular expression', hasDoubles(doubles))
        check('integers that came with a regular expression', hasIntegers(integers))
      }
    // Only rank 0 has made such objects itself.
    const rowOf = () => Object.fromEntries(integersOf(40).map((i) => [`column ${i}`, i]))
    const rows = await world.broadcast(world.rank === 0 ? [rowOf(), rowOf(), rowOf()] : undefined)
    check('a wide row', isFast(rows[2]))
    await checkUnchanged('sent arrays', swap)
    await checkUnchanged('arrays that were sent with a regular expression', (lists) => swap([/rare/, lists]))
  },

  async tasks() {
    await pool({ isInteger, same: (value) => value }, async (tasks) => {
      check('an argument', await tasks.isInteger(7))
      check('items', (await tasks.isInteger.map([1, 2, 3])).every(Boolean))
      await checkUnchanged('arguments', tasks.same)
      await checkUnchanged('arrays of a map', tasks.same.map)
    })
  },

  /** The first run saves its state and fails. */
  async state(directory) {
    const gridOf = (rowOf) => Array.from({ length: 300 }, () => rowOf(300))
    const create = () => ({ heat: gridOf(doublesOf), named: new Map([['life', gridOf(integersOf)]]), runs: 0 })
    const { state, steps } = await resume(create, { directory, every: 0 })
    const isFirst = state.runs++ === 0
    for await (const step of steps(20)) {
      check(isFirst ? 'saved doubles' : 'restored doubles', state.heat.every(hasDoubles))
      check(isFirst ? 'saved integers' : 'restored integers', state.named.get('life').every(hasIntegers))
      state.heat[0][0] += 1
      if (isFirst && step === 15) throw new Error(`the first run ends; slow: [${[...slow].join(', ')}]`)
    }
    check('the first run has saved nothing', !isFirst)
  },
}

const [name, ...words] = process.argv.slice(2)
await CASES[name](...words)
console.log(`slow: [${[...slow].join(', ')}]`)
