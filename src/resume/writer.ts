/** The worker thread that writes the state of a rank, while the program goes on. */
import { closeSync, fsyncSync, openSync, readdirSync, renameSync, rmSync, writeFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { parentPort } from 'node:worker_threads'
import { crc32 } from 'node:zlib'
import { readOr, withErrorName } from '../errors.ts'
import type { SavingOrder, SavingReport } from '../protocol/saving.ts'
import { DATA_CHECKSUM } from './files.ts'
import { noteName, partName, unneeded, type StatePart } from './versions.ts'

export type WriterTask =
  /** Write a part. */
  | {
      readonly kind: 'write'
      readonly directory: string
      readonly part: StatePart
      /** See `encodeHead`. */
      readonly head: Uint8Array
      /** In shared memory. */
      readonly data: readonly Uint8Array[]
      /** The name of a part whose version has not become complete. It goes first, to make room. */
      readonly useless: string | undefined
    }
  /** Touch each page of this memory, which the system then clears. So the program need not wait for that at its next save. */
  | { readonly kind: 'touch'; readonly data: readonly Uint8Array[] }
  /** The version is complete: remove what it replaces. */
  | { readonly kind: 'clean'; readonly directory: string; readonly part: StatePart }
  /** Keep other jobs from a directory, because there is no agent for that. This thread renews the lock while the program computes. */
  | { readonly kind: 'claim'; readonly claim: SavingOrder & { readonly kind: 'claim' } }

/** One answers each task. `report` is sent besides, with news of the lock. */
export interface WriterAnswer {
  readonly problem?: string | undefined
  /** Identifies the data. */
  readonly checksum?: number
  /** When the part was on disk, by `performance.timeOrigin` and `performance.now()`. */
  readonly writtenAt?: number
  readonly report?: SavingReport
}

/** Bytes that are written at a time. */
const CHUNK = 1 << 20
const PAGE = 4096

async function perform(task: WriterTask): Promise<WriterAnswer> {
  switch (task.kind) {
    case 'write':
      return write(task)
    case 'touch':
      for (const block of task.data) for (let at = 0; at < block.length; at += PAGE) Atomics.add(block, at, 0)
      return {}
    case 'clean':
      clean(task)
      return {}
    case 'claim': {
      const { StateLock } = await import('../launcher/claims.ts')
      return await new StateLock().claim(task.claim, (report) => answer({ report }))
    }
  }
}

function write({ directory, part, head, data, useless }: WriterTask & { readonly kind: 'write' }): WriterAnswer {
  const path = join(directory, partName(part))
  const begun = path.replace(/part$/, 'new')
  // A mounted bucket may take a file only from its first byte to its last, so the head must be whole before the data is written.
  const checksum = data.reduce((sum, block) => crc32(block, sum), 0)
  new DataView(head.buffer, head.byteOffset).setUint32(DATA_CHECKSUM, checksum, true)
  if (useless !== undefined) rmSync(join(directory, useless), { force: true })
  try {
    const file = openSync(begun, 'w')
    try {
      for (const bytes of [head, ...data]) writeAll(file, bytes)
      fsyncSync(file)
    } finally {
      closeSync(file)
    }
    renameSync(begun, path)
  } catch (error) {
    rmSync(begun, { force: true })
    throw error
  }
  syncDirectory(directory)
  return { checksum, writtenAt: performance.timeOrigin + performance.now() }
}

function writeAll(file: number, bytes: Uint8Array): void {
  for (let at = 0; at < bytes.length;) at += writeSync(file, bytes, at, Math.min(CHUNK, bytes.length - at))
}

/** Makes the names of new files outlast a loss of power. */
function syncDirectory(directory: string): void {
  // Windows and some network file systems cannot do that.
  readOr(undefined, () => {
    const file = openSync(directory, 'r')
    readOr(undefined, () => fsyncSync(file))
    closeSync(file)
  })
}

function clean({ directory, part: { version, run, before } }: WriterTask & { readonly kind: 'clean' }): void {
  writeFileSync(join(directory, noteName(version, run, 'complete')), '')
  for (const name of unneeded(readdirSync(directory), version, run, before))
    rmSync(join(directory, name), { force: true })
}

function answer(result: WriterAnswer): void {
  parentPort?.postMessage(result)
}

parentPort?.on('message', (task: WriterTask) => {
  void perform(task)
    .catch((error: unknown) => ({ problem: withErrorName(error).message }))
    .then(answer)
})
