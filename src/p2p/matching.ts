/**
 * MPI's matching: decides which receive gets which message. Pure and synchronous.
 *
 * A receive gets the earliest message that it matches. A message goes to the earliest receive that matches it. So messages of
 * one sender are received in the order in which they were sent.
 *
 * Receives and messages that wait stand in two lists, because the matching entry is mostly near the front. If a search has passed many
 * others, the list gets an index. From then on no search depends on the length of the list.
 */
import { ANY_SOURCE, ANY_TAG, matches, type Envelope, type Pattern } from '../wire/types.ts'

/** Empty places that may lie between the entries, and before them, besides as many as there are entries. */
const GAPS = 8
const KEPT = 1024

/** Entries in the order in which they came. An entry leaves an empty place, so the others stay where they are. */
export class EntryList<E> implements Iterable<E> {
  size = 0
  protected places: (E | undefined)[] = []
  /** The place of the earliest entry, and that behind the latest one. */
  protected head = 0
  protected tail = 0

  get first(): E | undefined {
    return this.places[this.head]
  }

  add(entry: E): void {
    this.size++
    this.places[this.tail++] = entry
  }

  remove(entry: E): boolean {
    const at = this.places.indexOf(entry, this.head)
    if (at >= 0) this.removeAt(at)
    return at >= 0
  }

  clear(): E[] {
    const entries = [...this]
    this.restart([])
    return entries
  }

  *[Symbol.iterator](): IterableIterator<E> {
    for (let at = this.head; at < this.tail; at++) {
      const entry = this.places[at]
      if (entry !== undefined) yield entry
    }
  }

  protected removeAt(at: number): void {
    this.places[at] = undefined
    this.size--
    while (this.head < this.tail && this.places[this.head] === undefined) this.head++
    if (this.size === 0 && this.places.length <= KEPT) this.head = this.tail = 0
    else if (this.tail - this.head > 2 * this.size + GAPS || this.tail > 2 * this.size + KEPT) this.restart([...this])
  }

  /** Goes on with these entries. */
  protected restart(entries: E[]): void {
    this.places = entries
    this.head = 0
    this.size = this.tail = entries.length
  }
}

/** Entries that a search looks at before it builds the index. */
const SCANNED = 16

/** The places of entries, of which those before `next` are empty. */
interface Lane {
  readonly places: number[]
  next: number
}

/** So many entries of a context have this source and tag. */
export interface EnvelopeCount {
  readonly source: number
  readonly tag: number
  count: number
}

/** By their contexts and names. */
type EnvelopeCounts = Map<number, Map<string, EnvelopeCount>>

/** Receives that wait for messages, or messages that wait for receives. */
export class MatchList<E extends Envelope> extends EntryList<E> {
  readonly #areReceives: boolean
  /** By name: a receive has that of its pattern, and a message those of all patterns that it matches. */
  #index: Map<string, Lane> | undefined = undefined
  /** Thousands of errors may ask for them, so they are kept from the first one on. They end with the index. */
  #counts: EnvelopeCounts | undefined = undefined

  constructor(areReceives: boolean) {
    super()
    this.#areReceives = areReceives
  }

  override add(entry: E): void {
    if (this.#index !== undefined) this.#file(this.#index, entry, this.tail)
    if (this.#counts !== undefined) addCount(this.#counts, entry, 1)
    super.add(entry)
  }

  addFirst(entry: E): void {
    this.restart([entry, ...this])
  }

  /** The earliest entry that matches, which stays. */
  find(other: Envelope): E | undefined {
    const at = this.#search(other)
    return at < 0 ? undefined : this.places[at]
  }

  take(other: Envelope): E | undefined {
    const at = this.#search(other)
    if (at < 0) return undefined
    const entry = this.places[at]
    this.removeAt(at)
    return entry
  }

  /** The result is valid until the list changes. */
  countsOf(context: number): ReadonlyMap<string, EnvelopeCount> {
    if (this.#counts === undefined) {
      this.#counts = new Map()
      for (const entry of this) addCount(this.#counts, entry, 1)
    }
    return this.#counts.get(context) ?? new Map()
  }

  /** Takes out all entries of a context. */
  forget(context: number): E[] {
    const taken = this.places.filter((entry): entry is E => entry?.context === context)
    // To remove a few leaves the index as it is.
    if (taken.length <= SCANNED) for (const entry of taken) this.remove(entry)
    else this.restart([...this].filter((entry) => entry.context !== context))
    return taken
  }

  protected override restart(entries: E[]): void {
    super.restart(entries)
    this.#index = this.#counts = undefined
  }

  protected override removeAt(at: number): void {
    if (this.#counts !== undefined) addCount(this.#counts, this.places[at] as E, -1)
    super.removeAt(at)
    if (this.size === 0) this.#index = this.#counts = undefined
  }

  /** The place of the earliest match, or -1. */
  #search(other: Envelope): number {
    if (this.#index !== undefined) return this.#lookUp(this.#index, other)
    let scanned = 0
    for (let at = this.head; at < this.tail; at++) {
      const entry = this.places[at]
      if (entry === undefined) continue
      if (this.#areReceives ? matches(entry, other) : matches(other, entry)) return at
      if (++scanned === SCANNED && this.size > SCANNED) return this.#lookUp(this.#buildIndex(), other)
    }
    return -1
  }

  #lookUp(index: Map<string, Lane>, other: Envelope): number {
    let earliest = -1
    for (const name of this.#areReceives ? namesOf(other) : [nameOf(other)]) {
      const lane = index.get(name)
      if (lane === undefined) continue
      while (lane.next < lane.places.length && this.places[lane.places[lane.next] as number] === undefined) lane.next++
      const at = lane.places[lane.next]
      if (at === undefined) index.delete(name)
      else if (earliest === -1 || at < earliest) earliest = at
    }
    return earliest
  }

  #buildIndex(): Map<string, Lane> {
    this.restart([...this])
    this.#index = new Map()
    for (const [at, entry] of this.places.entries()) this.#file(this.#index, entry as E, at)
    return this.#index
  }

  #file(index: Map<string, Lane>, entry: E, at: number): void {
    for (const name of this.#areReceives ? [nameOf(entry)] : namesOf(entry)) {
      const lane = index.get(name)
      if (lane === undefined) index.set(name, { places: [at], next: 0 })
      else lane.places.push(at)
    }
  }
}

function addCount(counts: EnvelopeCounts, entry: Envelope, step: number): void {
  const { context, source, tag } = entry
  const name = nameOf(entry)
  const ofContext = counts.getOrInsertComputed(context, () => new Map())
  const kind = ofContext.getOrInsert(name, { source, tag, count: 0 })
  kind.count += step
  if (kind.count === 0) ofContext.delete(name)
}

function nameOf({ context, source, tag }: Pattern): string {
  return `${context} ${source} ${tag}`
}

/** The names of all patterns that match an envelope. */
function namesOf({ context, source, tag }: Envelope): string[] {
  const sources = [source, ANY_SOURCE]
  return sources.flatMap((from) => [`${context} ${from} ${tag}`, `${context} ${from} ${ANY_TAG}`])
}
