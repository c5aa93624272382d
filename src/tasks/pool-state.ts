/**
 * The counters, locks, queues and arrays that the ranks of a started pool share. The pool's own process has their memory, so a rank that
 * replaces another one finds them again. Ranks tell them apart by the order in which they make them.
 */
import { session } from '../bootstrap/world.ts'
import { world } from '../index.ts'
import type { StateRequest } from '../protocol/control.ts'
import { closeFile } from '../transport/shared-memory/memory-file.ts'
import { offerParts, openParts, pooled, type OfferedParts, type SharedParts } from './common-state.ts'
import { Keeper, type Words } from './keeper.ts'

export interface ShareRequest {
  readonly kind: 'share'
  readonly number: number
  /** `counter()` */
  readonly call: string
  readonly parts: SharedParts
  /** In a second request: whether the rank has opened all parts. */
  readonly hasOpened?: boolean
}

interface Answer {
  /** The call that another rank has made instead. */
  readonly other?: string
  /** There are ranks on other hosts. */
  readonly isSpread: boolean
  readonly offered: OfferedParts
  /** Whether the ranks use the parts, or ask the pool's process for each change. The first rank that has tried them decides. */
  readonly isInMemory: boolean | undefined
}

const FAR_POOL = 'a pool on another host; start the pool on the host of its ranks'
const CLOSED_POOL =
  'a pool whose memory it may not open; let the program keep its user, and give its Node no capabilities by setcap'

/** Called on a rank. From now on, what it shares on `world` is the pool's. */
export function shareWithPool(id: number, isReplacement: boolean): void {
  let made = 0
  pooled.id = id
  pooled.share = async (call, parts) => {
    const wish: ShareRequest = { kind: 'share', number: made++, call, parts }
    const { other, isSpread, offered } = (await session.ask(wish)) as Answer
    if (other !== undefined) {
      const text = `rank ${world.rank} calls ${call} where another rank of the pool has called ${other}`
      throw new Error(`${text}; let the module make them when it is loaded, in the same order on every rank`)
    }
    const members = { name: `pool ${wish.number}`, ranks: Array.from({ length: world.size }, (_, rank) => rank) }
    const { file, memory, words } = openParts(offered, parts.bytes)
    const hasOpened = hasAll(parts, { file, memory, words })
    const { isInMemory } = (await session.ask({ ...wish, hasOpened })) as Answer
    if (isInMemory && !hasOpened) {
      closeFile(file)
      const text = `rank ${world.rank} cannot open the memory of ${call}, which other ranks of the pool use`
      throw new Error(
        `${text}; next: if the program changes its user, do that before startPool(); else raise ulimit -n`,
      )
    }
    // The pool's process cannot keep this shared array. The first ranks can make it, if they are all on one host.
    if (!isInMemory && call.startsWith('sharedArray')) {
      closeFile(file)
      if (!isReplacement || world.size === 1) return undefined
      throw new Error(`a new rank cannot get ${call} from ${isSpread ? FAR_POOL : CLOSED_POOL}, or use remoteArray`)
    }
    return { members, file, memory, words: isInMemory ? words : undefined }
  }
}

function hasAll(
  { hasWords, hasFile, bytes = 0 }: SharedParts,
  { file, memory, words }: ReturnType<typeof openParts>,
): boolean {
  return (!hasWords || words !== undefined) && (!hasFile || file !== undefined) && (bytes === 0 || memory !== undefined)
}

/** In the pool's process. */
export class PoolState {
  readonly #isSpread: boolean
  readonly #size: number
  readonly #keeper: Keeper
  readonly #made: ({ readonly call: string; isInMemory?: boolean | undefined } & ReturnType<typeof offerParts>)[] = []

  /** @param isSpread the ranks are on several hosts, which cannot share memory */
  constructor(isSpread: boolean, size: number, warn: (text: string) => void) {
    this.#isSpread = isSpread
    this.#size = size
    this.#keeper = new Keeper(warn)
  }

  share({ number, call, parts, hasOpened }: ShareRequest): Answer {
    const isSpread = this.#isSpread
    const made = (this.#made[number] ??= { call, ...offerParts(isSpread ? {} : parts) })
    const isInMemory = (made.isInMemory ??= hasOpened)
    const { offer, place } = made.offered
    // Items of a queue may have overwritten its first bytes. But this process, which has it open, lives.
    const offered = { place, offer: offer && { ...offer, content: '' } }
    return { isSpread, offered, isInMemory, ...(made.call === call ? {} : { other: made.call }) }
  }

  handle(id: number, request: StateRequest, answer: (content: unknown) => void): void {
    if (request.name === '') return this.left(id)
    // A queue is over when every rank has ended it, whichever process it was. The users of a state are ranks, too.
    const isOfRank = request.method === 'end' || request.method === 'free'
    this.#keeper.handle(isOfRank ? id % this.#size : id, request, answer)
  }

  /** A process has ended. */
  left(id: number): void {
    this.#keeper.left(id)
    this.#keeper.forgetEnded(this.#made.flatMap(({ words }) => (words ? [words.words as unknown as Words] : [])))
  }

  close(): void {
    for (const { file } of this.#made.splice(0)) closeFile(file)
  }
}
