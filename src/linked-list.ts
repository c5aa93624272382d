/**
 * A list for objects that come and go, such as the calls of a pool.
 *
 * A `Set` or a `Map` keeps such objects too long. V8 replaces its table after a few additions, and leaves the entries in the old table. If
 * the collection has lived for a while, that table lies in V8's old generation. Then its entries, and all that they refer to, survive every
 * minor garbage collection. A list keeps nothing of an object that has left it.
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
