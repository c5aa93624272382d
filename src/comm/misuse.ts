/** The texts that tell how a call was meant whose options or root are not legal, or whose options have no effect. */
import { misspeltOption, warnOnce } from '../nearest.ts'

/** The arguments of the collectives that have a root. */
const ROOTED: Readonly<Record<string, readonly string[]>> = {
  broadcast: ['value', 'root'],
  scatter: ['values', 'root'],
  gather: ['value', 'root'],
  reduce: ['value', 'op', 'root'],
  broadcastInto: ['target', 'root'],
  scatterInto: ['target', 'values', 'root'],
  gatherInto: ['target', 'value', 'root'],
  reduceInto: ['target', 'op', 'root'],
}
const ORDINALS = ['first', 'second', 'third']

/**
 * Throws for an option that an operation does not know, if it is misspelt or an argument. Warns if the option asks for another result,
 * or if the options are a communicator.
 * @param known the options that the operation knows
 */
export function checkUnknown(name: string, options: object, known: readonly string[], operation: string): void {
  if (name === 'root' && operation in ROOTED) throw misplacedRoot(operation)
  if (name === 'tag' && known.includes('sendTag'))
    throw new TypeError('unknown option tag; legal: sendTag for what is sent and receiveTag for what is received')
  const meant = misspeltOption(name, options, known)
  if (meant !== undefined) throw new TypeError(`unknown option ${name}: did you mean ${meant}?`)
  const advice = adviceOn(name, options, operation)
  if (advice !== undefined && Reflect.get(options, name)) warnOnce(`${operation}() ignores ${name}`, advice)
  // In C, the communicator is the last argument.
  if (name === 'rank' && 'allgather' in options)
    warnOnce(`${operation}() ignores a communicator in the place of its options`, `write communicator.${operation}(…)`)
}

/** Operations that have a form which fills the caller's array. */
const WITH_TARGET = /^(receive|sendReceive|broadcast|scatter|gather|allgather|alltoall|reduce|allreduce)$/

/** Says how to get what an unknown option asks for. Returns undefined if the option is more likely a fact that the program keeps there. */
function adviceOn(name: string, options: object, operation: string): string | undefined {
  switch (name) {
    // MPI, PyPar, NumPy and Node have these names for the array that a call fills.
    case 'recvbuf':
    case 'buf':
    case 'buffer':
    case 'out':
    case 'into':
    case 'target':
      return ArrayBuffer.isView(Reflect.get(options, name)) ? adviceOnTarget(operation) : undefined
    case 'inPlace':
      return adviceOnTarget(operation)
    case 'offset':
      return operation === 'send' || operation === 'receiveInto' ? 'pass array.subarray(offset)' : undefined
    case 'exclusive':
      return operation === 'scan' ? 'call exclusiveScan()' : undefined
    // The `start` of a block in a file is an array, and one object may serve both calls.
    case 'start':
      return operation === 'part' && typeof Reflect.get(options, name) === 'number' ? 'write offset' : undefined
    default:
      return undefined
  }
}

function adviceOnTarget(operation: string): string | undefined {
  return WITH_TARGET.test(operation) ? `${operation}Into() fills an array of yours` : undefined
}

/** C has the tag and the target as arguments of their own. So a number or a typed array is most likely that. @param refusal what is legal */
export function noOptions(refusal: string, given: unknown, known: readonly string[], operation: string): TypeError {
  const advice = ArrayBuffer.isView(given) ? adviceOnTarget(operation) : undefined
  if (advice !== undefined) return new TypeError(`${refusal}; ${advice}`)
  const tag = known.find((name) => name === 'tag' || name === 'sendTag')
  return new TypeError(
    typeof given === 'number' && tag !== undefined ? `${refusal}, as in { ${tag}: ${given} }` : refusal,
  )
}

/** An object where the rank at the other end is due: the options, or the value that is to be sent. @param refusal what is legal */
export function objectAsRank(name: string, refusal: string): TypeError {
  const order =
    name === 'source'
      ? 'options follow the source, as in receive(ANY_SOURCE, { tag: 7 })'
      : 'the destination follows the value, as in send(value, 1, { tag: 7 })'
  return new TypeError(`${refusal}; ${order}`)
}

/** An object where a root is due, or a root among the options. */
export function misplacedRoot(operation: string): TypeError {
  const call = ROOTED[operation] ?? ['root']
  const place = ORDINALS[call.indexOf('root')]
  return new TypeError(
    `${operation}: the root is the ${place} argument, a rank: ${operation}(${call.join(', ')}, options)`,
  )
}
