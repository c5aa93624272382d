import { expect } from 'chai'
import { BoardLayout } from '../../../src/transport/shared-memory/board-layout.ts'
import { GRAIN } from '../../../src/transport/shared-memory/board-records.ts'
import { SharedBoard } from '../../../src/transport/shared-memory/board.ts'
import type { TypedArray } from '../../../src/wire/types.ts'
import { Random } from '../../support/random.ts'

/** The boards of some ranks over one memory, and whom each of them woken. */
function boards(
  ranks: number,
  { behind = 0, isComplete = () => true }: { behind?: number; isComplete?: () => boolean } = {},
): { all: SharedBoard[]; woken: number[][]; words: Int32Array } {
  const layout = new BoardLayout(ranks)
  const memory = new ArrayBuffer(layout.bytes + behind)
  const woken = Array.from({ length: ranks }, (): number[] => [])
  const all = woken.map(
    (list, own) =>
      new SharedBoard(memory, layout, {
        own,
        looks: 1,
        pauses: 0,
        pause: () => true,
        isComplete,
        wake: (rank) => void list.push(rank),
      }),
  )
  return { all, woken, words: new Int32Array(memory) }
}

function pair(options?: Parameters<typeof boards>[1]): { zero: SharedBoard; one: SharedBoard; woken: number[][] } {
  const { all, woken } = boards(2, options)
  return { zero: all[0] as SharedBoard, one: all[1] as SharedBoard, woken }
}

/** Much quicker than chai, which looks at each element. */
function isSame(left: TypedArray, right: TypedArray): boolean {
  const bytes = (array: TypedArray): Uint8Array => new Uint8Array(array.buffer, array.byteOffset, array.byteLength)
  return left.constructor === right.constructor && Buffer.compare(bytes(left), bytes(right)) === 0
}

