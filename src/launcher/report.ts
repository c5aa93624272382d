/**
 * What the launcher prints about a job: one block for the first failure, and warnings at the end. Pure.
 *
 * The block has the last words of the rank without the lines of Node and zmpi, and one next step.
 */
import { MpiError, withErrorName } from '../errors.ts'
import { TIME_TO_FAIL } from '../protocol/control.ts'
import { counted, ranksText, shortened } from '../text.ts'
import { FREE_DESCRIPTORS, NODE_COMMAND, NO_DESCRIPTOR, placeOfError } from './advice.ts'
import { adviceAfterExit, adviceAfterSignal, crashOf, hasStack, shortenStack, trimEmpty } from './advice.ts'
import type { HostFailure, ProcessEnd } from './agent.ts'
import type { FailureCause, Leftovers, Loss, RankRecord } from './ending.ts'
import { withSettings } from './option-table.ts'

/** The program that reports: zmpirun, or the coordinator of ranks that another launcher has started. */
export type Speaker = 'zmpirun' | 'zmpi'

export interface FailureFacts {
  readonly speaker?: Speaker
  /** A program has started the job, by settings instead of options. */
  readonly isEmbedded?: boolean
  readonly failure: FailureCause
  readonly rank: Pick<RankRecord, 'rank' | 'host' | 'isLocal' | 'pid' | 'command'> | undefined
  readonly lastWords: { readonly lines: readonly string[]; readonly alreadyShown: boolean }
  /** Ranks that were running and are now stopped. */
  readonly others: number
  /** A table of all ranks' activities; empty where that does not help. */
  readonly activity: readonly string[]
  /** These ranks may have caused the failure by leaving, but have not ended within `TIME_TO_FAIL`. */
  readonly late?: readonly number[]
}

/** Most ranks that a report lists one by one. */
const MOST_LISTED = 32
/** Most lines of a rank that a report shows a second time. */
const MOST_REPEATED = 12
/** How ranks wait that serve a pool of `zmpi/pool`. */
const SERVING = 'messages(source 0, tag 1) on world.duplicate'

function remedyOfDeadlock(report: string): string {
  if (!report.includes(SERVING)) return 'compare both ends of each wait: rank, tag, communicator and order of the calls'
  if (report.includes(' in resume()'))
    return 'the other ranks serve a pool: let all ranks call resume() before, and pool(tasks, (remotes) => …) in each step'
  const [, call] = / in (lines|rows|writeArray)\(\)/.exec(report) ?? []
  return call === undefined
    ? 'if these ranks serve a pool, give pool() a function as second argument: only rank 0 runs that function, and all ranks go on after it'
    : `the other ranks serve a pool and never call ${call}(): pass the communicator self as its last argument`
}

/** An uncaught error, or one that the program has printed itself. */
function showsError({ lines, alreadyShown }: FailureFacts['lastWords']): boolean {
  return !alreadyShown || hasStack(lines)
}

export function wordsOfUncaught(text: string): FailureFacts['lastWords'] {
  return { lines: text.split('\n'), alreadyShown: false }
}

export function failureBlock(facts: FailureFacts): string {
  const { failure, rank, others, activity, late = [], speaker = 'zmpirun' } = facts
  const { lines, alreadyShown } = facts.lastWords
  const words = showsError(facts.lastWords) ? shortenStack(lines) : trimEmpty(lines)
  const [what, next, details = []] = explain(facts, words)
  const below = [...details]
  const quoted = (alreadyShown ? shortened(words, MOST_REPEATED) : words).map((line) => `| ${line}`)
  if (rank !== undefined && words.length > 0)
    below.push(alreadyShown ? 'its last lines:' : 'its last words:', ...quoted)
  if (activity.length > 0 && failure.kind !== 'timeout') below.push('the ranks at that moment:')
  below.push(...activity)
  const hidden = `still ran ${TIME_TO_FAIL / 1000} s later; a slow finally block may hide an error there`
  if (late.length > 0) below.push(`${ranksText(late)} ${hidden}`)
  if (others > 0) below.push(`${counted(others, rank === undefined ? 'rank' : 'other rank')} stopped`)
  if (next !== '') below.push(`next: ${facts.isEmbedded === true ? withSettings(next) : next}`)
  const where = rank === undefined ? '' : `${nameRank(rank)} `
  return [`${speaker}: ${where}${what}`, ...below.map((line) => `  ${line}`), ''].join('\n')
}

