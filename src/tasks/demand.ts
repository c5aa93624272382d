/** The calls and maps that a program waits for. They keep its process alive. When their pool ends, it finishes them or lets them fail. */
import { Link, LinkedList } from '../linked-list.ts'
import { counted } from '../text.ts'

/** Stands for a call or a map while the program waits for it. */
export class Wait {
  readonly link: Link<Wait> = new Link(this)
  readonly kind: 'call' | 'map'
  readonly task: string
  /** Ends the call or the map with an error. */
  readonly fail: (error: unknown) => void

  constructor(kind: Wait['kind'], task: string, fail: Wait['fail']) {
    this.kind = kind
    this.task = task
    this.fail = fail
  }
}

export class Demand {
  readonly #waiting = new LinkedList<Wait>()
  /** Maps whose loops do something else now. */
  readonly #away = new LinkedList<Wait>()
  readonly #onChange: () => void
  readonly #alive: NodeJS.Timeout | undefined
  #failure: { readonly error: unknown } | undefined

  /**
   * @param onChange is called when `isEmpty` may have changed
   * @param alive keeps this process alive while the program waits for results
   */
  constructor(onChange: () => void, alive?: NodeJS.Timeout) {
    this.#onChange = onChange
    this.#alive = alive
  }

  /** Calls and maps. */
  get size(): number {
    return this.#waiting.size + this.#away.size
  }

  get isEmpty(): boolean {
    return this.size === 0
  }

  get isRefused(): boolean {
    return this.#failure !== undefined
  }

  /** The program waits for a call or a map, until `forget` is called. */
  expect(wait: Wait): void {
    this.#waiting.add(wait.link)
    this.#onChange()
    this.#alive?.ref()
    if (this.#failure !== undefined) wait.fail(this.#failure.error)
  }

  forget({ link }: Wait): void {
    link.list?.delete(link)
    if (this.#waiting.size === 0) this.#alive?.unref()
    if (this.isEmpty) this.#onChange()
  }

  /** While the loop over a map does something else, the map does not keep this process alive. The loop may never come back. */
  setAway({ link }: Wait, isAway: boolean): void {
    if (link.list !== undefined) (isAway ? this.#away : this.#waiting).add(link)
    this.#alive?.[this.#waiting.size > 0 ? 'ref' : 'unref']()
  }

  /** From now on, everything fails with this error. @param isAll also what the program waits for already */
  refuse(error: unknown, isAll: boolean): void {
    this.#failure = { error }
    if (isAll) for (const { fail } of [...this.#waiting, ...this.#away]) fail(error)
  }

  /** `2 calls of resize, 1 map of square` */
  get text(): string {
    return [
      ...count(this.#waiting, ({ kind, task }, n) => `${counted(n, kind)} of ${task}`),
      ...count(this.#away, ({ task }, n) => `${counted(n, 'loop')} over ${task}.completed to read further results`),
    ].join(', ')
  }
}

/** One text for all waits of the same kind and task. */
function count(waits: Iterable<Wait>, textOf: (wait: Wait, number: number) => string): string[] {
  const groups = new Map<string, readonly [wait: Wait, number: number]>()
  for (const wait of waits) {
    const key = `${wait.kind} ${wait.task}`
    groups.set(key, [wait, (groups.get(key)?.[1] ?? 0) + 1])
  }
  return [...groups.values()].map((group) => textOf(...group))
}
