/** Arrays that ranks share: as memory on one host, or by calls on any hosts. */
import { inspect } from 'node:util'
import type { Elements } from '../protocol/control.ts'
import { LARGE } from '../protocol/enclosure.ts'
import { session } from '../bootstrap/world.ts'
import { show } from '../errors.ts'
import { MpiError, world, type Communicator, type TypedArray } from '../index.ts'
import { loadNative, type Mutex, type Native } from '../transport/native.ts'
import { bytesOf, isTransferred, TRANSFERRED } from '../wire/types.ts'
import { closeFile, createFile, sharedMemory } from '../transport/shared-memory/memory-file.ts'
import { askerOf, giveTurn, isSharedBy, share } from './common-state.ts'
import { createArrayChanges, writeElements, type ArrayChange } from './keeper.ts'

/** An array of the same type, on whatever buffer. */
export type SameType<A extends TypedArray> = Extract<
  TypedArray,
  { readonly [Symbol.toStringTag]: A[typeof Symbol.toStringTag] }
>

/** An array that ranks of any hosts read and change by calls. */
export interface RemoteArray<A extends TypedArray> {
  readonly length: number
  /** Copies elements. @default all */
  get(start?: number, count?: number): Promise<A>
  /** Overwrites the elements from `start` on. @default start 0 */
  put(values: SameType<A>, start?: number): Promise<void>
  /** Adds to the elements from `start` on. Resolves with what they were before. @default start 0 */
  add(values: SameType<A>, start?: number): Promise<A>
  /** Writes `value` if the element is `expected`. Resolves with what it was before. */
  swap(index: number, expected: A[number], value: A[number]): Promise<A[number]>
}

export type TypedArrayConstructor<A extends TypedArray> = (new (length: number) => A) &
  (new (buffer: ArrayBuffer, byteOffset: number, length: number) => A) & { readonly BYTES_PER_ELEMENT: number }

/**
 * An array of zeros in memory that all ranks share, on which `Atomics` work. Rejects with a RangeError when the ranks are on several
 * hosts. `freeArray` gives the memory back.
 *
 * @example const heat = await sharedArray(Float64Array, 1_000_000, await world.splitByHost())
 */
export async function sharedArray<A extends TypedArray>(
  type: TypedArrayConstructor<A>,
  length: number,
  communicator: Communicator = world,
): Promise<A> {
  checkArray(type, length)
  if (!isSharedBy(communicator)) {
    const own = new type(length)
    releases.set(own.buffer, () => void (own as Float64Array).fill(0))
    return own
  }
  const bytes = Math.max(1, length * type.BYTES_PER_ELEMENT)
  const call = `sharedArray(${type.name}, ${length})`
  const { file, memory, obstacle } = await share(call, communicator, { bytes })
  closeFile(file)
  if (memory !== undefined) {
    const release = (loadNative() as Native).unmapper(memory)
    unreachable.register(memory, release, memory)
    releases.set(memory, release)
    sharedMemory.add(memory)
    return new type(memory, 0, length)
  }
  if (obstacle === 'access')
    throw new RangeError(
      `ranks of ${communicator.name} cannot open each other's memory through /proc; legal: ranks of one user in one container (Apptainer: --sharens), with free descriptors, or remoteArray`,
    )
  if (obstacle === 'host')
    throw new RangeError(
      `ranks of ${communicator.name} are on several hosts; legal: ranks of one host (splitByHost), or remoteArray`,
    )
  const native = loadNative()
  const why = typeof native === 'string' ? native : `/dev/shm has no room for ${bytes} bytes; ${MORE_ROOM}`
  throw new MpiError('ERR_LAUNCH', `no shared memory for an array: ${why}`)
}

const MORE_ROOM =
  'a container has 64 MB there, unless it gets more: docker run --shm-size=1g, in Kubernetes an emptyDir with medium: Memory'

/** Gives memory back that the program cannot reach any more. */
const unreachable = new FinalizationRegistry((release: () => unknown) => void release())
const releases = new WeakMap<ArrayBufferLike, () => void>()

/**
 * Gives the memory of a shared array back at once, instead of some time after the program has forgotten the array. On this rank, the
 * array holds only zeros afterwards. The system has the memory again when all ranks have called this.
 */
export function freeArray(array: TypedArray): void {
  const { buffer } = Object(array) as Partial<TypedArray>
  const release = buffer && releases.get(buffer)
  if (release === undefined) throw new TypeError(`array is ${inspect(array)}; legal: an array of sharedArray`)
  releases.set(buffer as ArrayBufferLike, () => {})
  unreachable.unregister(buffer as ArrayBufferLike)
  release()
}

/** Bytes of a remote array that change at once: in memory that ranks share, and in a request to the launcher. */
const [NEAR_BYTES, FAR_BYTES] = [16 * 1024, 4 * 1024 * 1024]
/** The launcher keeps no longer array. */
const MOST_FAR_BYTES = 2 ** 30

interface Access<A> {
  /** Makes one change. @param what the values, or how many elements */
  readonly change: (how: ArrayChange, start: number, what: A | number) => Promise<A>
  /** Bytes of the longest change. */
  readonly most: number
}

function inMemory<A extends TypedArray>(array: A, mutex: Mutex = (work) => work()): Access<A> {
  const changes = createArrayChanges(array)
  return { change: async (how, start, what) => mutex(() => changes[how](start, what as never)), most: NEAR_BYTES }
}