/** The words of a rank that has ended. */
interface RankWords {
  readonly rank: number
  readonly lastWords: FailureFacts['lastWords']
}

/**
 * The uncaught errors of other ranks that the first failure does not explain, such as that of a listener of SIGTERM that could not save.
 * Errors of one line of the program count as one. Those of zmpi's operations are consequences.
 */
export function otherErrors(first: FailureFacts['lastWords'], others: readonly RankWords[]): readonly string[] {
  const byPlace = new Map<string | undefined, { readonly words: readonly string[]; readonly ranks: number[] }>()
  for (const { rank, lastWords } of others) {
    if (lastWords.alreadyShown || lastWords.lines.some((line) => /\bMpiError\b/.test(line))) continue
    const words = shortenStack(lastWords.lines)
    // The rank was killed before it had printed its error.
    if (words.length === 0) continue
    const place = placeOfError(words)
    if (!byPlace.has(place)) byPlace.set(place, { words, ranks: [] })
    byPlace.get(place)?.ranks.push(rank)
  }
  if (showsError(first)) byPlace.delete(placeOfError(shortenStack(first.lines)))
  return [...byPlace.values()].map(({ words, ranks }) =>
    [`${ranksText(ranks)} also ended, by another error:`, ...words].join('\n  | '),
  )
}

/** The facts of a failure that is reported without its rank's process. */
function bareFacts(failure: FailureCause): FailureFacts {
  return { failure, rank: undefined, lastWords: { lines: [], alreadyShown: true }, others: 0, activity: [] }
}

/** Says in one line what has ended a job, for those who also get its report. @param lines the last ones of the rank that has failed */
export function describeFailure(failure: FailureCause, lines: readonly string[] = []): string {
  if (failure.kind === 'deadlock') return failure.lines.join('; ')
  const [what] = explain(bareFacts(failure), lines)
  return `${'rank' in failure ? `rank ${failure.rank} ` : ''}${what.replace(/(?:; the ranks)?:$/, '')}`
}

/** The error by which a program learns that its job has failed. It has the details and the next step, because the report may be hidden. */
export function jobError(failure: FailureCause, lines: readonly string[] = []): MpiError {
  const { kind } = failure
  const [, next, details = []] = explain(bareFacts(failure), lines)
  let message = describeFailure(failure, lines)
  if (kind !== 'deadlock' && details.length > 0)
    message += `: ${details.map((line) => line.replace(/^\| /, '')).join('; ')}`
  // The advice after these would name the command of the rank, which is zmpi's own.
  if (kind !== 'process' && kind !== 'unstartable' && next !== '') message += `; next: ${withSettings(next)}`
  const code = kind === 'deadlock' ? 'ERR_DEADLOCK' : kind === 'timeout' ? 'ERR_TIMEOUT' : 'ERR_RANK_FAILED'
  return new MpiError(code, message, 'rank' in failure ? { rank: failure.rank } : {})
}

export function nameRank({ rank, host, pid }: Pick<RankRecord, 'rank' | 'host' | 'pid'>): string {
  return `rank ${rank} on ${host}${pid === undefined ? '' : ` (pid ${pid})`}`
}

export function leftoversWarning(leftovers: Leftovers, speaker: Speaker): string | undefined {
  const lines = leftoverLines(leftovers)
  if (lines.length === 0) return undefined
  const isRemedied = leftovers.messages.length > 0 && speaker === 'zmpirun'
  const below = isRemedied ? [...lines, `next: ${remedyOf(leftovers)}`] : lines
  return ['messages that nobody received:', ...below].join('\n  ')
}

export function unawaitedWarnings(ranks: readonly Pick<RankRecord, 'rank' | 'farewell'>[]): readonly string[] {
  const callers = new Map<string, number[]>()
  for (const { rank, farewell } of ranks)
    for (const call of new Set(farewell?.type === 'ended' ? farewell.unawaited : []))
      callers.getOrInsert(call, []).push(rank)
  const warnings = [...callers].map(
    ([call, who]) => `${call}: nothing waited for its result (${ranksText(who)}); is an \`await\` missing before it?`,
  )
  return shortened(warnings, MOST_LISTED)
}

