// Two ranks play two hosts, with own-boot.cjs and skipping-clock.cjs. Rank 1 plays the faults of file systems that hosts share.
import { deepEqual, ok, rejects } from 'node:assert/strict'
import fs, { copyFileSync, mkdtempSync, promises, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { hostName, self, world } from 'zmpi'

const directory = await world.broadcast(world.rank === 0 ? mkdtempSync(join(tmpdir(), 'disks-')) : undefined)
const [path, old] = [join(directory, 'field.npy'), join(directory, 'old.npy')]

interface Disk {
  readonly hasOwnInodes?: boolean
  readonly isNfs?: boolean
  /** So many calls of `open` still find the old file. */
  staleOpens?: number
  /** The host takes all files for missing, until it opens their directory. */
  missesFiles?: boolean
  /** So many calls of `open` fail for the file that is being written. */
  refusals?: number
  /** Rank 0 cannot set the length of a file. */
  readonly takesWholeFiles?: boolean
  /** Whether the write with this number is lost, from 0 on. */
  readonly loses?: (write: number) => boolean
}
let disk: Disk = {}

const { open } = promises
const { existsSync, openSync, statSync } = fs
const isMissed = (name: unknown): boolean =>
  world.rank === 1 && disk.missesFiles === true && dirname(String(name)) === directory
const { skip } = performance as unknown as { skip: (milliseconds: number) => void }
Object.assign(fs, {
  existsSync: (name: string) => !isMissed(name) && existsSync(name),
  statSync: (name: string, options: never) => statSync(isMissed(name) ? `${name}.missing` : name, options),
  openSync(...words: Parameters<typeof openSync>) {
    if (words[0] === directory) disk.missesFiles = false
    return openSync(...words)
  },
})

/** A file that cannot be given a length, and that is uploaded when it is closed. */
function inBucket(name: fs.PathLike, file: promises.FileHandle): promises.FileHandle {
  const close = file.close.bind(file)
  return Object.assign(file, {
    truncate: () => Promise.reject(Object.assign(new Error('EPERM'), { code: 'EPERM' })),
    async close() {
      if (file.fd !== -1) writeFileSync(name, '')
      await close()
    },
  })
}

Object.assign(promises, {
  statfs: () => Promise.resolve({ type: disk.isNfs === true ? 0x6969 : 0x6573_5546 }),
  async open(...[name, ...rest]: Parameters<typeof open>) {
    // So a minute passes in some tries.
    skip(3000)
    // Only a file that is written is uploaded.
    const isUploaded = disk.takesWholeFiles === true && name !== path
    if (world.rank === 0) return isUploaded ? inBucket(name, await open(name, ...rest)) : open(name, ...rest)
    if (disk.refusals !== undefined && disk.refusals-- > 0) throw new Error('EINVAL')
    if (isMissed(name)) throw new Error('ENOENT')
    const isStale = name === path && disk.staleOpens !== undefined && disk.staleOpens-- > 0
    const file = await open(isStale ? old : name, ...rest)
    const [stat, writev] = [file.stat.bind(file), file.writev.bind(file)]
    let writes = 0
    return Object.assign(file, {
      stat: async (options: never) => Object.assign(await stat(options), disk.hasOwnInodes === true && { ino: 2n }),
      writev: (pieces: Uint8Array[], position: number) =>
        writev(disk.loses?.(writes++) === true ? pieces.map(({ length }) => new Uint8Array(length)) : pieces, position),
    })
  },
})
syncBuiltinESMExports()
// It takes Node's functions when it is loaded.
const { lines, readArray, writeArray } = await import('zmpi/files')

/** Rank 1 writes its stretch in three calls. Both ends of a block are zero. */
const LENGTH = 11 << 20
const blockOf = (value: number): Uint8Array => new Uint8Array(LENGTH).fill(value, 100_000, -100_000)

async function expectBlock(block: Uint8Array): Promise<void> {
  const { array } = await readArray(path, { type: Uint8Array })
  ok(Buffer.from(array.buffer).equals(block), `rank ${world.rank} reads another block on ${JSON.stringify(disk)}`)
}

/** Leaves a file of ones. Then the disk begins to act. */
async function prepare(next: Disk): Promise<void> {
  disk = {}
  await writeArray(path, blockOf(1))
  if (world.rank === 0) copyFileSync(path, old)
  await world.barrier()
  disk = next
}

// With sshfs, each host numbers the files itself.
await prepare({ hasOwnInodes: true, staleOpens: 3 })
await writeArray(path, blockOf(2))
await expectBlock(blockOf(2))

// SMB remembers the `.part` file of the last call for a moment.
await prepare({ refusals: 1 })
await writeArray(path, blockOf(3))
await expectBlock(blockOf(3))

// In a mounted bucket, one host overwrites the beginning or the end of what another one has written.
for (const lost of [0, 2]) {
  await prepare({ loses: (write) => write === lost })
  await rejects(writeArray(path, blockOf(2)), /field\.npy\.part still lacks what some hosts have written .* bucket/)
  await expectBlock(blockOf(1))
  deepEqual(readdirSync(directory), ['field.npy', 'old.npy'])
  await world.barrier()
}

// A bucket of rclone takes only whole files.
await prepare({ takesWholeFiles: true })
await rejects(writeArray(path, blockOf(2)), /field\.npy takes only whole files.*write to a disk/)
if (world.rank === 0) deepEqual(existsSync(`${path}.part`), false)
await expectBlock(blockOf(1))

// NFS may show the old file for a while, which differs in few bytes.
const changed = blockOf(1).fill(2, LENGTH / 2, LENGTH / 2 + 1)
await prepare({ isNfs: true, staleOpens: 3 })
await writeArray(path, changed)
await expectBlock(changed)
await prepare({ isNfs: true, staleOpens: Infinity })
await rejects(writeArray(path, changed), new RegExp(`${hostName()} does not see the new .* after 60 s`))

// A host that has looked for a file before it was there remembers that.
const text = join(directory, 'text')
if (world.rank === 0) writeFileSync(text, 'one\ntwo\n')
await prepare({ missesFiles: true })
await expectBlock(blockOf(1))
for (const communicator of [world, self]) {
  disk = { missesFiles: true }
  const own: string[] = []
  for await (const line of lines(text, communicator)) own.push(line)
  deepEqual((await communicator.allgather(own)).flat(), ['one', 'two'])
}

await world.barrier()
if (world.rank === 0) {
  rmSync(directory, { recursive: true })
  console.log('done')
}
