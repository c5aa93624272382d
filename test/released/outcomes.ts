/** Decides whether this tree keeps the promise of the release: what worked gives the same, and error codes and exit statuses stay. */

/** By the name of a case, a text that begins with `gives`, `exists`, `fails with` a code, `exits with` a status or `is refused`. */
export type Outcomes = Record<string, string>

/** Cases that differ on purpose. Each pattern matches the name of a case, an arrow, and today's outcome. */
const INTENDED: readonly RegExp[] = [
  // The release ignored another argument in place of the options, such as the target of a receive or a second list.
  /= (noDoubles|transferred|DataView|promise|\[\]|holes|signal|abortedSignal) → is refused: TypeError: options is /,
  // Locks had no options. So the release ignored a further argument, also a time or a signal.
  /^(run: 1|acquire: 0) = .* → is refused: TypeError: options is /,
  // The release took any object with a size for a communicator, and gave a rank an array of its own, or no lines.
  /^(sharedArray: 2|lines: 1) = Set → /,
  // The release made a pool without tasks of a promise.
  /^pool: 0 = promise → is refused: TypeError/,
  // The release reduced or filled nothing, without an error, if the memory of the array was gone.
  /^((all)?reduce|\w+Into).*[=:] transferred → is refused: TypeError: \w+ got a Float64Array whose memory was/,
  // The release failed to reduce the arrays of another context, as under jest.
  /^(all)?reduce.*foreignDoubles → gives /,
]

export interface Comparison {
  /** Cases in which a program could rely on the release. */
  readonly promised: number
  readonly intended: number
  /** A line for each case that differs and must not. */
  readonly broken: readonly string[]
}

export function compare(before: Outcomes, now: Outcomes): Comparison {
  // No program relies on the refusal of a wrong argument, so a later release may accept it.
  const promised = Object.keys(before).filter((name) => before[name]?.startsWith('is refused') === false)
  const changed = promised.filter((name) => before[name] !== now[name])
  const broken = changed.filter((name) => !INTENDED.some((pattern) => pattern.test(`${name} → ${now[name]}`)))
  return {
    promised: promised.length,
    intended: changed.length - broken.length,
    broken: broken.map((name) => `${name}\n  release: ${before[name]}\n  now:     ${now[name] ?? 'has no outcome'}`),
  }
}
