/**
 * State that the ranks of a communicator change together. If they are on one host, it is memory that they map, and the launcher only
 * wakes ranks that wait. Else the launcher keeps it (see Keeper).
 */
import { channel } from 'node:diagnostics_channel'
import { session } from '../bootstrap/world.ts'
import { refusal } from '../errors.ts'
import { nextTurn } from '../globals.ts'
import { world, type Communicator } from '../index.ts'
import { machineIdentity } from '../machine-identity.ts'
import { shareInProcess } from '../package.ts'
import { agree, fromRoot, together } from '../together.ts'
import { loadNative, type Mutex, type Native } from '../transport/native.ts'
import { closeFile, createFile, openFile, type FileOffer } from '../transport/shared-memory/memory-file.ts'
import { createChanges, Keeper, mustWait, NO_ENDINGS, type Changes, type Endings, type Words } from './keeper.ts'
import { recordsIn, type Item } from './values.ts'

/** Where memory begins in its file: behind all items of a queue. */
const MEMORY_AT = 2 ** 52
/** Numbers of a counter, a lock or a queue. Behind them is the mutex that guards them. */
const WORDS = 8
const PLACE_BYTES = 16 * WORDS
const PLACES = 256

/** Memory with many counters, locks and queues. The rank that has made it keeps the file open, so that others can map it. */
interface WordsPage {
  readonly offer: FileOffer
  readonly memory: ArrayBuffer
}

/** All pages that this rank has mapped, by their contents. */
const pages = new Map<string, WordsPage>()
/** The page that this rank has made last, and how many of its places are taken. */
let latest: WordsPage | undefined
let taken = PLACES

interface PagePlace {
  readonly offer: FileOffer
  readonly index: number
}

/** Takes a new place for the ranks of a communicator, of which this one is the first. Undefined if there is no memory. */
function takePlace(): PagePlace | undefined {
  if (taken === PLACES) {
    const created = createFile()
    const memory = created && mapFile(created.file, PLACES * PLACE_BYTES)
    if (created === undefined || memory === undefined) return closeFile(created?.file)
    latest = { offer: created.offer, memory }
    pages.set(latest.offer.content, latest)
    taken = 0
  }
  return latest && { offer: latest.offer, index: taken++ }
}

/** The numbers at a place, and their mutex. Undefined if this rank cannot map them. */
function openPlace(
  { offer, index }: PagePlace,
  isNew: boolean,
): { readonly words: Float64Array; readonly mutex: Mutex } | undefined {
  let page = pages.get(offer.content)
  if (page === undefined) {
    const file = openFile(offer)
    const memory = file === undefined ? undefined : mapFile(file, PLACES * PLACE_BYTES)
    closeFile(file)
    if (memory === undefined) return undefined
    page = { offer, memory }
    pages.set(offer.content, page)
  }
  const words = new Float64Array(page.memory, index * PLACE_BYTES, WORDS)
  const guard = new Uint8Array(page.memory, index * PLACE_BYTES + words.byteLength, words.byteLength)
  return { words, mutex: (loadNative() as Native).mutex(guard, isNew) }
}

function mapFile(file: number, bytes: number): ArrayBuffer | undefined {
  const native = loadNative() as Native
  try {
    return native.reserve(file, MEMORY_AT, bytes) === 0 ? native.map(file, MEMORY_AT, bytes) : undefined
  } catch {
    return undefined
  }
}

export interface SharedParts {
  /** Numbers that are guarded by a mutex. */
  readonly hasWords?: boolean
  /** A file for items. */
  readonly hasFile?: boolean
  /** Memory of its own. */
  readonly bytes?: number
}

/** Some hosts have no /dev/shm. Another file has no bound, so it must not take the memory that the processes need. */
function createArrayFile(bytes: number): ReturnType<typeof createFile> {
  return createFile(true) ?? (bytes <= process.availableMemory() / 2 ? createFile() : undefined)
}

/** The parts that the first rank offers to the others, with its own view of the numbers. */
export function offerParts({ hasWords = false, hasFile = false, bytes = 0 }: SharedParts) {
  const created = bytes > 0 ? createArrayFile(bytes) : hasFile ? createFile() : undefined
  const place = hasWords ? takePlace() : undefined
  return { file: created?.file, words: place && openPlace(place, true), offered: { offer: created?.offer, place } }
}

export type OfferedParts = ReturnType<typeof offerParts>['offered']

