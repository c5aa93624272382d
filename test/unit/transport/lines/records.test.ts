import { expect } from 'chai'
import { createDecipheriv, createHmac, randomBytes } from 'node:crypto'
import {
  ALGORITHMS,
  EMPTY_RECORD,
  KEY_BYTES,
  MOST_CONTENT,
  NODE_CIPHERS,
  Opener,
  PLAIN_CIPHERS,
  Sealer,
  openSslCiphers,
  type Cipher,
  type Ciphers,
} from '../../../../src/transport/lines/records.ts'
import { loadNative, type Native, type Pinned } from '../../../../src/transport/native.ts'

const native = loadNative() as Native
const secret = randomBytes(KEY_BYTES)
const contents = [0, 1, 64, 1000, MOST_CONTENT].map((length) => randomBytes(length))

function pinned(content: Uint8Array): Pinned {
  const { bytes, address } = native.pin(content.length + 100)
  bytes.set(content)
  return { bytes: bytes.subarray(0, content.length), address }
}

/** The records of `contents`, each in memory of its own. */
function sealed(ciphers: Ciphers, from = 0, to = 1, recordsPerKey?: number): Pinned[] {
  const sealer = new Sealer(ciphers.sealing(), secret, from, to, recordsPerKey)
  return contents.map((content) => {
    const record = native.pin(EMPTY_RECORD + content.length + 100)
    const header = Math.min(64, content.length)
    const end = sealer.seal(pinned(content), header, pinned(content.subarray(header)), record)
    expect(end).to.equal(EMPTY_RECORD + content.length)
    return record
  })
}

function opener(ciphers: Ciphers, recordsPerKey?: number): Opener {
  return new Opener(ciphers.opening(), secret, 0, 1, recordsPerKey)
}

/** The content of a record, which stays as it is. */
function open(by: Opener, record: Pinned): Buffer | undefined {
  const copy = pinned(record.bytes)
  const length = record.bytes.readUInt32LE(0)
  return by.open(copy, 0, length) ? copy.bytes.subarray(8, 8 + length) : undefined
}

for (const algorithm of ALGORITHMS)
  describe(`records of a line with ${algorithm}`, () => {
    const [openSsl, node] = [openSslCiphers(native, algorithm), NODE_CIPHERS[algorithm]]

    it("are sealed by OpenSSL's functions in this Node", () => {
      expect(openSsl).not.to.equal(node)
    })

    const pairs = { 'node:crypto to OpenSSL': [node, openSsl], 'OpenSSL to node:crypto': [openSsl, node] }
    for (const [name, [from, to]] of Object.entries(pairs) as [string, [Ciphers, Ciphers]][])
      it(`keep their contents, from ${name}, also when the key changes`, () => {
        for (const recordsPerKey of [undefined, 2]) {
          const by = opener(to, recordsPerKey)
          for (const [place, record] of sealed(from, 0, 1, recordsPerKey).entries())
            expect(open(by, record)?.equals(contents[place] as Buffer)).to.equal(true)
        }
      })

    it('can be opened by what SECURITY.md says about keys, nonces and lengths', () => {
      const hmac = (key: Uint8Array, text: string): Buffer => createHmac('sha256', key).update(text).digest()
      const first = hmac(secret, 'zmpi line 0 to 1')
      const keys = [first, first, hmac(first, 'next'), hmac(first, 'next'), hmac(hmac(first, 'next'), 'next')]
      for (const [place, { bytes }] of sealed(openSsl, 0, 1, 2).entries()) {
        const length = bytes.readUInt32LE(0)
        const nonce = Buffer.from([0, 0, 0, 0, 0, 0, 0, 0, place % 2, 0, 0, 0])
        const decipher = createDecipheriv(algorithm as 'aes-128-gcm', (keys[place] as Buffer).subarray(0, 16), nonce, {
          authTagLength: 16,
        })
        decipher.setAuthTag(bytes.subarray(8 + length, 8 + length + 16))
        const content = Buffer.concat([decipher.update(bytes.subarray(8, 8 + length)), decipher.final()])
        expect(content.equals(contents[place] as Buffer)).to.equal(true)
      }
    })

    for (const [name, ciphers] of Object.entries({ OpenSSL: openSsl, 'node:crypto': node })) {
      it(`are refused by ${name} if they were changed, repeated, swapped, left out, cut or reflected`, () => {
        const [empty, one, line] = sealed(ciphers) as [Pinned, Pinned, Pinned]
        const after = (...before: Pinned[]): Opener => {
          const by = opener(ciphers)
          for (const record of before) expect(open(by, record)).not.to.equal(undefined)
          return by
        }
        for (const place of [8, 30, 71, 72, 87]) {
          const changed = pinned(line.bytes)
          changed.bytes[place] = (changed.bytes[place] ?? 0) ^ 128
          expect(open(after(empty, one), changed), `byte ${place}`).to.equal(undefined)
        }
        expect(open(after(empty), empty)).to.equal(undefined)
        expect(open(after(empty), line)).to.equal(undefined)
        const cut = pinned(line.bytes)
        cut.bytes.writeUInt32LE(48, 0)
        expect(open(after(empty, one), cut)).to.equal(undefined)
        const [reflected] = sealed(ciphers, 1, 0) as [Pinned]
        expect(open(after(), reflected)).to.equal(undefined)
      })
    }
  })

