/**
 * The records in which packets travel over a line: 8 bytes with the length of the content (little-endian), the content sealed by
 * AES-128-OCB (RFC 7253), and a tag of 16 bytes. For large contents, OCB takes half the time of GCM. OpenSSL refuses OCB in FIPS mode, so
 * such hosts take GCM. If two ranks differ in this, the greeting does not open, and they stay with ZeroMQ.
 *
 * Each direction has a key of its own. The nonce is the number of the record under this key, which both sides count, so it never travels.
 * After `RECORDS_PER_KEY` records the next key follows from the last one, and the numbers begin at 0 again.
 */
import type { CipherGCM, DecipherGCM } from 'node:crypto'
import { createCipheriv, createDecipheriv, createHmac, randomBytes } from 'node:crypto'
import { readOr } from '../../errors.ts'
import type { Native, Pinned } from '../native.ts'

export const KEY_BYTES = 32
/** The longest content of a record. */
export const MOST_CONTENT = 97 * 1024
/** So many bytes keep a content aligned if its length is a multiple of 8. */
export const LENGTH_BYTES = 8
const TAG_BYTES = 16
/** The length of a record without content. */
export const EMPTY_RECORD = LENGTH_BYTES + TAG_BYTES
const RECORDS_PER_KEY = 2 ** 20

const NONCE_BYTES = 12
/** The preferred one is first. */
export const ALGORITHMS = ['aes-128-ocb', 'aes-128-gcm'] as const
type Algorithm = (typeof ALGORITHMS)[number]
const BLOCK_BYTES = 16
/** The cipher uses the first bytes of a key. The next key follows from all of them. */
const USED_KEY_BYTES = 16

/** Seals or opens contents, one after the other. Throws if the library fails. */
export interface Cipher {
  setKey(key: Uint8Array): void
  /** Begins a content, whose number is new under this key. */
  begin(number: number): void
  /**
   * Reads the next `bytes` bytes from `source[from]` on, and writes as many from `target[to]` on, which may be the same place. But OCB only
   * writes whole blocks. So all parts of a content but the last one must consist of these.
   */
  update(source: Pinned, from: number, bytes: number, target: Pinned, to: number): void
  /**
   * Writes the rest of a content of `bytes` bytes that ends before `memory[at]`. Writes the tag there, or compares it. Returns false if it
   * is wrong. Then nobody may read what was written.
   */
  finish(memory: Pinned, at: number, bytes: number): boolean
  /** Forgets the key. */
  close(): void
}

/** The ciphers of one library. */
export interface Ciphers {
  sealing(): Cipher
  opening(): Cipher
}

/** One direction of a line: its key, and the number of the next record. */
class Direction {
  readonly #cipher: Cipher
  readonly #recordsPerKey: number
  #key: Buffer
  #number = 0
  #isPrepared = false