/** Opens what another process offers. */
export function openParts({ offer, place }: OfferedParts, bytes = 0, ownFile?: number) {
  const file = ownFile ?? (offer && openFile(offer))
  const memory = file !== undefined && bytes > 0 ? mapFile(file, bytes) : undefined
  return { file, memory, words: place && openPlace(place, false) }
}

/**
 * Set on the ranks of a started pool. One of them may take the place of another that has ended, so the pool keeps what they share on
 * `world`. `id` is a number that no other process of the pool ever has; without the size of `world`, it is the rank.
 */
export const pooled = shareInProcess(
  'pooled',
  (): {
    id?: number
    share?: (call: string, parts: SharedParts) => Promise<Awaited<ReturnType<typeof share>> | undefined>
  } => ({}),
)

function checkCommunicator(communicator: unknown): void {
  if (!('gather' in Object(communicator)))
    throw new TypeError(refusal('communicator', communicator, 'a communicator, such as world'))
}

/** Whether anybody else may use what is made for the communicator. Throws if it is none. */
export function isSharedBy(communicator: Communicator): boolean {
  checkCommunicator(communicator)
  return communicator.size > 1 || (pooled.share !== undefined && communicator === world)
}

let made = 0

/** Waits until all ranks have made the same call, and gives each of them what is wanted if all can have it. */
export async function share(
  call: string,
  communicator: Communicator,
  parts: SharedParts,
): Promise<{
  /** World ranks, and a name that nothing else has. */
  readonly members: { readonly name: string; readonly ranks: readonly number[] }
  readonly file: number | undefined
  /** Why a rank cannot open the file: it is on another host, or the system denies it. */
  readonly obstacle?: 'host' | 'access' | undefined
  readonly memory: ArrayBuffer | undefined
  readonly words: { readonly words: Float64Array; readonly mutex: Mutex } | undefined
}> {
  checkCommunicator(communicator)
  const kept = pooled.share !== undefined && communicator === world ? await pooled.share(call, parts) : undefined
  if (kept !== undefined) return kept
  return together(call, communicator, (own) => shareAmong(own, parts)).catch((error: Error) => {
    // Its stack has no line of the program. This one has that of the call.
    Error.captureStackTrace(error)
    throw error
  })
}

/** The first rank offers the parts, and the others try to open them. */
async function shareAmong(ranks: Communicator, parts: SharedParts): ReturnType<typeof share> {
  const own = offerParts(ranks.rank === 0 ? parts : {})
  const offered = await fromRoot(ranks, async () => own.offered)
  const { file, memory, words } = {
    ...openParts(offered, parts.bytes, own.file),
    ...(own.words && { words: own.words }),
  }
  const has = [file !== undefined, memory !== undefined, words !== undefined] as const
  const facts = { rank: world.rank, number: made++, has, machine: machineIdentity() }
  const all = await agree(ranks, Promise.resolve(facts)).catch((error: unknown) => {
    closeFile(file)
    throw error
  })
  const isEverywhere = (index: number): boolean => all.every((each) => each.has[index] === true)
  const obstacle = all.every(({ machine }) => machine === facts.machine) ? 'access' : 'host'
  return {
    members: { name: `${all[0]?.rank},${all[0]?.number}`, ranks: all.map(({ rank }) => rank) },
    file: isEverywhere(0) ? file : closeFile(file),
    obstacle: offered.offer === undefined || isEverywhere(0) ? undefined : obstacle,
    memory: isEverywhere(1) ? memory : undefined,
    words: isEverywhere(2) ? words : undefined,
  }
}

type SharingRanks = Awaited<ReturnType<typeof share>>['members']

export const keeper = new Keeper((text) => process.stderr.write(`zmpi: rank ${world.rank}: ${text}\n`))

/** A started pool keeps such a state for ever, because a new rank may need it. */
const isOfPool = ({ name }: SharingRanks): boolean => name.startsWith('pool')

async function askKeeper(members: SharingRanks, method: string, ...values: unknown[]): Promise<unknown> {
  const request = { name: members.name, method, values }
  if (members.ranks.length > 1 || isOfPool(members)) return session.ask(request)
  return new Promise((resolve) => keeper.handle(world.rank, structuredClone(request), resolve))
}

/** The file with the items of a queue, while this rank has it open. */
interface ItemFile {
  file: number | undefined
}

/** Frees the states that the program cannot reach any more. It holds no function, which could keep its state reachable. */
const forgotten = new FinalizationRegistry<readonly [SharingRanks, ItemFile | undefined]>(([members, items]) => {
  closeFile(items?.file)
  // The communication of this rank may have ended.
  if (!isOfPool(members)) askKeeper(members, 'free').catch(() => {})
})

