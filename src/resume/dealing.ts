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

/** Elements of a saved array that go to one rank. */
interface Transfer {
  /** The index of the part, and the array in it. */
  readonly part: number
  readonly array: StoredArray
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
  /** The parts that this rank has read, without the arrays that travel in pieces. */
  readonly #own = new Map<number, Content>()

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
    const isSame = this.#parts.length === size
    return this.#parts.flatMap((part, index) => {
      if (this.#readers[index] !== rank) return []
      const isKept = (name: string): boolean => (isSame ? index === rank : index === 0 && !this.#rows.has(name))
      const content = readStatePart(this.#pathOf(index), isKept)
      if (content === undefined) return partName(part)
      if (isSame || index === 0) this.#own.set(index, content)
      return []
    })
  }

  /** All ranks call this when they have read their parts. */
  deal(): Promise<Content> {
    return this.#parts.length === this.#ranks.size ? this.#move() : this.#divide()
  }

  /** Each rank gets the part of its number. */
  async #move(): Promise<Content> {
    const { rank } = this.#ranks
    const isMoved = (part: number): boolean => this.#readers[part] !== part
    const own = this.#own.get(rank) as Content
    if (!this.#parts.some((_, part) => isMoved(part))) return own
    const moved = await this.#ranks.alltoall(
      this.#parts.map((_, part) => (part === rank ? undefined : this.#own.get(part))),
    )
    const content = moved.find(Boolean) ?? own
    if (isMoved(rank))
      for (const { name, type, length } of content.description.arrays)
        content.arrays.set(name, createArray(type, length))
    const transfers = this.#parts.flatMap(({ arrays }, part) =>
      isMoved(part)
        ? arrays.map((array) => ({ part, array, start: 0, length: array.length, target: part, offset: 0 }))
        : [],
    )
    await this.#transfer(transfers, content.arrays)
    return content
  }

  /** Each rank gets its share of the rows, and all else from part 0. */
  async #divide(): Promise<Content> {
    const { rank, size } = this.#ranks
    const common = await this.#ranks.broadcast(this.#own.get(0), this.#readers[0])
    const arrays = new Map(common.arrays)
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
    await this.#transfer(transfers, arrays)
    return { ...common, arrays }
  }

  /** Sends and receives the transfers that concern this rank. Their order is the same on all ranks. */
  async #transfer(transfers: readonly Transfer[], arrays: ReadonlyMap<string, TypedArray>): Promise<void> {
    const ranks = this.#ranks
    const pieces = transfers.flatMap(piecesOf)
    const receives = pieces
      .filter(({ target }) => target === ranks.rank)
      .map(async ({ part, array, offset }) => {
        const elements = await ranks.receive<TypedArray>(this.#readers[part])
        arrays.get(array.name)?.set(elements as never, offset)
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