  constructor(cipher: Cipher, secret: Uint8Array, from: number, to: number, recordsPerKey = RECORDS_PER_KEY) {
    this.#cipher = cipher
    this.#recordsPerKey = recordsPerKey
    this.#key = derived(secret, `zmpi line ${from} to ${to}`)
    cipher.setKey(this.#key)
  }

  close(): void {
    this.#key.fill(0)
    this.#cipher.close()
  }

  /** Sets key and nonce of the next record. A rank does that while it has time, so that the record takes less. */
  prepare(): void {
    if (this.#isPrepared) return
    this.#isPrepared = true
    if (this.#number === this.#recordsPerKey) {
      const next = derived(this.#key, 'next')
      this.#key.fill(0)
      this.#key = next
      this.#number = 0
      this.#cipher.setKey(next)
    }
    this.#cipher.begin(this.#number++)
  }

  /** Begins the next record. */
  protected next(): Cipher {
    this.prepare()
    this.#isPrepared = false
    return this.#cipher
  }
}

function derived(key: Uint8Array, purpose: string): Buffer {
  return createHmac('sha256', key).update(purpose).digest()
}

/** Seals the records that rank `from` sends to rank `to`. */
export class Sealer extends Direction {
  /**
   * Writes the next record to `target[to]`. Its content is the first `bytes` bytes of `front`, and then all of `rest`. It must leave in
   * this order, once and unchanged. Returns where the record ends.
   */
  seal(front: Pinned, bytes: number, rest: Pinned | undefined, target: Pinned, to = 0): number {
    const cipher = this.next()
    const restBytes = rest === undefined ? 0 : rest.bytes.length
    target.bytes.writeUInt32LE(bytes + restBytes, to)
    target.bytes.writeUInt32LE(0, to + 4)
    const start = to + LENGTH_BYTES
    const end = start + bytes + restBytes
    if (bytes > 0) cipher.update(front, 0, bytes, target, start)
    if (rest !== undefined) cipher.update(rest, 0, restBytes, target, start + bytes)
    cipher.finish(target, end, end - start)
    return end + TAG_BYTES
  }
}

/** Opens the records that rank `from` has sent to rank `to`. */
export class Opener extends Direction {
  /**
   * Opens the next record, which is whole and begins at `memory[at]`. Its content of `bytes` bytes stays in its place. Returns false if
   * it is not the next record of the other side. Then nobody may read the content, and the line must end.
   */
  open(memory: Pinned, at: number, bytes: number): boolean {
    const cipher = this.next()
    const start = at + LENGTH_BYTES
    if (bytes > 0) cipher.update(memory, start, bytes, memory, start)
    return cipher.finish(memory, start + bytes, bytes)
  }

  /** The same for a record that should have no content. */
  openEmpty(memory: Pinned, at: number): boolean {
    return lengthAt(memory, at) === 0 && this.open(memory, at, 0)
  }
}

/** The length of the content of the record that begins at `memory[at]`. Too large if its second half is not 0. */
export function lengthAt({ bytes }: Pinned, at: number): number {
  return bytes.readUInt32LE(at + 4) === 0 ? bytes.readUInt32LE(at) : Infinity
}

/** `node:crypto`, which makes new memory for each record. */
export const NODE_CIPHERS: Readonly<Record<Algorithm, Ciphers>> = {
  'aes-128-ocb': nodeCiphers('aes-128-ocb'),
  'aes-128-gcm': nodeCiphers('aes-128-gcm'),
}

function nodeCiphers(algorithm: Algorithm): Ciphers {
  return { sealing: () => new NodeCipher(algorithm, true), opening: () => new NodeCipher(algorithm, false) }
}

class NodeCipher implements Cipher {
  readonly #algorithm: Algorithm
  readonly #seals: boolean
  readonly #nonce = Buffer.alloc(NONCE_BYTES)
  #key = Buffer.alloc(0)
  #present: CipherGCM | DecipherGCM | undefined

  constructor(algorithm: Algorithm, seals: boolean) {
    this.#algorithm = algorithm
    this.#seals = seals
  }

  setKey(key: Uint8Array): void {
    this.#key.fill(0)
    this.#key = Buffer.from(key.subarray(0, USED_KEY_BYTES))
  }

  begin(number: number): void {
    this.#nonce.writeUInt32LE(number, 8)
    const create = this.#seals ? createCipheriv : createDecipheriv
    this.#present = create(this.#algorithm as 'aes-128-gcm', this.#key, this.#nonce, { authTagLength: TAG_BYTES })
  }

  update(source: Pinned, from: number, bytes: number, target: Pinned, to: number): void {
    target.bytes.set(this.#present?.update(source.bytes.subarray(from, from + bytes)) ?? [], to)
  }

  finish({ bytes }: Pinned, at: number): boolean {
    const present = this.#present
    if (present === undefined) return false
    if ('setAuthTag' in present) present.setAuthTag(bytes.subarray(at, at + TAG_BYTES))
    try {
      const rest = present.final()
      bytes.set(rest, at - rest.length)
    } catch {
      return false
    }
    if ('getAuthTag' in present) bytes.set(present.getAuthTag(), at)
    return true
  }

  close(): void {
    this.#key.fill(0)
  }
}

/** For `--insecure`: the content stays as it is, and the tag is zeros. */
export const PLAIN_CIPHERS: Ciphers = { sealing: () => new PlainCipher(true), opening: () => new PlainCipher(false) }

class PlainCipher implements Cipher {
  readonly #seals: boolean

  constructor(seals: boolean) {
    this.#seals = seals
  }

  setKey(): void {}

  begin(): void {}

  update(source: Pinned, from: number, bytes: number, target: Pinned, to: number): void {
    if (source !== target) source.bytes.copy(target.bytes, to, from, from + bytes)
  }

  finish({ bytes }: Pinned, at: number): boolean {
    if (this.#seals) bytes.fill(0, at, at + TAG_BYTES)
    else for (let i = at; i < at + TAG_BYTES; i++) if (bytes[i] !== 0) return false
    return true
  }

  close(): void {}
}

interface Functions {
  readonly create: () => number
  readonly free: (context: number) => number
  readonly init: (context: number, cipher: number, engine: number, key: number, nonce: number) => number
  readonly update: (context: number, target: number, length: number, source: number, bytes: number) => number
  readonly final: (context: number, target: number, length: number) => number
  readonly control: (context: number, type: number, length: number, pointer: number) => number
  readonly algorithm: number
}

const GET_TAG = 0x10
const SET_TAG = 0x11

/** The first algorithm that OpenSSL allows. Only a trial tells, because `getCipherInfo` also knows those that FIPS mode refuses. */
function allowedAlgorithm(): Algorithm {
  const [key, nonce] = [Buffer.alloc(USED_KEY_BYTES), Buffer.alloc(NONCE_BYTES)]
  const allowed = ALGORITHMS.find((name) =>
    readOr(undefined, () => createCipheriv(name as 'aes-128-gcm', key, nonce, { authTagLength: TAG_BYTES })),
  )
  if (allowed === undefined) throw new Error(`OpenSSL refuses ${ALGORITHMS.join(' and ')}`)
  return allowed
}

/**
 * OpenSSL's own functions, which Node exports for native modules. They seal and open in memory that is used again, which takes a fraction
 * of the time of `node:crypto`. Falls back to that if this Node has other functions, or if they do not make the same records. Throws if
 * OpenSSL allows no algorithm.
 */
export function openSslCiphers(
  { lookUp, pin }: Pick<Native, 'lookUp' | 'pin'>,
  algorithm: Algorithm = allowedAlgorithm(),
): Ciphers {
  const slow = NODE_CIPHERS[algorithm]
  const quick: Ciphers = {
    sealing: () => new OpenSslCipher(functionsOf(lookUp, algorithm, 'Encrypt'), false, pin),
    opening: () => new OpenSslCipher(functionsOf(lookUp, algorithm, 'Decrypt'), true, pin),
  }
  return readOr(false, () => agree(quick, slow, pin) && agree(slow, quick, pin)) ? quick : slow
}

function functionsOf(lookUp: Native['lookUp'], algorithm: Algorithm, direction: 'Encrypt' | 'Decrypt'): Functions {
  const pointers = (count: number): string => Array<string>(count).fill('uintptr_t').join(', ')
  return {
    create: lookUp('uintptr_t EVP_CIPHER_CTX_new()'),
    free: lookUp('void EVP_CIPHER_CTX_free(uintptr_t)'),
    init: lookUp(`int EVP_${direction}Init_ex(${pointers(5)})`),
    update: lookUp(`int EVP_${direction}Update(${pointers(4)}, int)`),
    final: lookUp(`int EVP_${direction}Final_ex(${pointers(3)})`),
    control: lookUp('int EVP_CIPHER_CTX_ctrl(uintptr_t, int, int, uintptr_t)'),
    algorithm: lookUp(`uintptr_t EVP_${algorithm.replaceAll('-', '_')}()`)(),
  }
}

class OpenSslCipher implements Cipher {
  readonly #functions: Functions
  readonly #isOpening: boolean
  /** The nonce, then the length that OpenSSL writes, then the key while it is being set. */
  readonly #scratch: Pinned
  readonly #context: number

  constructor(functions: Functions, isOpening: boolean, pin: (bytes: number) => Pinned) {
    this.#functions = functions
    this.#isOpening = isOpening
    this.#scratch = pin(128)
    this.#scratch.bytes.fill(0)
    this.#context = functions.create()
    if (this.#context === 0) throw new Error('OpenSSL has no memory')
  }

  setKey(key: Uint8Array): void {
    const { bytes, address } = this.#scratch
    bytes.set(key, 64)
    const isSet = this.#functions.init(this.#context, this.#functions.algorithm, 0, address + 64, 0)
    bytes.fill(0, 64, 64 + KEY_BYTES)
    check(isSet)
  }

  begin(number: number): void {
    this.#scratch.bytes.writeUInt32LE(number, 8)
    check(this.#functions.init(this.#context, 0, 0, 0, this.#scratch.address))
  }

  update(source: Pinned, from: number, bytes: number, target: Pinned, to: number): void {
    const length = this.#scratch.address + 16
    check(this.#functions.update(this.#context, target.address + to, length, source.address + from, bytes))
  }

  finish(memory: Pinned, at: number, bytes: number): boolean {
    const { control, final } = this.#functions
    const tag = memory.address + at
    const { address } = this.#scratch
    if (this.#isOpening) check(control(this.#context, SET_TAG, TAG_BYTES, tag))
    // Only this call compares the tag.
    const isRight = final(this.#context, tag - (bytes % BLOCK_BYTES), address + 16)
    if (this.#isOpening) return isRight === 1
    check(isRight)
    check(control(this.#context, GET_TAG, TAG_BYTES, tag))
    return true
  }

  close(): void {
    this.#functions.free(this.#context)
  }
}

function check(result: number): void {
  if (result !== 1) throw new Error('OpenSSL has refused to seal or open a record')
}

/** True if `opening` opens what `sealing` has sealed, and refuses a changed record. */
function agree(sealing: Ciphers, opening: Ciphers, pin: (bytes: number) => Pinned): boolean {
  const [content, record] = [pin(256), pin(512)]
  const secret = randomBytes(KEY_BYTES)
  const sealer = new Sealer(sealing.sealing(), secret, 0, 1)
  const opener = new Opener(opening.opening(), secret, 0, 1)
  try {
    for (const length of [0, 200, 33]) {
      content.bytes.set(randomBytes(length))
      sealer.seal(content, length, undefined, record)
      if (!opener.open(record, 0, length)) return false
      if (record.bytes.compare(content.bytes, 0, length, LENGTH_BYTES, LENGTH_BYTES + length) !== 0) return false
    }
    const end = sealer.seal(content, 100, undefined, record)
    record.bytes[end - 1] = (record.bytes[end - 1] ?? 0) ^ 1
    return !opener.open(record, 0, 100)
  } finally {
    sealer.close()
    opener.close()
  }
}