function leftoverLines({ messages, absent }: Leftovers): readonly string[] {
  const lines = messages.map((left) => {
    const { rank, source, tag, communicator } = left
    const how = tag === undefined ? '' : ` with tag ${tag} on ${communicator}`
    const end = tag === undefined ? ', which it ended without' : ''
    return `rank ${rank}: ${counted(left.messages, 'message')} from rank ${source}${how}${places(left)}${end}`
  })
  const calls = absent.map(({ rank, communicator, call }) => `rank ${rank}: never called ${call} on ${communicator}`)
  return shortened([...lines, ...calls], MOST_LISTED)
}

function remedyOf({ messages, absent: [missed] }: Leftovers): string {
  // Its messages are among those that nobody received.
  if (missed !== undefined) return `let every rank call ${missed.call.replace(/\(.*/s, '')}(), not only some`
  const isShown = messages.every((message) => places(message) !== '')
  return `receive them, or do not send them${isShown ? '' : '; --trace FILE.html shows the line of each send'}`
}

const MOST_PLACES = 4

function places({ messages, sentAt = [] }: Leftovers['messages'][number]): string {
  if (sentAt.length === 0 || sentAt.length > MOST_PLACES) return ''
  // Of more lines than messages, it is not known which.
  return `, sent at ${sentAt.join(sentAt.length > messages ? ' or ' : ' and ')}`
}

/** Describes a rank's end for the other ranks and the user: `exited with code 3`. */
export function describeEnd(code: number | undefined, signal: NodeJS.Signals | undefined): string {
  if (code === undefined && signal === undefined) return 'was killed, or lost with its host'
  return signal === undefined ? `exited with code ${code}` : `was killed by ${signal}`
}

/** Like `describeEnd`, with the cause if the last lines of the rank name one. */
export function describeDeath(end: ProcessEnd, lines: readonly string[]): string {
  const cause = crashOf(end, lines)?.cause
  return `${describeEnd(end.code, end.signal)}${cause === undefined ? '' : ` because ${cause}`}`
}

/** Says what has happened, the next step, which is empty if there is none, and perhaps details. */
function explain(
  { failure, rank, lastWords, speaker }: FailureFacts,
  words: readonly string[],
): readonly [what: string, next: string, details?: readonly string[]] {
  const command = rank?.command ?? ''
  switch (failure.kind) {
    case 'process': {
      const { code, signal } = failure.end
      const what = describeDeath(failure.end, words)
      const crash = crashOf(failure.end, words)
      if (crash !== undefined) return [what, crash.next]
      if (signal !== undefined) return [what, adviceAfterSignal(signal)]
      const advice = adviceAfterExit(code, words, showsError(lastWords), command)
      if (speaker === 'zmpi' && (words.length === 0 || NEEDS_ZMPIRUN.test(advice)))
        return [what, `see ${placeOfError(words) ?? 'what it has printed, and what its launcher says of it'}`]
      const isElsewhere = rank !== undefined && !rank.isLocal
      return [what, isElsewhere ? advice.replace(/^install it for this program/, `$& on ${rank.host}`) : advice]
    }
    case 'unstartable':
      return [
        `could not be started: ${failure.error.code ?? failure.error.message}${command && `: ${command}`}`,
        afterStart(failure.error.code, command),
      ]
    case 'abort':
      return [
        `aborted the job with code ${failure.code}${failure.reason === undefined ? '' : `: ${failure.reason}`}`,
        'see where this rank calls abort()',
      ]
    case 'disagreement':
      return [
        `says that ${failure.reason}`,
        'let all ranks call the same collectives in the same order, with the same root and operator',
      ]
    case 'broken':
      return [`reports that communication is broken: ${failure.reason}`, afterBreak(failure.reason, speaker)]
    case 'unsent':
      return [`called process.exit with ${counted(failure.messages, 'message')} not yet sent`, AWAIT_SENDS]
    case 'lost':
      return ['messages were lost because their sender called process.exit:', AWAIT_SENDS, lossLines(failure.losses)]
    case 'silence':
      return [
        `packets were lost: all ranks wait for messages, and for ${failure.seconds} s nothing has arrived where some are missing:`,
        'see whether the network between these hosts drops packets: a firewall may, and so does a switch with a smaller MTU than the hosts',
        lossLines(failure.losses, 'packet'),
      ]
    case 'miscounted':
      return [
        'messages were lost or came twice, although all ranks have ended well:',
        REPORT_IT,
        lossLines(failure.losses),
      ]
    case 'deadlock':
      return [failure.lines[0] ?? 'deadlock', remedyOfDeadlock(failure.lines.join('\n')), failure.lines.slice(1)]
    case 'unreceived':
      return [
        'messages that nobody received (--strict):',
        `${remedyOf(failure.leftovers)}; without --strict this is a warning`,
        leftoverLines(failure.leftovers),
      ]
    case 'hosts': {
      const { failures } = failure
      const isOne = failures.length === 1
      return [
        isOne ? hostFailure(failures[0]) : 'these hosts could not be used:',
        afterHost(failures[0]),
        failures.flatMap((host) => [...(isOne ? [] : [hostFailure(host)]), ...host.words.map((line) => `| ${line}`)]),
      ]
    }
    case 'timeout':
      return [
        `the time limit of ${failure.seconds} s is over; the ranks:`,
        'raise --timeout, or see what the ranks wait for',
      ]
    case 'saving':
      return [
        failure.reason,
        'let all ranks call resume and steps in the same way, and leave the loop after the same step',
      ]
    case 'interrupted':
      return [`ended by ${failure.signal}`, '']
    case 'moved':
      return ['moves', '']
    case 'output':
      return [
        `cannot write to ${failure.where}: ${withErrorName(failure.error).message}`,
        'make room, or choose another place',
      ]
  }
}

