/** Tells ranks where the others are, and which have left. A rank that has never sent a message would not read any. */
import type { AgentMessage, FoundAddress } from '../protocol/control.ts'

type Gone = AgentMessage & { readonly type: 'gone' }

export interface RankDeparture extends Pick<Gone, 'how' | 'detail'> {
  /** Number of messages that it has sent to each peer, if known. */
  readonly sent: ReadonlyMap<number, number> | undefined
}

export class Roster {
  readonly #tell: (rank: number, message: AgentMessage) => void
  readonly #addresses = new Map<number, FoundAddress>()
  readonly #departed = new Map<number, RankDeparture>()
  readonly #speakers = new Set<number>()
  /** For each rank whose address is not known: the ranks that have asked for it. */
  readonly #asking = new Map<number, Set<number>>()

  constructor(tell: (rank: number, message: AgentMessage) => void) {
    this.#tell = tell
  }

  /** `rank` has sent a message, so it learns which ranks have left, and which leave from now on. */
  greet(rank: number): void {
    if (this.#speakers.has(rank)) return
    this.#speakers.add(rank)
    for (const [other, departure] of this.#departed) this.#tell(rank, goodbyeOf(other, departure, rank))
  }

  open(rank: number, address: string, host: string): void {
    const at: FoundAddress = { type: 'at', rank, address, host }
    this.#addresses.set(rank, at)
    for (const asker of this.#asking.get(rank) ?? []) this.#tell(asker, at)
    this.#asking.delete(rank)
  }

  where(asker: number, ranks: readonly number[]): void {
    for (const rank of ranks) {
      const at = this.#addresses.get(rank)
      if (at !== undefined) this.#tell(asker, at)
      else if (!this.#departed.has(rank)) this.#asking.getOrInsert(rank, new Set()).add(asker)
    }
  }

  depart(rank: number, departure: RankDeparture): void {
    this.#departed.set(rank, departure)
    this.#speakers.delete(rank)
    this.#addresses.delete(rank)
    this.#asking.delete(rank)
    for (const other of this.#speakers) this.#tell(other, goodbyeOf(rank, departure, other))
  }
}

function goodbyeOf(rank: number, { how, detail, sent }: RankDeparture, addressee: number): Gone {
  return { type: 'gone', rank, how, detail, sent: sent === undefined ? undefined : (sent.get(addressee) ?? 0) }
}