describe('board', () => {
  it('is used by all ranks or by none, whoever asks first', () => {
    let isComplete = false
    const { all } = boards(3, { isComplete: () => isComplete })
    expect(all[1]?.adopts(1)).to.equal(false)
    isComplete = true
    expect([all[0]?.adopts(1), all[2]?.adopts(1)]).to.deep.equal([false, false])
    expect(all[2]?.adopts(2)).to.equal(true)
    isComplete = false
    expect([all[0]?.adopts(2), all[1]?.adopts(2)]).to.deep.equal([true, true])
  })

  it('shows what a rank publishes to each other, once, in order', () => {
    const { all } = boards(3)
    for (let call = 0; call < 200; call++) {
      all[0]?.publish(call, call + 7, Float64Array.of(call, 0.5))
      for (const board of all.slice(1)) {
        expect(board.hasNext(0)).to.equal(true)
        expect([board.of(0).call, board.of(0).signature, board.of(0).bytes]).to.deep.equal([call, call + 7, 16])
        const target = new Float64Array(2)
        board.of(0).read(target)
        expect([...target]).to.deep.equal([call, 0.5])
        board.take(0)
        expect(board.hasNext(0)).to.equal(false)
      }
      expect(all[0]?.hasRoom(16)).to.equal(true)
    }
  })

  for (const Type of [Uint8Array, Int16Array, Float32Array, Float64Array, BigInt64Array])
    it(`carries ${Type.name}s that fit a line, and that do not`, () => {
      const { zero, one } = pair()
      for (let turn = 0; turn < 40; turn++)
        for (const bytes of [0, 8, 48, 56, 1000, zero.pieceBytes]) {
          const length = bytes / Type.BYTES_PER_ELEMENT
          const array = new Type(length)
          for (let i = 0; i < length; i++)
            array[i] = array instanceof BigInt64Array ? BigInt(i + turn) : (i + turn) % 100
          expect(zero.hasRoom(bytes)).to.equal(true)
          zero.publish(turn, 1, array)
          const target = new Type(length)
          one.of(0).read(target)
          expect(isSame(target, array)).to.equal(true)
          if (bytes > 0) {
            expect(isSame(one.of(0).view(target), array)).to.equal(true)
            expect(isSame(zero.of(0).view(target), array)).to.equal(true)
          }
          one.take(0)
        }
    })

  it('overwrites nothing that somebody has not taken', () => {
    const { all } = boards(3)
    const [zero, one, two] = all as [SharedBoard, SharedBoard, SharedBoard]
    let published = 0
    while (zero.hasRoom(8)) zero.publish(published++, 1, Float64Array.of(0))
    expect(published).to.equal(64)
    for (let i = 0; i < 64; i++) one.take(0)
    expect(zero.hasRoom(8)).to.equal(false)
    expect(zero.slowest).to.equal(2)
    for (let i = 0; i < 16; i++) two.take(0)
    expect(zero.hasRoom(8)).to.equal(true)

    const piece = new Uint8Array(one.pieceBytes)
    for (published = 0; one.hasRoom(piece.length); published++) one.publish(published, 1, piece)
    expect(published).to.equal(8)
    expect(one.hasRoom(8)).to.equal(true)
    for (const reader of [zero, two]) reader.take(1)
    expect(one.hasRoom(piece.length)).to.equal(true)
  })

  for (const [where, behind] of [
    ['behind the board', 256 * 1024],
    ['elsewhere', 0],
  ] as const)
    it(`has memory of its own ${where}, which other ranks do not see`, () => {
      const { zero, one } = pair({ behind })
      for (const length of [1, 600, zero.pieceBytes / 8]) {
        const draft = zero.draft(new Float64Array(length)).fill(length)
        zero.publish(0, 1, draft)
        draft.fill(-1)
        expect(one.of(0).view(draft)).to.deep.equal(new Float64Array(length).fill(length))
        one.take(0)
      }
    })

  it('keeps as many little pieces as it has lines until they are taken', () => {
    const { zero, one } = pair()
    const piece = (i: number): Uint8Array => new Uint8Array([1, 48, 49, 1000, 1024][i % 5] as number).fill(i)
    let taken = 0
    for (let i = 0; i < 1000; i++) {
      for (; !zero.hasRoom(1024); taken++) {
        expect(i - taken).to.be.within(49, 64)
        expect(one.of(0).view(piece(taken))).to.deep.equal(piece(taken))
        one.take(0)
      }
      zero.publish(i, 1, piece(i))
      expect(zero.of(0).view(piece(i))).to.deep.equal(piece(i))
    }
  })

  it('wakes everybody who may sleep when something is published, and who waits for room or notice', () => {
    const { zero, one, woken } = pair()
    zero.publish(0, 1, new Uint8Array(2000))
    expect(woken[0]).to.deep.equal([1])
    one.take(0)
    expect(woken[1]).to.deep.equal([])
    zero.wait()
    zero.publish(1, 1, new Uint8Array(2000))
    one.take(0)
    expect(woken[1]).to.deep.equal([0])
    zero.publish(2, 1, undefined)
    zero.wait()
    expect(zero.isSeenBy(1)).to.equal(false)
    one.look()
    expect(zero.isSeenBy(1)).to.equal(true)
    expect(woken[1]).to.deep.equal([0, 0])
  })

  it('shows what is for one rank to that one: others pass over it, however large it is', () => {
    const { all, woken } = boards(3)
    const [zero, one, two] = all as [SharedBoard, SharedBoard, SharedBoard]
    for (let i = 0; i < 300; i++) {
      const like = new Float64Array([1, 100, 3000, 20_000][i % 4] as number)
      zero.publish(2 * i, 7, like.fill(i), 1)
      zero.publish(2 * i + 1, 7, like.fill(-i))
      expect([one.hasNext(0), one.of(0).call]).to.deep.equal([true, 2 * i])
      expect(one.of(0).view(like)).to.deep.equal(like.fill(i))
      one.take(0)
      for (const reader of [one, two]) {
        expect([reader.hasSoon(0), reader.of(0).call]).to.deep.equal([true, 2 * i + 1])
        expect(reader.of(0).view(like)).to.deep.equal(like.fill(-i))
        reader.take(0)
        expect(reader.hasNext(0)).to.equal(false)
      }
    }
    expect(woken[0]?.slice(0, 3)).to.deep.equal([1, 1, 2])
  })

  it('what is for one rank is kept until that one has taken it, however far the others are behind @more', () => {
    for (const length of [1, 100, 3000, 20_000]) {
      const { all } = boards(3)
      const [zero, one, two] = all as [SharedBoard, SharedBoard, SharedBoard]
      const like = new Float64Array(length)
      let published = 0
      for (let taken = 0; taken < 500; taken++) {
        for (; zero.hasRoom(like.byteLength); published++) zero.publish(published, 7, like.fill(published), 1)
        expect(published - taken).to.be.within(2, 64)
        expect(zero.slowest).to.equal(1)
        expect([one.hasNext(0), one.of(0).call, one.of(0).view(like)]).to.deep.equal([true, taken, like.fill(taken)])
        one.take(0)
        one.look()
      }
      // Rank 2 has never looked. It finds what is for it, and for all, behind all that.
      expect(two.hasNext(0)).to.equal(false)
      while (one.hasNext(0)) one.take(0)
      one.look()
      zero.publish(1000, 7, like.fill(1), 2)
      zero.publish(1001, 7, like.fill(2), 1)
      zero.publish(1002, 7, like.fill(3))
      for (const [reader, call, value] of [
        [two, 1000, 1],
        [two, 1002, 3],
        [one, 1001, 2],
        [one, 1002, 3],
      ] as const) {
        expect([reader.hasSoon(0), reader.of(0).call]).to.deep.equal([true, call])
        expect(reader.of(0).view(like)).to.deep.equal(like.fill(value))
        reader.take(0)
      }
      // A record for all ranks stays until both have taken it.
      for (let i = 0; zero.hasRoom(like.byteLength); i++) zero.publish(i, 7, like, 1)
      zero.publish(2000, 7, undefined)
      while (one.hasNext(0)) one.take(0)
      one.look()
      for (let i = 0; zero.hasRoom(like.byteLength); i++) zero.publish(i, 7, like, 1)
      expect(zero.slowest).to.equal(2)
      expect([two.hasNext(0), two.of(0).call]).to.deep.equal([true, 2000])
    }
  })

  it('knows of whom something is for whether they know of it', () => {
    const { all } = boards(3)
    const [zero, one, two] = all as [SharedBoard, SharedBoard, SharedBoard]
    zero.publish(0, 7, undefined, 1)
    expect([zero.isSeenBy(1), zero.isSeenBy(2)]).to.deep.equal([false, true])
    one.look()
    expect(zero.isSeenBy(1)).to.equal(true)
    zero.publish(1, 7, undefined)
    expect([zero.isSeenBy(1), zero.isSeenBy(2)]).to.deep.equal([false, false])
    zero.publish(2, 7, undefined, 1)
    two.look()
    expect([zero.isSeenBy(1), zero.isSeenBy(2)]).to.deep.equal([false, true])
    one.look()
    expect(zero.isSeenBy(1)).to.equal(true)
  })

  /** Runs something; before its n-th read or write of a watched word, another thing. */
  function between(operation: 'load' | 'store', n: number, act: () => void, run: () => void): void {
    const atomics = Atomics as unknown as Record<'load' | 'store', (...all: unknown[]) => number>
    const original = atomics[operation]
    let calls = 0
    atomics[operation] = (...all) => {
      if (calls++ === n) {
        atomics[operation] = original
        act()
      }
      return original(...all)
    }
    try {
      run()
    } finally {
      atomics[operation] = original
    }
  }

  for (const reader of [undefined, 2, 1])
    it(`who looks while a record for another is written over sees all of the new one or nothing (for ${reader ?? 'all'})`, () => {
      for (const operation of ['load', 'store'] as const)
        for (let laps = 1; laps <= 3; laps++)
          for (let step = 0; step < 8; step++) {
            const { all } = boards(3)
            const [zero, one, two] = all as [SharedBoard, SharedBoard, SharedBoard]
            const next = 64 * laps
            for (let i = 0; i < next; i++) {
              zero.hasRoom(8)
              zero.publish(i, 7, Float64Array.of(i), 1)
              one.take(0)
              one.look()
            }
            let taken = 0
            const look = (): void => {
              for (; two.hasNext(0); two.take(0), taken++)
                expect([two.of(0).call, two.of(0).view(new Float64Array(1))[0]]).to.deep.equal([next, next])
            }
            const publish = (): void => {
              expect(zero.hasRoom(8)).to.equal(true)
              zero.publish(next, 7, Float64Array.of(next), reader)
            }
            if (operation === 'load') between(operation, step, publish, look)
            else between(operation, step, look, publish)
            if (zero.of(0).count === next) publish()
            look()
            expect(taken).to.equal(reader === 1 ? 0 : 1)
          }
    })

  /** Three ranks of which the first has published so many records, all of which were taken. */
  function after(records: number): readonly [SharedBoard, SharedBoard, SharedBoard] {
    const { all } = boards(3)
    const [zero, one, two] = all as [SharedBoard, SharedBoard, SharedBoard]
    for (const board of all) board.of(0).count = records - 64
    for (let i = 0; i < 64; i++) {
      zero.publish(i, 7, undefined)
      for (const reader of [one, two]) reader.take(0)
    }
    for (const reader of [one, two]) reader.look()
    return [zero, one, two]
  }

  // Numbers begin anew, or change their sign, at powers of two.
  for (const end of [1000, 2 ** 30, 2 ** 31, 2 ** 32]) {
    it(`who is laps behind finds the oldest record that is there, wherever its line is (about ${end}) @more`, () => {
      for (let before = 0; before < 200; before++) {
        const [zero, one, two] = after(end - 100)
        for (let i = 0; i < before; i++) {
          expect(zero.hasRoom(0)).to.equal(true)
          zero.publish(i, 7, undefined, 1)
          one.take(0)
          one.look()
        }
        expect(zero.hasRoom(0)).to.equal(true)
        zero.publish(before, 7, undefined, 2)
        for (let i = 1; zero.hasRoom(0); i++) zero.publish(before + i, 7, undefined, 1)
        expect([two.hasNext(0), two.of(0).call]).to.deep.equal([true, before])
      }
    })

    it(`goes on over its record number ${end}`, () => {
      const [zero, one, two] = after(end - 100)
      for (let i = 0; i < 300; i++) {
        expect([one.hasNext(0), two.hasNext(0)]).to.deep.equal([false, false])
        zero.publish(i, 7, Float64Array.of(i), i % 3 === 0 ? undefined : 1)
        expect([one.hasNext(0), one.of(0).call, two.hasNext(0)]).to.deep.equal([true, i, i % 3 === 0])
        one.take(0)
        if (i % 3 === 0) two.take(0)
      }
    })
  }

  it('tells how many collectives each rank has entered', () => {
    const { zero, one } = pair()
    one.enter(5)
    expect([zero.entered(1), zero.entered(0)]).to.deep.equal([5, 0])
  })

  it('has room for the data of many ranks in a few MB', () => {
    for (const ranks of [2, 8, 64, 256]) expect(new BoardLayout(ranks).bytes).to.be.below(2 ** 25)
    expect(new BoardLayout(8).pieceBytes).to.equal(262_144)
  })

  it('keeps data away from the start of a page, from where copies to most arrays may take ten times as long', () => {
    const layout = new BoardLayout(3)
    for (const rank of [0, 1, 2]) expect(layout.data(rank) % 4096).to.equal(2048)
    expect(layout.slots(2) + 64 * layout.slotBytes).to.be.at.most(layout.data(2))
  })

  it('stays within its memory, whatever somebody writes there', () => {
    const random = new Random(11)
    for (let round = 0; round < 30; round++) {
      const { all, words } = boards(2)
      const [zero, one] = all as [SharedBoard, SharedBoard]
      for (let step = 0; step < 100; step++) {
        if (random.chance(0.3)) words[random.below(2000)] = random.below(2 ** 31) * (random.chance(0.5) ? 1 : -2)
        const array = new Float64Array(random.pick([1, 6, 7, 100]))
        if (zero.hasRoom(array.byteLength)) zero.publish(step, 1, array)
        if (one.hasNext(0)) {
          if (one.of(0).bytes === array.byteLength) one.of(0).read(array)
          one.of(0).view(array)
          one.take(0)
        }
        one.look()
        zero.isSeenBy(1)
        expect(zero.slowest).to.equal(1)
      }
    }
  })

  it('reads data at the start of its memory if somebody has written another place', () => {
    const { all, words } = boards(2)
    const [zero, one] = all as [SharedBoard, SharedBoard]
    const publish = (value: number): void => zero.publish(0, 1, new Float64Array(1000).fill(value))
    publish(1)
    const before = words.slice()
    publish(2)
    one.take(0)
    // In the line of the second record, the place of its data is behind that of the first.
    const place = Math.ceil(8000 / GRAIN)
    words[words.findLastIndex((word, index) => word === place && before[index] === 0)] = 2 ** 30
    expect([1, 2]).to.include(one.of(0).view(new Float64Array(1000))[0])
  })
})