/** Advice that names zmpirun or an option does not help under another launcher. */
const NEEDS_ZMPIRUN = /zmpirun|(?:^|[ (])--?[a-z]/
const REPORT_IT = 'run it again with --verbose; if it stays, report it with this text'
const AWAIT_SENDS = 'await the sends, or finalize(), before process.exit; or let the script end by itself'

function afterBreak(reason: string, speaker: Speaker | undefined): string {
  // Such a reason names its remedy.
  if (/\(ulimit -n\)|npm rebuild/.test(reason)) return ''
  if (NO_DESCRIPTOR.test(reason)) return FREE_DESCRIPTORS
  if (reason.includes('no memory for a message')) return 'give this rank more memory (ulimit -v), or send less at once'
  if (reason.endsWith('cleans temporary files')) return 'set TMPDIR to a directory that no such program cleans'
  if (/listen at ipc:.*Permission denied/.test(reason)) return 'let the rank keep its user, or choose another TMPDIR'
  if (reason.includes('cannot listen at ipc:')) return 'set TMPDIR to a directory on a local disk'
  if (/listen at tcp:.*(assign requested address|Address not available)/.test(reason))
    return 'see whether its host has lost that address, or the rank runs in a container with another network'
  // A sender cannot tell a connection that was reset from one that was refused.
  const [, how] = /^connection to rank \d+ on .*: connection (closed|lost)$/.exec(reason) ?? []
  if (how !== undefined)
    return `see whether a firewall or NAT between these hosts ends connections that are open${how === 'lost' ? ', or refuses new ones' : ''}`
  const option = speaker === 'zmpi' ? 'ZMPI_INTERFACE' : '--interface'
  if (reason.endsWith('has no IPv6')) return `name a network that all hosts have (${option})`
  return /^connection to rank \d+ on /.test(reason)
    ? `open the firewall between these hosts, or name another network that they share (${option})`
    : REPORT_IT
}

function afterStart(code: string | undefined, command: string): string {
  if (code === 'ENOENT' && NODE_COMMAND.test(command))
    return 'this Node was removed, as by an upgrade; start the program again'
  if (code === 'ENOENT') return 'see its first line (#!): the interpreter that it names is not there'
  if (code === 'ERR_ACCESS_DENIED') return 'under --permission, give Node --allow-child-process and --allow-net'
  return code === 'EAGAIN' || code === 'EMFILE'
    ? 'start fewer ranks here, or raise the limit (ulimit -u, ulimit -n)'
    : `try the command alone: ${command}`
}

export function lossLines(losses: readonly Loss[], noun: string = 'message'): readonly string[] {
  const lines = losses.map(({ source, destination, messages }) => {
    const count = messages < 0 ? `${counted(-messages, noun)} too many` : counted(messages, noun)
    return `${count} from rank ${source} to rank ${destination}`
  })
  return shortened(lines, MOST_LISTED)
}

function hostFailure({ host = '', isLost, reason }: Partial<HostFailure> = {}): string {
  const hosts = host.includes(',') ? 'hosts' : 'host'
  return `${hosts} ${host} ${isLost === true ? 'was lost' : 'could not be used'}: ${reason}`
}

/** Left out if no command logs in there. */
const BY_HAND = '; else try it by hand: $LOGIN true'

/** The next step, and why a host cannot be used. It is empty if the reason names it. `$LOGIN` logs in there, `$TARGET` is its last words. */
const HOST_REMEDIES: Readonly<Record<string, RegExp>> = {
  'scancel, a time limit or the failure of a node does that: see sacct': /Slurm has ended it/,
  'the node may be down (sinfo -N): ask for another one': /Slurm cannot start its agent/,
  "add Slurm's commands to PATH, or start the container by srun, without zmpirun": /(srun|scontrol) is not in PATH/,
  'ask for a parallel environment with control_slaves TRUE (qconf -sp NAME), or leave out --launcher qrsh':
    /execution daemon on host .* didn't accept task/,
  'add $PBS_EXEC/bin of /etc/pbs.conf to PATH, or leave out --launcher pbs; Torque has no pbs_tmrsh':
    /pbs_tmrsh is not in PATH/,
  'set PBS_O_WORKDIR to a directory of your own that all hosts share': /cannot write the job's keys/,
  'correct the name, or write its HostName into ~/.ssh/config': /name is not known here/,
  'correct the user name, or let the host know your key: ssh-copy-id $TARGET': /Permission denied/,
  'if you expect the new key, remove the old one by the command above': /Host key for .* has changed/,
  'log in once and confirm the key of the host: $LOGIN': /Host key verification failed/,
  'install Node 26 or later there, at the same path as here': /has Node \S+, zmpi needs|node not found/,
  'create it there, or name one that every host has: --wdir DIR': /--wdir .*: not a directory/,
  'copy it to the same path there, or run it from a directory that all hosts share': /program .* not found/,
  [`if the login there takes long, allow more seconds: ZMPI_START_TIMEOUT=120${BY_HAND}`]: /has not answered within/,
  'name a network that every host has, such as --interface 10.0.0.0/8': /no --interface|only a link-local address/,
  'choose the network of the hosts by --interface, or run zmpirun on a machine that they reach, such as the login node':
    /zmpirun does not answer|lost zmpirun at/,
  '': /: install |\(ulimit -n\)/,
}

/** The words of ssh, or of a host, if nobody may log in there as zmpirun does. */
const NO_LOGIN = /Permission denied \(|Host key verification failed|Connection (?:refused|closed)|ssh is not in PATH/

function afterHost(failure: Partial<HostFailure> = {}): string {
  const { host = '', isLost, login = [], reason = '', words = [], otherWay } = failure
  const text = [reason, ...words].join('\n')
  if (otherWay !== undefined && NO_LOGIN.test(text)) return otherWay
  for (const [remedy, sign] of Object.entries(HOST_REMEDIES))
    if (sign.test(text))
      return (login.length === 0 ? remedy.replace(BY_HAND, '') : remedy)
        .replace('$LOGIN', () => login.join(' '))
        .replace('$TARGET', () => login.slice(1).join(' '))
  if (isLost === true) return `see whether ${host} is up and its network works`
  if (reason.includes('it has been silent'))
    return 'if its files are slow, allow more seconds: ZMPI_START_TIMEOUT=120; else see whether its network works'
  if (login[0] === 'pbs_tmrsh' && reason.startsWith('its agent'))
    return 'read the line that begins with "zmpi on" in the error output of the job'
  return login.length === 0 ? 'choose other hosts' : `try it by hand: ${login.join(' ')} true`
}
