/** A program that uses its arrays again at the first moment at which it may. */
import type { Communicator } from '../../src/index.ts'

/** What it writes into them. */
const REUSED = -7
const RETURN_A_COMMUNICATOR = ['duplicate', 'split', 'subset', 'cartesian']

type Method = (...values: unknown[]) => unknown

/** The only kind of object with an array that these programs send. */
export interface Holder {
  readonly array: Int32Array
}

const isHolder = (value: unknown): value is Holder => value instanceof Object && 'array' in value
const copyOf = (value: unknown): unknown =>
  value instanceof Int32Array || Array.isArray(value) || isHolder(value) ? structuredClone(value) : value

/**
 * Overwrites the objects of a call as soon as it has begun. Overwrites its typed arrays and its result as soon as it has settled. A rank
 * that still reads them then sends a wrong value. The caller has copies, so it notices none of this.
 */
export class Reuse {
  /** Set when a rank dies or exits in the process of the other ranks. They may still read its memory, which must stay as it is. */
  isOver = false
  /** All that were wrapped, and those that were made of them. */
  readonly communicators: Communicator[] = []
  readonly #reused: (readonly [call: string, array: Int32Array])[] = []

  wrap(comm: Communicator): Communicator {
    this.communicators.push(comm)
    return new Proxy(comm, {
      get: (_, name: string): unknown => {
        const member: unknown = Reflect.get(comm, name)
        if (typeof member !== 'function') return member
        const method = member.bind(comm) as Method
        if (!RETURN_A_COMMUNICATOR.includes(name)) return (...values: unknown[]) => this.#call(name, method, values)
        return async (...values: unknown[]) => this.wrap((await method(...values)) as Communicator)
      },
    })
  }

  /** An event for each call that has written an array after it had settled. */
  problems(): string[] {
    return this.#reused
      .filter(([, array]) => array.some((element) => element !== REUSED))
      .map(([call]) => `problem: ${call} wrote an array after it had settled`)
  }

  #call(name: string, method: Method, values: readonly unknown[]): unknown {
    // An array may be both the target and the value.
    const copies = new Map(values.map((value) => [value, copyOf(value)]))
    const passed = values.map((value) => copies.get(value))
    const outcome = method(...passed)
    this.#overwrite(name, passed.flat().filter(isHolder))
    if (!(outcome instanceof Promise)) return outcome
    const settle = (result?: unknown): unknown => {
      const kept = copyOf(result)
      for (const [value, copy] of copies) if (value instanceof Int32Array) value.set(copy as Int32Array)
      this.#overwrite(name, [...passed, result].flat())
      return kept
    }
    return outcome.then(settle, (error: unknown) => {
      settle()
      throw error
    })
  }

  #overwrite(call: string, values: readonly unknown[]): void {
    for (const value of values) {
      const array = isHolder(value) ? value.array : value
      if (array instanceof Int32Array && !this.isOver) this.#reused.push([call, array.fill(REUSED)])
    }
  }
}