/**
 * Returns a function that calls a method of the Keeper, `create` first. The state lives as long as a rank has that function. A call rejects
 * if the communication of this rank has ended. That is no unhandled rejection, so a caller need not wait for the answer.
 */
export function askerOf(members: SharingRanks, items?: ItemFile) {
  const ask = (method: string, ...values: unknown[]): Promise<unknown> => {
    const answer = askKeeper(members, method, ...values)
    answer.catch(() => {})
    return answer
  }
  forgotten.register(ask, [members, items])
  return ask
}

/** Milliseconds after which the program's timers and sockets have a turn, though no call had to wait. */
export const TURN = 2
let turned = 0

export async function giveTurn(): Promise<void> {
  const now = performance.now()
  if (now - turned <= TURN) return
  await nextTurn()
  turned = now
}

/** Tells `--stats` and `--trace` that a call begins to wait. Returns the function that ends the wait. */
function publishWait(operation: keyof Changes, communicator: Communicator): () => void {
  let end = (): void => {}
  channel('zmpi.wait').publish({ operation, communicator, change: new Promise<void>((resolve) => (end = resolve)) })
  return end
}

let waits = 0

/** Makes a counter, a lock or a queue for the ranks of the communicator. */
export async function create(kind: 'counter' | 'lock' | 'queue', communicator: Communicator, argument = '') {
  const hasFile = kind === 'queue'
  const shared = await share(`${kind}(${argument})`, communicator, { hasWords: true, hasFile })
  const isInMemory = shared.words !== undefined && (!hasFile || shared.file !== undefined)
  const items: ItemFile = { file: isInMemory ? shared.file : closeFile(shared.file) }
  const { words = [], mutex } = (isInMemory && shared.words) || { mutex: undefined }
  const ask = askerOf(shared.members, items)
  void ask('create', shared.members.ranks)
  const wake = (number: number): void => queueMicrotask(() => void ask('wake', number))
  const changes = createChanges(words as unknown as Words, recordsIn(items.file as number), wake)
  /** Ranks that have ended, as far as this one has heard. */
  let endings = NO_ENDINGS
  /** Asks which ranks have ended. Resolves with true if there are more than this one knew of. */
  const learn = async (): Promise<boolean> => {
    const known = endings.count
    endings = (await ask('ended')) as Endings
    return endings.count > known
  }
  /**
   * Makes a change as soon as another rank allows it. Resolves with undefined if none ever will.
   * @param detail for reports
   * @param turn the first attempt waits for it
   */
  const change = async <T>(
    how: keyof Changes,
    value?: unknown,
    detail = '',
    limits?: ReturnType<typeof session.limits>,
    turn?: Promise<void>,
  ): Promise<T> => {
    if (limits?.timeout !== undefined) limits = { ...limits, deadline: performance.now() + limits.timeout }
    const text = `${how}() of a ${kind}${detail}`
    // After a wait, the stack may not reach the program.
    let site = mutex && !turn ? undefined : new Error()
    let endWait = turn && publishWait(how, communicator)
    try {
      if (turn) await session.untilSettled(text, site as Error, turn, limits)
      for (let isOver = false; ;) {
        // A rank that has ended must not get a lock, because the others would take it over.
        if (isInMemory) session.endpoint()
        const { count, gone } = endings
        const make = () => changes[how](pooled.id ?? world.rank, gone, value as never)
        const exchange = isInMemory || kind !== 'queue' ? undefined : createFile()
        const sent = exchange ? { ...(value as Item), file: exchange.offer } : value
        const result = mutex ? mutex(make) : await ask(how, gone, sent)
        closeFile(exchange?.file)
        const isWaiting = mustWait(result)
        if (isWaiting) site ??= new Error()
        await giveTurn()
        if (!isWaiting) return result as T
        if (isOver) return (items.file = closeFile(items.file)) as T
        const number = waits++
        const changed = ask('wait', count, number, result.afterWake) as Promise<Endings | undefined>
        endWait ??= publishWait(how, communicator)
        const now = await session.untilChanged(text, site as Error, changed, limits).catch((error: unknown) => {
          // Otherwise a change would wake this rank, and no other one.
          void ask('giveUp', number)
          throw error
        })
        isOver = now === undefined
        endings = now ?? endings
      }
    } finally {
      endWait?.()
    }
  }
  return { name: shared.members.name, ask, change, learn }
}