describe('records of a line', () => {
  const [openSsl, node] = [openSslCiphers(native), NODE_CIPHERS['aes-128-ocb']]

  it('take OCB where OpenSSL allows it, and do not open with the other algorithm', () => {
    const [greeting] = sealed(openSsl) as [Pinned]
    expect(open(opener(node), greeting)).to.have.length(0)
    expect(open(opener(openSslCiphers(native, 'aes-128-gcm')), greeting)).to.equal(undefined)
  })

  it('never use a nonce twice with one key', () => {
    const used = new Set<string>()
    let key = ''
    const cipher: Cipher = {
      setKey: (next) => (key = Buffer.from(next).toString('hex')),
      begin(number) {
        const pair = `${key} ${number}`
        expect(used.has(pair)).to.equal(false)
        expect(number).to.be.lessThan(4)
        used.add(pair)
      },
      update: () => {},
      finish: () => true,
      close: () => {},
    }
    const memory = native.pin(100)
    for (const [from, to] of [
      [0, 1],
      [1, 0],
    ] as const) {
      const sealer = new Sealer(cipher, secret, from, to, 4)
      for (let i = 0; i < 50; i++) sealer.seal(memory, 0, undefined, memory)
    }
    expect(used.size).to.equal(100)
  })

  it('fall back to node:crypto if OpenSSL is missing or makes other records', () => {
    const missing: Native['lookUp'] = () => {
      throw new Error('no such function')
    }
    expect(openSslCiphers({ ...native, lookUp: missing })).to.equal(node)
    // Says that each tag is right.
    const careless: Native['lookUp'] = (prototype) => {
      const call = native.lookUp(prototype)
      return prototype.includes('DecryptFinal') ? () => 1 : call
    }
    expect(openSslCiphers({ ...native, lookUp: careless })).to.equal(node)
    const other: Native['lookUp'] = (prototype) => native.lookUp(prototype.replace('aes_128_ocb', 'aes_128_gcm'))
    expect(openSslCiphers({ ...native, lookUp: other })).to.equal(node)
  })

  it('stay readable without encryption, and then must have an empty tag', () => {
    const [, , line] = sealed(PLAIN_CIPHERS) as [Pinned, Pinned, Pinned]
    expect(line.bytes.subarray(8, 72).equals(contents[2] as Buffer)).to.equal(true)
    expect(open(opener(PLAIN_CIPHERS), line)?.equals(contents[2] as Buffer)).to.equal(true)
    const [, , encrypted] = sealed(openSsl) as [Pinned, Pinned, Pinned]
    expect(open(opener(PLAIN_CIPHERS), encrypted)).to.equal(undefined)
  })
})