/** Makes an array for the ranks of the communicator, in memory that they map or in the launcher. */
async function shareElements<A extends TypedArray>(
  type: TypedArrayConstructor<A>,
  length: number,
  communicator: Communicator,
): Promise<Access<A>> {
  if (!isSharedBy(communicator)) return inMemory(new type(length))
  const size = type.BYTES_PER_ELEMENT
  const bytes = Math.max(1, length * size)
  const call = `remoteArray(${type.name}, ${length})`
  const { members, file: mapped, words, memory } = await share(call, communicator, { hasWords: true, bytes })
  closeFile(mapped)
  if (words !== undefined && memory !== undefined) {
    unreachable.register(memory, (loadNative() as Native).unmapper(memory))
    return inMemory(new type(memory, 0, length), words.mutex)
  }
  if (bytes > MOST_FAR_BYTES)
    throw new RangeError(
      `length is ${length}; legal: up to ${MOST_FAR_BYTES / size}, because the launcher keeps an array for ranks that share no memory`,
    )
  const ask = askerOf(members)
  void ask('create', members.ranks, type.name, length)
  const change: Access<A>['change'] = async (how, start, what) => {
    const exchange = (typeof what === 'number' ? what : what.length) * size < LARGE ? undefined : createFile()
    const file = exchange?.offer
    const elements: Elements = typeof what === 'number' ? { count: what, file } : { pieces: [bytesOf(what)], file }
    const { pieces } = (await ask(how, start, file, elements)) as { readonly pieces: readonly Uint8Array[] }
    closeFile(exchange?.file)
    const { buffer } = new Uint8Array(Buffer.concat(pieces))
    return new type(buffer, 0, buffer.byteLength / size)
  }
  return { change, most: FAR_BYTES }
}

/**
 * An array of zeros that ranks of any hosts read and change by calls. Every rank calls it with the same type and length.
 *
 * @example
 * const bins = await remoteArray(Float64Array, 100)
 * await bins.add(counts)
 */
export async function remoteArray<A extends TypedArray>(
  type: TypedArrayConstructor<A>,
  length: number,
  communicator: Communicator = world,
): Promise<RemoteArray<A>> {
  checkArray(type, length)
  const access = await shareElements(type, length, communicator)
  const step = access.most / type.BYTES_PER_ELEMENT
  /** Resolves with the elements before. All of it begins before this returns, so calls take effect in their order. */
  const change = async (how: ArrayChange, start: number, what: A | number): Promise<A> => {
    session.endpoint()
    const count = typeof what === 'number' ? what : what.length
    const parts: Promise<A>[] = []
    for (let at = 0; at === 0 || at < count; at += step) {
      const end = Math.min(at + step, count)
      parts.push(access.change(how, start + at, typeof what === 'number' ? end - at : (what.subarray(at, end) as A)))
    }
    const before = parts.length === 1 ? ((await parts[0]) as A) : joined(await Promise.all(parts), type)
    await giveTurn()
    return before
  }
  const checkPlace = (name: string, start: number, count: number): void => {
    if (!Number.isSafeInteger(start) || start < 0 || start > length)
      throw new RangeError(`${name} is ${inspect(start)}; legal: a whole number from 0 to ${length}`)
    if (!Number.isSafeInteger(count) || count < 0 || start + count > length)
      throw new RangeError(`${inspect(count)} elements from ${start} on; legal: up to ${length - start}`)
  }
  const checkValues = (values: unknown, start: number): A => {
    if (values instanceof type) {
      if (values.length === 0 && isTransferred(values)) throw new TypeError(`values is ${show(values)} ${TRANSFERRED}`)
      checkPlace('start', start, values.length)
      return values
    }
    throw new TypeError(`values is ${inspect(values)}; legal: a ${type.name}, as the array is one`)
  }
  return {
    length,
    async get(start = 0, count = length - start) {
      checkPlace('start', start, count)
      return await change('get', start, count)
    },
    async put(values, start = 0) {
      await change('put', start, checkValues(values, start))
    },
    async add(values, start = 0) {
      return await change('add', start, checkValues(values, start))
    },
    async swap(index, expected, value) {
      checkPlace('index', index, 1)
      const pair = new type(2)
      for (const [name, given] of Object.entries({ expected, value }))
        if (typeof given !== typeof pair[0])
          throw new TypeError(`${name} is ${inspect(given)}; legal: a ${typeof pair[0]}, as in a ${type.name}`)
      Object.assign(pair, [expected, value])
      const [before] = await change('swap', index, pair)
      return before as A[number]
    },
  }
}

function joined<A extends TypedArray>(parts: readonly A[], type: TypedArrayConstructor<A>): A {
  const whole = new type(parts.reduce((sum, part) => sum + part.length, 0))
  let at = 0
  for (const part of parts) {
    writeElements(whole, part, at)
    at += part.length
  }
  return whole
}

function checkArray(type: unknown, length: number): void {
  if (typeof type !== 'function' || !('BYTES_PER_ELEMENT' in type)) {
    const given = typeof type === 'function' ? type.name : show(type)
    throw new TypeError(`type is ${given}; legal: Int32Array, Float64Array or another class of typed arrays`)
  }
  if (!Number.isSafeInteger(length) || length < 0)
    throw new RangeError(`length is ${inspect(length)}; legal: a whole number, 0 or more`)
}
