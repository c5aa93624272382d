/**
 * Checks of arguments. Each throws before anything is sent, and names the argument, its value and what is legal: a `RangeError`
 * for a number out of range, a `TypeError` for anything that is no number.
 */
import { refusal, refuse } from '../errors.ts'
import { isOptions } from '../nearest.ts'
import type { Limits } from '../p2p/waits.ts'
import { checkUnknown, misplacedRoot, noOptions, objectAsRank } from './misuse.ts'
import { ANY_SOURCE, ANY_TAG, PROC_NULL, TAG_MAX } from '../wire/types.ts'

/** After `const { send } = world`, a call of `send` has no communicator. */
export function withoutOwner(operation: string): TypeError {
  return new TypeError(`${operation} was called without its communicator: write world.${operation}(…)`)
}

export function checkDestination(destination: number, size: number): void {
  if (Number.isInteger(destination) && ((destination >= 0 && destination < size) || destination === PROC_NULL)) return
  throw refuseRank('destination', destination, size, ' or PROC_NULL')
}

export function checkSource(source: number, size: number): void {
  if (Number.isInteger(source) && ((source >= 0 && source < size) || source === ANY_SOURCE || source === PROC_NULL))
    return
  throw refuseRank('source', source, size, ', ANY_SOURCE or PROC_NULL')
}

/** @param others what else is legal */
function refuseRank(name: string, value: unknown, size: number, others: string): Error {
  // `node ring.js` starts one rank, where `zmpirun -n 4 ring.js` is often meant.
  const isStartedByNode = size === 1 && process.env['ZMPI_SIZE'] === undefined
  const hint = isStartedByNode ? '; node starts one rank only, zmpirun -n 4 starts four' : ''
  const legal = `a rank 0 … ${size - 1}${others}`
  if (typeof value === 'object' && value !== null) return objectAsRank(name, refusal(name, value, legal))
  return refuse(name, value, `${legal}${hint}`)
}

export function checkSendTag(tag: number, name = 'tag'): void {
  if (Number.isInteger(tag) && tag >= 0 && tag <= TAG_MAX) return
  throw refuse(name, tag, `an integer 0 … ${TAG_MAX}`)
}

export function checkReceiveTag(tag: number, name = 'tag'): void {
  if (Number.isInteger(tag) && ((tag >= 0 && tag <= TAG_MAX) || tag === ANY_TAG)) return
  throw refuse(name, tag, `an integer 0 … ${TAG_MAX} or ANY_TAG`)
}

export function checkFlag(name: string, value: unknown): void {
  if (typeof value !== 'boolean') throw new TypeError(refusal(name, value, 'true or false'))
}

const LIMITS = ['timeout', 'signal'] as const
const TAGGED = ['tag', ...LIMITS] as const
const BOTH_WAYS = ['sendTag', 'receiveTag', ...LIMITS] as const
const ROWS = ['width', ...LIMITS] as const
const COUNTED = ['counts', ...ROWS] as const
const PLACED = ['displacements', ...COUNTED] as const

const OPTIONS: Readonly<Record<string, readonly string[]>> = {
  send: [...TAGGED, 'synchronous'],
  receive: TAGGED,
  receiveMessage: TAGGED,
  receiveInto: TAGGED,
  sendReceive: BOTH_WAYS,
  sendReceiveInto: BOTH_WAYS,
  tryReceive: ['tag'],
  probe: TAGGED,
  iprobe: ['tag'],
  messages: TAGGED,
  scatter: COUNTED,
  scatterInto: PLACED,
  gather: ROWS,
  gatherInto: PLACED,
  allgather: ROWS,
  allgatherInto: PLACED,
  alltoallInto: ['sendCounts', 'receiveCounts', 'sendDisplacements', 'receiveDisplacements', ...LIMITS],
  reduceScatter: COUNTED,
  cartesian: ['periodic'],
  part: ['offset', 'shape', 'strides'],
}

/**
 * Checks the options of an operation: an object without misspelt names. Collectives that are not listed above know `timeout` and `signal`.
 */
export function checkOptions(options: unknown, operation: string): asserts options is object {
  const known = OPTIONS[operation] ?? LIMITS
  if (!isOptions(options))
    throw noOptions(refusal('options', options, `an object of ${known.join(', ')}`), options, known, operation)
  for (const name in options)
    if (!known.includes(name) && options[name as never] !== undefined) checkUnknown(name, options, known, operation)
}

export function checkRoot(root: unknown, size: number, operation: string): void {
  if (Number.isInteger(root) && (root as number) >= 0 && (root as number) < size) return
  if (typeof root === 'object' && root !== null) throw misplacedRoot(operation)
  throw refuseRank('root', root, size, '')
}

/** Checks and takes out what may end an operation early; undefined when nothing may. The options have been checked. */
export function limitsOf(
  options: { signal?: AbortSignal | undefined; timeout?: number | undefined } | undefined,
): Limits | undefined {
  if (options === undefined) return undefined
  const { signal, timeout } = options
  if (signal === undefined && timeout === undefined) return undefined
  if (timeout !== undefined && !(typeof timeout === 'number' && timeout >= 0 && timeout <= TAG_MAX))
    throw refuse('timeout', timeout, `milliseconds 0 … ${TAG_MAX}`)
  if (signal !== undefined && !(signal instanceof AbortSignal))
    throw new TypeError(refusal('signal', signal, 'an AbortSignal'))
  return { signal, timeout }
}
