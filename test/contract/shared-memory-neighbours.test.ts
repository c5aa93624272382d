/** Two ranks that share memory, of which one sleeps, computes, comes late or leaves. */
import { expect } from 'chai'
import { readdirSync } from 'node:fs'
import { constants } from 'node:os'
import { setImmediate as turn } from 'node:timers/promises'
import { loadNative, type Native } from '../../src/transport/native.ts'
import { PROBE_LASTS } from '../../src/transport/shared-memory/local-peers.ts'
import type { Segment } from '../../src/transport/shared-memory/segment.ts'
import {
  openSharedMemory,
  type SharedMemory,
  type SharedMemoryOptions,
} from '../../src/transport/shared-memory/shared-memory.ts'
import { JOB } from '../support/networks.ts'
import { makeSegment } from '../support/segment.ts'
import { Station } from './transport.ts'

const native = loadNative() as Native
/** As in a container that may not read the memory of other processes. */
const WITHOUT_READING: Native = { ...native, read: () => false }
/** Several times what a ring holds. */
const FLOOD = Array<number>(200).fill(20_000)

function outlastProbe(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * PROBE_LASTS)
}

class Rank extends Station {
  readonly memory: SharedMemory

  constructor(rank: number, memory: (receiver: Station) => SharedMemory | string) {
    super(rank)
    const opened = memory(this)
    if (typeof opened === 'string') throw new Error(opened)
    this.transport = this.memory = opened
  }

  /** Listens until it sleeps. */
  async fallAsleep(): Promise<void> {
    this.memory.listen(true)
    while (!this.memory.waiting.asleep) await turn()
  }

  /** Delivers all that it can get without the event loop, and so without the help of its sender. */
  pollAll(): void {
    for (let before = -1; before < this.arrivals.length;) {
      before = this.arrivals.length
      this.memory.poll()
    }
  }

  flood(peer: number): void {
    for (const size of FLOOD) this.send(peer, size)
  }
}

