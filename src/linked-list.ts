/**
 * Lists for objects that come and go, such as messages and the calls of a pool.
 *
 * A `Set` or a `Map` is slow for such objects. V8 replaces its table after a few deletions. If the collection has lived for a while, all
 * its tables lie in V8's old generation. That has two effects:
 *
 * - The entries of a replaced table, and all that they refer to, survive every minor garbage collection.
 * - A new table makes V8 check the limit of the old generation, for which new arrays count, too. So a process that receives large arrays
 *   collects its whole heap after each 15 MB of them, instead of after 64 MB.
 *
 * A list makes only young objects, and keeps nothing of an object that has left it.
 */

/** The place of a value in a list. A link is in at most one list at a time. Only `LinkedList` changes it. */
export class Link<T> {
  readonly value: T
  list: LinkedList<T> | undefined = undefined
  previous: Link<T> | undefined = undefined
  next: Link<T> | undefined = undefined

  constructor(value: T) {
    this.value = value
  }
}

export class LinkedList<T> implements Iterable<T> {
  size = 0
  /** The earliest link. */
  first: Link<T> | undefined = undefined
  #last: Link<T> | undefined = undefined

  /** Puts a link at the end, unless it is in this list already. It leaves any other list. */
  add(link: Link<T>): void {
    if (link.list === this) return
    link.list?.delete(link)
    link.list = this
    link.previous = this.#last
    if (this.#last === undefined) this.first = link
    else this.#last.next = link
    this.#last = link
    this.size++
  }

  /** Returns false if the link is not in this list. */
  delete(link: Link<T>): boolean {
    if (link.list !== this) return false
    const { previous, next } = link
    if (previous === undefined) this.first = next
    else previous.next = next
    if (next === undefined) this.#last = previous
    else next.previous = previous
    link.list = link.previous = link.next = undefined
    this.size--
    return true
  }

  /** The earliest value that passes the test. */
  find(test: (value: T) => boolean): T | undefined {
    let link = this.first
    while (link !== undefined && !test(link.value)) link = link.next
    return link?.value
  }

  /** The loop may change the list. It gets neither the values that have left meanwhile, nor those that have come. */
  *[Symbol.iterator](): IterableIterator<T> {
    const links: Link<T>[] = []
    for (let link = this.first; link !== undefined; link = link.next) links.push(link)
    for (const link of links) if (link.list === this) yield link.value
  }
}

class IdLink<T> extends Link<T> {
  readonly id: number
  /** The next link of its bucket. */
  sibling: IdLink<T> | undefined = undefined

  constructor(id: number, value: T) {
    super(value)
    this.id = id
  }
}

/** A power of 2, as each number of buckets is. */
const FIRST_BUCKETS = 8

/** Like a `Map`, for keys that count up, such as the numbers of messages. It iterates over its values, as a `LinkedList` does. */
export class IdMap<T> implements Iterable<T> {
  readonly #list = new LinkedList<T>()
  /** By the last bits of the ids. */
  #buckets: (IdLink<T> | undefined)[] = Array.from({ length: FIRST_BUCKETS })

  get size(): number {
    return this.#list.size
  }

  /** The earliest value. */
  get first(): T | undefined {
    return this.#list.first?.value
  }

  has(id: number): boolean {
    return this.#linkOf(id) !== undefined
  }

  get(id: number): T | undefined {
    return this.#linkOf(id)?.value
  }

  /** Puts the value at the end. It replaces any other value of this id. */
  set(id: number, value: T): void {
    this.delete(id)
    if (this.size === this.#buckets.length) this.#rehash(2 * this.size)
    const link = new IdLink(id, value)
    this.#list.add(link)
    this.#addToBucket(link)
  }

  delete(id: number): void {
    const bucket = this.#bucketOf(id)
    let before: IdLink<T> | undefined
    let link = this.#buckets[bucket]
    for (; link !== undefined && link.id !== id; link = link.sibling) before = link
    if (link === undefined) return
    if (before === undefined) this.#buckets[bucket] = link.sibling
    else before.sibling = link.sibling
    link.sibling = undefined
    this.#list.delete(link)
    // A burst leaves no memory behind.
    if (this.size === 0 && this.#buckets.length > FIRST_BUCKETS) this.#rehash(FIRST_BUCKETS)
  }

  clear(): void {
    while (this.#list.first !== undefined) this.delete((this.#list.first as IdLink<T>).id)
  }

  /** The earliest value that passes the test. */
  find(test: (value: T) => boolean): T | undefined {
    return this.#list.find(test)
  }

  [Symbol.iterator](): IterableIterator<T> {
    return this.#list[Symbol.iterator]()
  }

  #bucketOf(id: number): number {
    return id & (this.#buckets.length - 1)
  }

  #linkOf(id: number): IdLink<T> | undefined {
    let link = this.#buckets[this.#bucketOf(id)]
    while (link !== undefined && link.id !== id) link = link.sibling
    return link
  }

  #addToBucket(link: IdLink<T>): void {
    const bucket = this.#bucketOf(link.id)
    link.sibling = this.#buckets[bucket]
    this.#buckets[bucket] = link
  }

  #rehash(buckets: number): void {
    this.#buckets = Array.from({ length: buckets })
    for (let link = this.#list.first; link !== undefined; link = link.next) this.#addToBucket(link as IdLink<T>)
  }
}
