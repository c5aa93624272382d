// The tasks of serving.ts.
import { appendFileSync, createReadStream, existsSync, readFile, writeFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { allowFailure, finalize, world } from 'zmpi'
import { counter, lock, queue, sharedArray } from 'zmpi/shared'

if (existsSync(process.env['REFUSING'] ?? '')) throw new RangeError('no database')
if (process.env['READING'] !== undefined) await read(process.env['READING'])
const crashing = process.env['CRASHING'] ?? ''
if (existsSync(crashing)) {
  appendFileSync(crashing, `${Date.now()}\n`)
}

const kept: Buffer[] = []

export const pid = (): number => process.pid
export const pidLater = (): Promise<number> => pause(2, process.pid)
export const abort = (): unknown => world.abort(3)
export const finalizes = (): Promise<void> => finalize()
export function forbidFailureAndExit(): never {
  allowFailure(false)
  process.exit(3)
}
export async function exitInLoop(directory?: string): Promise<void> {
  const { steps } = await (await import('zmpi/resume')).resume(() => ({}), { directory })
  for await (const step of steps(2)) if (step === 1) process.exit(3)
}
export const pidFor = (_item: number): number => process.pid
export const same = <T>(value: T): T => value
export const sameLater = (value: unknown): Promise<unknown> => pause(2, value)
/** The first, a middle and the last value of each. */
export const someOf = (one: Uint8Array, other: Uint8Array): readonly unknown[] =>
  [one, other].flatMap((array) => [array[0], array[array.length >> 1], array.at(-1)])
export const increased = (array: Uint8Array): Uint8Array => array.map((value) => value + 1)
/** These three make a file when they have begun, and never end. */
export function spin(file: string): never {
  touch(file)
  for (;;);
}
export function spinDeaf(file: string): never {
  process.on('SIGTERM', () => {})
  return spin(file)
}
export function hang(file: string): Promise<void> {
  touch(file)
  return pause(1e9)
}
export async function waitFor(file: string): Promise<void> {
  while (!existsSync(file)) await pause(5)
}
let arrived = 0
/** Ends when so many calls of it have begun on this rank. */
export async function meet(calls: number): Promise<void> {
  arrived++
  while (arrived < calls) await pause(5)
}
export const spinIf = (isEndless: number): void => {
  while (isEndless === 1);
}
export async function wait(milliseconds: number): Promise<number> {
  if (milliseconds < 0) throw new RangeError(`${milliseconds} is less than 0`)
  await pause(milliseconds)
  return milliseconds
}
export function compute(milliseconds: number): void {
  const begun = performance.now()
  while (performance.now() - begun < milliseconds);
}
export function grow(megabytes: number): number {
  kept.push(Buffer.alloc(megabytes * 2 ** 20, 1))
  return process.pid
}
/** Nothing listens for the error of the stream. */
export function read(file: string): Promise<void> {
  return new Promise((resolve) => void createReadStream(file).on('end', resolve).resume())
}
/** A forgotten `await`. */
export async function forget(characters: number): Promise<void> {
  void Promise.reject(Object.assign(new RangeError('forgotten'), { text: 'x'.repeat(characters) }))
  await pause(1e9)
}
/** The module handles the error, so the rank goes on. */
export async function survive(): Promise<void> {
  const handled = new Promise((resolve) => process.once('uncaughtException', resolve))
  void read('no-file')
  await handled
  await pause(1)
}
/** The module reports the error and exits a little later, as Sentry does. */
export async function report(): Promise<void> {
  process.once('uncaughtException', () => void pause(20).then(() => process.exit(1)))
  await read('reported-file')
}
export function fillHeap(file: string): never {
  touch(file)
  for (const all: object[] = []; ;) all.push({ at: [all.length] })
}
/** Kills its process instead if the length is 0. */
export const textOrKill = (length: number): unknown =>
  length > 0 ? 'x'.repeat(length) : process.kill(process.pid, 'SIGKILL')
export function exit(): never {
  process.exit(4)
}

/** Nobody opens the named pipe, so the read never ends. */
export function crashWhileReading(pipe: string, isThrown: boolean): Promise<void> {
  readFile(pipe, () => {})
  return isThrown ? forget(0) : exit()
}
export const variable = (name: string): string | undefined => process.env[name]

export async function exitAfterwards(): Promise<void> {
  await pause(20)
  setImmediate(exit)
}
export function print(text: string): void {
  console.log(text)
  console.error(text)
}
export const touch = (file: string): void => writeFileSync(file, '')

const ids = await counter(5)
const mutex = await lock()
const names = await queue<string>()
const inside = await sharedArray(Int32Array, 1)

const begun = await sharedArray(Int32Array, 4000)
/** Counts how often each call has begun. Some compute, others wait. */
export function begin(call: number, milliseconds: number): number | Promise<number> {
  Atomics.add(begun, call, 1)
  if (call % 3 === 0) return wait(milliseconds)
  compute(milliseconds)
  return call
}
const tickets = await sharedArray(Int32Array, 1)
/** Computes for some time. Returns how many calls have begun before it. */
export function ticket(milliseconds: number): number {
  const before = Atomics.add(tickets, 0, 1)
  compute(milliseconds)
  return before
}
export const allBegun = (): Int32Array => begun.slice()

export const next = (): Promise<number> => ids.add()
export const put = (name: string): Promise<void> => names.put(name)
export const take = (): Promise<string | undefined> => names.take()
export const enter = (): Promise<{ inside: number; lostBy: number | undefined }> =>
  mutex.run((lostBy) => {
    const result = { inside: Atomics.add(inside, 0, 1) + 1, lostBy }
    compute(20)
    Atomics.sub(inside, 0, 1)
    return result
  })
export const dieInside = (): Promise<never> => mutex.run(exit)
export async function place(): Promise<string> {
  await pause(50)
  return `${world.rank} of ${world.size}`
}

if (existsSync(crashing)) setTimeout(exit, 20)
