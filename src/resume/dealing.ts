/**
 * Gives each rank its part of a saved state, which another rank may have to read, or another number of ranks may have saved.
 *
 * A job that has lost a host has less memory than before. So arrays travel from the files to their new ranks in pieces.
 */
import { join } from 'node:path'
import { balancedCounts, partitionOf } from '../collectives/blocks.ts'
import type { Communicator } from '../index.ts'
import type { TypedArray } from '../wire/types.ts'
import { createArray, readElements, readStatePart, type Content, type Description, type StoredArray } from './files.ts'
import type { Rows } from './snapshot.ts'
import { partName } from './versions.ts'

/** Elements of a piece. */
const PIECE = 1 << 19

/** Without a name, it is the bytes of all other values. */
type SavedArray = Omit<StoredArray, 'name'> & { readonly name: string | undefined }

/** Elements of a saved array that go to one rank. */
interface Transfer {
  /** The index of the part, and the array in it. */
  readonly part: number
  readonly array: SavedArray
  readonly start: number
  readonly length: number
  /** The new rank, and the place in its array. */
  readonly target: number
  readonly offset: number
}

export class Dealing {
  readonly #ranks: Communicator
  readonly #directory: string
  readonly #parts: readonly Description[]
  readonly #readers: readonly number[]
  /** The arrays that are divided anew. None if the number of ranks has stayed. */
  readonly #rows: ReadonlyMap<string, number>
  /** The part that this rank has read and keeps: its own, or part 0 without the rows. */
  #own: Content | undefined

  /** @param readers the rank that reads each part */
  constructor(
    ranks: Communicator,
    directory: string,
    parts: readonly Description[],
    readers: readonly number[],
    rows: Rows = {},
  ) {
    this.#ranks = ranks
    this.#directory = directory
    this.#parts = parts
    this.#readers = readers
    const saved = parts.length === ranks.size ? [] : (parts[0]?.arrays ?? [])
    const widths = new Map(Object.entries(rows))
    this.#rows = new Map(saved.flatMap(({ name }) => (widths.get(name) ? [[name, widths.get(name) as number]] : [])))
  }

  /** Reads and checks the parts of this rank. Returns the names of those that are damaged. */
  read(): string[] {
    const { rank, size } = this.#ranks
    const kept = this.#parts.length === size ? rank : 0
    return this.#parts.flatMap((part, index) => {
      if (this.#readers[index] !== rank) return []
      const content = readStatePart(this.#pathOf(index), (name) => index === kept && !this.#rows.has(name))
      if (content === undefined) return partName(part)
      if (index === kept) this.#own = content
      return []
    })
  }

  /** All ranks call this when they have read their parts. */
  deal(): Promise<Content> {
    return this.#parts.length === this.#ranks.size ? this.#move() : this.#divide()
  }

  /** Each rank gets the part of its number. */
  async #move(): Promise<Content> {
    const content = this.#own ?? emptyContent(this.#parts[this.#ranks.rank] as Description)
    const transfers = this.#parts.flatMap(({ arrays, rest: [start, end] }, part) => {
      const all = [...arrays, { name: undefined, type: 'Buffer', offset: start, length: end - start }]
      const whole = (array: SavedArray): Transfer => ({
        part,
        array,
        start: 0,
        length: array.length,
        target: part,
        offset: 0,
      })
      return this.#readers[part] === part ? [] : all.map(whole)
    })
    await this.#transfer(transfers, content)
    return content
  }

  /** Each rank gets its share of the rows, and all else from part 0. */
  async #divide(): Promise<Content> {
    const { rank, size } = this.#ranks
    const content = this.#own ?? emptyContent(this.#parts[0] as Description, (name) => !this.#rows.has(name))
    const { arrays, rest } = content
    for (const array of [...arrays.values(), rest]) await this.#ranks.broadcastInto(array, this.#readers[0])
    const transfers: Transfer[] = []
    for (const [name, width] of this.#rows) {
      const stored = this.#parts.map((part) => part.arrays.find((array) => array.name === name))
      const from = partitionOf(stored.map((array) => array?.length ?? 0))
      const to = partitionOf(balancedCounts(from.length, size, width))
      arrays.set(name, createArray(stored[0]?.type ?? '', to.counts[rank] ?? 0))
      for (const [part, array] of stored.entries())
        for (const target of this.#readers[part] === rank ? to.counts.keys() : [rank]) {
          const [begin = 0, newBegin = 0, newCount = 0] = [from.starts[part], to.starts[target], to.counts[target]]
          const start = Math.max(begin, newBegin)
          const length = Math.min(begin + (array?.length ?? 0), newBegin + newCount) - start
          if (array !== undefined && length > 0)
            transfers.push({ part, array, start: start - begin, length, target, offset: start - newBegin })
        }
    }
    await this.#transfer(transfers, content)
    return content
  }

  /** Sends and receives the transfers that concern this rank. Their order is the same on all ranks. */
  async #transfer(transfers: readonly Transfer[], { arrays, rest }: Content): Promise<void> {
    const ranks = this.#ranks
    const isOwn = ({ part, target }: Transfer): boolean => target === ranks.rank || this.#readers[part] === ranks.rank
    const pieces = transfers.filter(isOwn).flatMap(piecesOf)
    const receives = pieces
      .filter(({ target }) => target === ranks.rank)
      .map(async ({ part, array, offset }) => {
        const elements = await ranks.receive<TypedArray>(this.#readers[part])
        const target = array.name === undefined ? rest : arrays.get(array.name)
        target?.set(elements as never, offset)
      })
    const send = async (): Promise<void> => {
      for (const { part, array, start, length, target } of pieces)
        if (this.#readers[part] === ranks.rank)
          await ranks.send(readElements(this.#pathOf(part), array, start, length), target)
    }
    await Promise.all([...receives, send()])
  }

  #pathOf(part: number): string {
    return join(this.#directory, partName(this.#parts[part] as Description))
  }
}

function piecesOf(transfer: Transfer): Transfer[] {
  const { start, length, offset } = transfer
  return Array.from({ length: Math.ceil(length / PIECE) }, (_, index) => {
    const done = index * PIECE
    return { ...transfer, start: start + done, length: Math.min(PIECE, length - done), offset: offset + done }
  })
}

/** Memory for the content of a part. */
function emptyContent(description: Description, isKept: (name: string) => boolean = () => true): Content {
  const { arrays, rest } = description
  const kept = arrays.filter(({ name }) => isKept(name))
  return {
    description,
    arrays: new Map(kept.map(({ name, type, length }) => [name, createArray(type, length)])),
    rest: Buffer.alloc(rest[1] - rest[0]),
  }
}