describe('a neighbour in shared memory', () => {
  let segment: Segment
  let ranks: Rank[] = []
  beforeEach(() => (segment = makeSegment(2, JOB)))
  afterEach(async () => {
    for (const { memory } of ranks) await memory.close()
    ranks = []
    segment.close()
  })

  function start(rank: number, calls = native, options: Partial<SharedMemoryOptions> = {}): Rank {
    const usual = { job: JOB, rank, neighbours: [0, 1], spin: 0, cores: 2 }
    const started = new Rank(rank, (receiver) =>
      openSharedMemory(segment.path, { ...usual, receiver, ...options }, calls),
    )
    ranks.push(started)
    return started
  }

  const startBoth = (calls = native): readonly [Rank, Rank] => [start(0, calls), start(1, calls)]

  it('gets all that had no room from a sender that computes', () => {
    const [zero, one] = startBoth()
    zero.flood(1)
    one.pollAll()
    one.expectFrom(0, FLOOD)
  })

  it('is woken for what had no room, if it may not read the memory of its sender', async () => {
    const [zero, one] = startBoth(WITHOUT_READING)
    zero.flood(1)
    await one.until(() => one.arrivals.length === FLOOD.length)
    one.expectFrom(0, FLOOD)
  })

  it('is woken if it takes all packets and falls asleep while a sender that computes adds another one', async () => {
    let readWakeUps = (): void => {}
    const one = start(1, { ...native, watch: (fd, callback) => native.watch(fd, (readWakeUps = callback)) })
    const zero = start(0, {
      ...native,
      watch: (fd) => native.watch(fd, () => {}),
      // The sender takes memory for its overflow after it has seen that the neighbour is behind.
      pin(bytes) {
        one.pollAll()
        readWakeUps()
        return native.pin(bytes)
      },
    })
    await one.fallAsleep()
    zero.flood(1)
    expect(one.arrivals.length).to.be.within(1, FLOOD.length - 1)
    await one.until(() => one.arrivals.length === FLOOD.length)
    one.expectFrom(0, FLOOD)
  })

  it('wakes a sender that has waited for it, and gets what had no room', async () => {
    const zero = start(0, WITHOUT_READING)
    zero.flood(1)
    await zero.fallAsleep()
    const one = start(1, WITHOUT_READING)
    while (!zero.memory.isThere(1)) await turn()
    await one.until(() => one.arrivals.length === FLOOD.length)
    one.expectFrom(0, FLOOD)
  })

  it('gets no packet before a piece that waits in the memory of the program', async () => {
    const [zero, one] = startBoth()
    const sizes = [...FLOOD, 30_000, 8]
    for (const size of sizes) zero.send(1, size, size === 30_000)
    one.pollAll()
    expect(one.arrivals).to.have.length(FLOOD.length)
    await one.until(() => one.arrivals.length === sizes.length)
    one.expectFrom(0, sizes)
  })

  it('reads nothing from the memory of a sender that has dropped it, and has freed its packets', () => {
    const [zero, one] = startBoth()
    zero.flood(1)
    const inRing = FLOOD.length - zero.memory.queued(1)
    zero.memory.drop(1)
    one.pollAll()
    one.expectFrom(0, FLOOD.slice(0, inRing))
  })

  it('is not read if another process has its number, as one of another container may', () => {
    const [zero] = startBoth({ ...native, read: () => true })
    expect(zero.memory.expose(1, new Uint8Array(1 << 24))).to.equal(undefined)
  })

  it('is still read long after the first copy', () => {
    const [zero, one] = startBoth()
    const source = new Uint8Array(100).fill(7)
    for (const target of [new Uint8Array(100), new Uint8Array(100)]) {
      expect(one.memory.pull(0, zero.memory.expose(1, source, true) ?? 0, target)).to.equal(true)
      expect(target).to.deep.equal(source)
      outlastProbe()
    }
  })

  describe('that has died, and whose process id another process has got,', () => {
    /** Rank 1 has already read the memory of rank 0. Then it computes, so it hears nothing of the death. */
    function startAndReplace(): { readonly zero: Rank; readonly one: Rank; readonly written: readonly number[] } {
      const written: number[] = []
      let isReplaced = false
      const zero = start(0)
      const one = start(1, {
        ...native,
        read(pid, address, target) {
          if (isReplaced) new Uint8Array(target.buffer, target.byteOffset, target.byteLength).fill(2)
          return isReplaced || native.read(pid, address, target)
        },
        write: (_, address) => written.push(address) > 0,
      })
      expect(one.memory.expose(0, new Uint8Array(1 << 24))).to.be.a('number')
      zero.flood(1)
      isReplaced = true
      outlastProbe()
      return { zero, one, written }
    }

    it('gives no payload', () => {
      const target = new Uint8Array(100)
      expect(startAndReplace().one.memory.pull(0, 4096, target)).to.equal(false)
      expect(target).to.deep.equal(new Uint8Array(100))
    })

    it('gets no payload', () => {
      const { one, written } = startAndReplace()
      expect(one.memory.push(0, 4096, new Uint8Array(100))).to.equal(false)
      expect(written).to.deep.equal([])
    })

    it('gives only the packets in its ring', async () => {
      const { zero, one } = startAndReplace()
      const inRing = FLOOD.length - zero.memory.queued(1)
      one.pollAll()
      await turn()
      expect(one.losses).to.deep.equal([])
      one.expectFrom(0, FLOOD.slice(0, inRing))
    })
  })

  it('is woken if its sender has no room for a ring, and takes another way', async () => {
    let isTold = false
    const zero = start(0, { ...native, reserve: () => constants.errno.ENOSPC }, { divert: () => {} })
    const one = start(1, native, { elsewhere: () => (isTold = true) })
    await one.fallAsleep()
    zero.send(1, 8)
    while (!isTold) await turn()
  })

  for (const sender of [0, 1])
    it(`wakes a rank when it closes, if rank ${sender} alone has sent`, async () => {
      const both = startBoth()
      const [zero, one] = both
      both[sender]?.send(1 - sender, 8)
      one.pollAll()
      await zero.fallAsleep()
      await one.memory.close()
      await zero.until(() => zero.losses.length > 0)
      expect(zero.losses).to.deep.equal([{ peer: 1, reason: 'it has closed the connection', after: sender }])
    })

  it('leaves no descriptor open', async () => {
    const count = (): number => readdirSync('/proc/self/fd').length
    const before = count()
    const [zero, one] = startBoth()
    zero.send(1, 8)
    one.send(0, 8)
    for (const { memory } of ranks) await memory.close()
    await turn()
    expect(count()).to.be.at.most(before)
  })

  describe('keeps a rank from its exit', () => {
    const readsNothing = (): boolean => false

    it('until all packets are in the ring', () => {
      const [zero, one] = startBoth(WITHOUT_READING)
      zero.flood(1)
      while (zero.memory.flush(readsNothing)) one.pollAll()
      zero.memory.drop(1)
      one.pollAll()
      one.expectFrom(0, FLOOD)
    })

    it('while it has to read from that rank', () => {
      const [zero] = startBoth()
      expect([true, false].map((isRead) => zero.memory.flush(() => isRead))).to.deep.equal([true, false])
    })

    it('while it may still come', () => {
      let mayAppear = true
      const zero = start(0, native, { mayAppear: () => mayAppear })
      zero.flood(1)
      expect(zero.memory.flush(readsNothing)).to.equal(true)
      mayAppear = false
      expect(zero.memory.flush(readsNothing)).to.equal(false)
    })

    it('if it comes just when the launcher says that it will not', () => {
      const mayAppear = (): boolean => {
        start(1)
        return false
      }
      const zero = start(0, native, { mayAppear })
      zero.flood(1)
      expect(zero.memory.flush(readsNothing)).to.equal(true)
    })

    it('no longer when it has closed', async () => {
      const [zero, one] = startBoth(WITHOUT_READING)
      zero.flood(1)
      one.pollAll()
      await one.memory.close()
      expect(zero.memory.flush(() => true)).to.equal(false)
    })
  })
})
