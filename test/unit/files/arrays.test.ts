import { execFileSync, spawnSync } from 'node:child_process'
import {
  appendFileSync,
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { open } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect } from 'chai'
import { readArray, writeArray } from '../../../src/files/index.ts'
import { part, type Communicator, type Part, type TypedArray } from '../../../src/index.ts'
import { makeJob, type TestJob } from '../../support/job.ts'
import { overMemory } from '../../support/networks.ts'
import { Random } from '../../support/random.ts'

const SIZES = [1, 2, 3, 8]
const TYPES = [Int8Array, Uint8ClampedArray, Uint16Array, Int32Array, Float32Array, Float64Array, BigInt64Array]

/** Numbers of elements in a box, and what each is worth. */
const countOf = (shape: readonly number[]): number => shape.reduce((product, length) => product * length, 1)

function transferred(): Int8Array {
  const array = new Int8Array(3)
  array.buffer.transfer()
  return array
}

describe('arrays in files', () => {
  const directory = mkdtempSync(join(tmpdir(), 'arrays-'))
  const path = join(directory, 'field.npy')
  const jobs = new Map<number, TestJob>()
  const ranksOf = (size: number): readonly Communicator[] => jobs.get(size)?.ranks ?? []
  before(async () => {
    for (const size of SIZES) jobs.set(size, await makeJob(size, overMemory({ delay: 0 })))
  })
  after(async () => {
    await Promise.all([...jobs.values()].map((job) => job.close()))
    rmSync(directory, { recursive: true })
  })
  beforeEach(() => rmSync(path, { force: true }))

  /** All ranks write a block each. Returns their errors. */
  async function write(blocks: readonly (readonly [TypedArray | Part, (readonly number[])?])[]): Promise<Error[]> {
    const calls = ranksOf(blocks.length).map((rank, index) => {
      const [block, start] = blocks[index] ?? [new Float64Array(0)]
      return writeArray(path, block, start === undefined ? {} : { start }, rank)
    })
    const results = await Promise.allSettled(calls)
    return results.flatMap((result) => (result.status === 'rejected' ? [result.reason as Error] : []))
  }

  it('hold the blocks of all ranks, of any type and shape', async () => {
    const random = new Random(1)
    for (let round = 0; round < 60; round++) {
      const Type = random.pick(TYPES)
      const size = random.pick(SIZES)
      const whole = Array.from({ length: 1 + random.below(3) }, () => 1 + random.below(9))
      const cut = random.below(whole.length)
      const widths = Array.from({ length: size }, () => random.below(4) * (round === 0 ? 300_000 : 1))
      widths[0] = 1
      whole[cut] = widths.reduce((sum, width) => sum + width, 0)
      const valueAt = (place: number): number => place % 100
      const blocks = widths.map((width, rank): readonly [Part | TypedArray, (readonly number[])?] => {
        const shape = whole.with(cut, width)
        if (width === 0) return [new Type(0)]
        const start = whole.map((_, d) => (d === cut ? widths.slice(0, rank).reduce((sum, one) => sum + one, 0) : 0))
        // In memory, each row has an element more, and the rows are in opposite order.
        const [rows, columns] = [countOf(shape.slice(0, -1)), shape.at(-1) ?? 1]
        const memory = new Type(rows * (columns + 1))
        const strides = shape.map((_, d) =>
          d === shape.length - 1 ? 1 : -(columns + 1) * countOf(shape.slice(d + 1, -1)),
        )
        const offset = (rows - 1) * (columns + 1)
        for (let i = 0; i < rows * columns; i++) {
          const place = indexOf(i, shape).reduce((sum, index, d) => sum * (whole[d] ?? 1) + index + (start[d] ?? 0), 0)
          const at = indexOf(i, shape).reduce((sum, index, d) => sum + index * (strides[d] ?? 0), offset)
          memory.set(
            [valueAt(place)].map((value) => (memory instanceof BigInt64Array ? BigInt(value) : value)) as never,
            at,
          )
        }
        return [part(memory, { offset, shape, strides }), start]
      })
      expect(await write(blocks)).to.deep.equal([])
      expect(existsSync(`${path}.part`)).to.equal(false)
      for (const readers of [1, 3]) {
        const shares = await Promise.all(ranksOf(readers).map((rank) => readArray(path, {}, rank)))
        const all = shares.flatMap(({ array }) => Array.from<number | bigint>(array as never).map(Number))
        expect(shares[0]?.whole).to.deep.equal(whole)
        expect(all.every((value, place) => value === valueAt(place)) && all.length === countOf(whole)).to.equal(true)
      }
      const start = whole.map((length) => random.below(length))
      const shape = whole.map((length, d) => random.below(length - (start[d] ?? 0) + 1))
      const box = await readArray(path, { start, shape }, ranksOf(1)[0])
      const due = Array.from({ length: countOf(shape) }, (_, i) =>
        valueAt(indexOf(i, shape).reduce((sum, index, d) => sum * (whole[d] ?? 1) + index + (start[d] ?? 0), 0)),
      )
      expect(Array.from<number | bigint>(box.array as never).map(Number)).to.deep.equal(due)
    }
  })

  it('are zero where no block is, and take no room there', async () => {
    const far = 5 * 2 ** 27
    expect(
      await write([
        [Float64Array.of(1, 2), [far]],
        [Float64Array.of(3), [0]],
      ]),
    ).to.deep.equal([])
    expect(statSync(path).size).to.equal(128 + (far + 2) * 8)
    expect(statSync(path).blocks * 512).to.be.below(20e6)
    const { array } = await readArray(path, { start: [far - 1] }, ranksOf(1)[0])
    expect(array).to.deep.equal(Float64Array.of(0, 1, 2))
  }).timeout(20_000)

  for (const [name, blocks, type, text] of [
    [
      'other lengths',
      [[part(new Int8Array(6), { shape: [2, 3] })], [part(new Int8Array(4), { shape: [1, 4] })]],
      RangeError,
      /rank 0 .*\[2, 3\], .*rank 1 \[1, 4\]/,
    ],
    ['other types', [[new Int8Array(1)], [new Int16Array(1)]], TypeError, /rank 0 .*Int8Array, rank 1 .*Int16Array/],
    [
      'common elements',
      [
        [new Int8Array(3), [0]],
        [new Int8Array(3), [2]],
      ],
      RangeError,
      /ranks 0 and 1 overlap/,
    ],
    [
      'a start on one rank only',
      [[new Int8Array(3), [0]], [new Int8Array(3)]],
      RangeError,
      /ranks 0 and 1 gives start/,
    ],
    [
      'a start of another length',
      [
        [new Int8Array(3), [0]],
        [new Int8Array(3), [0, 0]],
      ],
      RangeError,
      /start has 2 numbers; legal: 1/,
    ],
    ['transferred memory', [[new Int8Array(3)], [transferred()]], TypeError, /block lies in an Int8Array whose memory/],
    ['a number as block', [[new Int8Array(3)], [3 as never]], TypeError, /block is 3; legal: a typed array/],
  ] as const)
    it(`reject on all ranks for blocks with ${name}`, async () => {
      writeFileSync(path, 'old')
      const errors = await write(blocks)
      expect(errors).to.have.length(2)
      for (const error of errors) expect(error).to.be.instanceOf(type).with.property('message').that.matches(text)
      expect(readFileSync(path, 'utf8')).to.equal('old')
    })

  /** Calls `during` when the first write of elements has begun. */
  async function atFirstWrite<T>(during: () => void, work: () => Promise<T>): Promise<T> {
    const file = await open(path)
    await file.close()
    const ofFiles = Object.getPrototypeOf(file) as { writev: (...values: unknown[]) => unknown }
    const original = ofFiles.writev
    ofFiles.writev = function (...values) {
      ofFiles.writev = original
      const writing = original.apply(this, values)
      during()
      return writing
    }
    return work().finally(() => (ofFiles.writev = original))
  }

  for (const [how, lose, text] of [
    ['transferred', (buffer: ArrayBuffer) => buffer.transfer(), /block lies in a Float64Array whose memory/],
    [
      'shortened',
      (buffer: ArrayBuffer) => buffer.resize(80),
      /element \d+, but its array was shortened to 10 elements/,
    ],
  ] as const)
    for (const [when, size, rows] of [
      ['the only write', 1, 1],
      ['the first of several writes', 1, 1200],
      ['messages between the ranks', 3, 1200],
    ] as const)
      it(`keep the old file if their blocks are ${how} during ${when}`, async () => {
        writeFileSync(path, 'old')
        const bytes = 8000 * rows
        const buffers = ranksOf(size).map(() => new ArrayBuffer(bytes, { maxByteLength: bytes }))
        const blocks = buffers.map(
          (buffer, rank) => [part(new Float64Array(buffer), { shape: [rows, 1000] }), [0, 1000 * rank]] as const,
        )
        const errors = await atFirstWrite(
          () => buffers.forEach(lose),
          () => write(blocks),
        )
        expect(errors).to.have.length(size)
        for (const error of errors) expect(error.message).to.match(text)
        expect([readFileSync(path, 'utf8'), existsSync(`${path}.part`)]).to.deep.equal(['old', false])
      })

  it('are those that their URL has named at the call', async () => {
    const url = pathToFileURL(path)
    const writing = writeArray(url, Int8Array.of(1))
    url.pathname += '.other'
    await writing
    url.href = pathToFileURL(path).href
    const reading = readArray(url)
    url.pathname += '.missing'
    expect((await reading).array).to.deep.equal(Int8Array.of(1))
  })

  /** Starts a call in each of two new directories, and leaves them at once. */
  function inTwoDirectories<T>(name: string, call: (index: number) => Promise<T>): Promise<T[]> {
    const first = process.cwd()
    const calls = [0, 1].map((index) => {
      mkdirSync(join(directory, name + index), { recursive: true })
      process.chdir(join(directory, name + index))
      return call(index)
    })
    process.chdir(directory)
    return Promise.all(calls).finally(() => process.chdir(first))
  }

  it('are written to the directory of the call', async () => {
    await inTwoDirectories('written', (index) => writeArray('own.npy', Int8Array.of(index)))
    for (const index of [0, 1])
      expect((await readArray(join(directory, `written${index}/own.npy`))).array).to.deep.equal(Int8Array.of(index))
  })

  it('are read from the directory of the call', async () => {
    await inTwoDirectories('read', (index) => writeArray(resolve('own.npy'), Int8Array.of(index)))
    const blocks = await inTwoDirectories('read', () => readArray('own.npy'))
    expect(blocks.map(({ array }) => array[0])).to.deep.equal([0, 1])
  })

  it('reject on all ranks of a host if one path leads each to a file of its own', async () => {
    const writeIn = (index: number) => writeArray('own.npy', Int8Array.of(1), {}, ranksOf(2)[index]).catch(String)
    // A killed job has left a file of the right size, which rank 1 must not take for that of rank 0.
    mkdirSync(join(directory, 'apart1'))
    await writeArray(join(directory, 'apart1/own.npy.part'), new Int8Array(2))
    for (const error of await inTwoDirectories('apart', writeIn))
      expect(String(error)).to.match(/rank 0 writes .+apart0.own\.npy, and rank 1 .+apart1.own\.npy; legal: /)
  })

  it('go to a working directory that has got another name', async () => {
    const [first, old, renamed] = [process.cwd(), join(directory, 'old'), join(directory, 'renamed')]
    mkdirSync(old)
    process.chdir(old)
    // Node remembers this answer.
    renameSync(process.cwd(), renamed)
    await writeArray('own.npy', Int8Array.of(1)).finally(() => process.chdir(first))
    expect(existsSync(join(renamed, 'own.npy'))).to.equal(true)
  })

  it('replace the file to which their path is a link', async () => {
    const target = join(directory, 'target.npy')
    writeFileSync(target, 'old')
    symlinkSync('target.npy', path)
    expect(await write([[Int8Array.of(1)], [Int8Array.of(2)]])).to.deep.equal([])
    expect((await readArray(target)).array).to.deep.equal(Int8Array.of(1, 2))
  })

  it('keep the mode of the file that they replace, whatever the umask, and its owner and group', async () => {
    writeFileSync(path, '')
    chmodSync(path, 0o666)
    // Only root may give a file away, as in a container that writes to the directory of a user.
    if (process.getuid?.() === 0) chownSync(path, 1234, 5678)
    const { mode, uid, gid } = statSync(path)
    expect(await write([[Int8Array.of(1)], [Int8Array.of(2)]])).to.deep.equal([])
    expect(statSync(path)).to.include({ mode, uid, gid })
  })

  it('reject on all ranks if each has a path of its own', async () => {
    const calls = ranksOf(2).map((rank) => writeArray(`${path}.${rank.rank}`, new Int8Array(1), {}, rank))
    for (const result of await Promise.allSettled(calls))
      expect(String(result.status === 'rejected' && result.reason)).to.match(
        /rank 0 writes .+0, and rank 1 .+1; .*self/,
      )
    expect(existsSync(`${path}.0`)).to.equal(false)
  })

  it('do not lose a shape that is given as an option', async () => {
    const error = await writeArray(path, new Int8Array(6), { shape: [2, 3] } as never).catch(
      (reason: unknown) => reason,
    )
    expect(String(error)).to.include('part(array, { shape })')
  })

  it('do not replace a file to which the program wants to append', async () => {
    await writeArray(path, Int8Array.of(1))
    for (const options of [{ append: true }, { flag: 'a' }])
      expect(await writeArray(path, Int8Array.of(2), options as never).catch(String)).to.include('cannot append')
    expect((await readArray(path)).array).to.deep.equal(Int8Array.of(1))
  })

  for (const size of [1, 3])
    it(`are written in the order of the calls, with the options of that moment, on ${size}`, async () => {
      const calls = ranksOf(size).flatMap((rank) => {
        const start = [rank.rank]
        const own = [1, 2, 3].map((value) => writeArray(path, Int8Array.of(value), { start }, rank))
        start[0] = 9
        return own
      })
      await Promise.all(calls)
      const start = [0]
      const read = readArray(path, { start })
      start[0] = 1
      expect((await read).array).to.deep.equal(new Int8Array(size).fill(3))
    })

  /** What `numpy.save` writes, without NumPy. */
  const saved = (descr: string, shape: string, data: Uint8Array, order = 'False'): Buffer => {
    const text = `{'descr': ${descr}, 'fortran_order': ${order}, 'shape': ${shape}, }`.padEnd(117)
    return Buffer.concat([Buffer.from('\x93NUMPY\x01\x00\x76\x00', 'latin1'), Buffer.from(`${text}\n`), data])
  }

  it('of NumPy may have another byte order, no dimension, or truth values', async () => {
    const [rank] = ranksOf(1)
    writeFileSync(path, saved("'>i2'", '(2,)', Buffer.from([0, 1, 1, 0])))
    expect((await readArray(path, {}, rank)).array).to.deep.equal(Int16Array.of(1, 256))
    writeFileSync(path, saved("'>f4'", '(2,)', Buffer.from('3f800000c0000000', 'hex')))
    expect((await readArray(path, {}, rank)).array).to.deep.equal(Float32Array.of(1, -2))
    writeFileSync(path, saved("'|b1'", '()', Buffer.from([1])))
    for (const each of ranksOf(3))
      expect(await readArray(path, {}, each)).to.deep.equal({
        array: Uint8Array.of(1),
        shape: [],
        start: [],
        whole: [],
      })
  })

  it('may have more than 4 GiB @more', async function () {
    this.timeout(180_000)
    const length = 2 ** 29 + 2
    writeFileSync(path, saved("'>i8'", `(${length},)`, Buffer.from('0000000000000001', 'hex')))
    truncateSync(path, statSync(path).size + 8 * (length - 2))
    appendFileSync(path, Buffer.from('0000000000000002', 'hex'))
    const { array } = await readArray(path, { type: BigInt64Array }, ranksOf(1)[0])
    expect([array.length, array[0], array.at(-2), array.at(-1)]).to.deep.equal([length, 1n, 0n, 2n])
  })

  for (const [descr, order, text] of [
    ["'<c16'", 'False', /complex.*\.view\('f8'\)/],
    ["'<U4'", 'False', /U4.*numpy/],
    ["[('x', '<f8'), ('y', '<i4')]", 'False', /records.*\['x'\]/],
    ["'<f8'", 'True', /Fortran.*ascontiguousarray/],
  ] as const)
    it(`of ${descr} in order ${order} come with the line that converts them`, async () => {
      writeFileSync(path, saved(descr, '(2, 2)', Buffer.alloc(64), order))
      const error = await readArray(path, {}, ranksOf(1)[0]).catch((reason: unknown) => reason)
      expect(error).to.be.instanceOf(TypeError).with.property('message').that.matches(text)
    })

  it('that are too short, or no arrays, are refused, and so is a box outside of them', async () => {
    const read = async (options = {}): Promise<unknown> => readArray(path, options, ranksOf(1)[0]).catch(String)
    writeFileSync(path, saved("'<f8'", '(4, 2)', Buffer.alloc(63)))
    expect(await read()).to.match(/has 191 bytes.* 192/)
    writeFileSync(path, saved("'<f8'", '(4, 2)', Buffer.alloc(64)))
    expect(await read({ type: Float32Array })).to.match(/^TypeError: type is .*Float64Array/)
    expect(await read({ type: null })).to.match(/^TypeError: type is null; legal: Float64Array/)
    expect(await read({ type: 'Float64Array' })).to.match(/^TypeError: type is "Float64Array"; legal: Float64Array/)
    expect(await read({ start: [1, 1], shape: [4, 1] })).to.match(
      /^RangeError: .*\[4, 1\] from \[1, 1\] on leaves the array/,
    )
    expect(await read({ start: [1] })).to.match(/^RangeError: start has 1 numbers; legal: 2/)
    writeFileSync(path, 'a,b\n')
    expect(await read()).to.match(/^TypeError: .* is no \.npy file/)
  })

  it('are named if they cannot be read', async () => {
    const error = await readArray(directory, {}, ranksOf(1)[0]).catch((reason: unknown) => reason)
    expect(error).to.include({ code: 'EISDIR', path: directory })
    expect(String(error)).to.include(`read '${directory}'`)
  })

  it('that are pipes are refused, although nobody writes to them', async () => {
    execFileSync('mkfifo', [path])
    expect(await readArray(path, {}, ranksOf(1)[0]).catch(String)).to.include(`TypeError: ${path} is a pipe`)
  })

  for (const [name, shape, text] of [
    ['that are shortened meanwhile are named', '(4,)', /field\.npy was shortened to 128 bytes/],
    [
      'that are larger than memory come with the way to read them',
      '(20000000, 10000000)',
      /^RangeError: a block of shape \[10000000, 10000000\] of .*field\.npy has 80{14} bytes.*options start and shape$/,
    ],
  ] as const)
    it(name, async () => {
      writeFileSync(path, saved("'<f8'", shape, Buffer.alloc(0)))
      const file = await open(path)
      await file.close()
      const ofFiles = Object.getPrototypeOf(file) as { stat: unknown }
      const original = ofFiles.stat
      // The file seems to have all its elements.
      ofFiles.stat = () => Promise.resolve({ size: Number.MAX_SAFE_INTEGER })
      const error = await readArray(path, {}, ranksOf(2)[0]).catch(String)
      ofFiles.stat = original
      expect(error).to.match(text)
    })

  const python = (line: string): string =>
    execFileSync('python3', ['-c', `import numpy\n${line}`], { encoding: 'utf8', stdio: 'pipe' })
  // Where NumPy is not installed, this test is left out.
  const test = process.env['ZMPI_TEST_REQUIRE'] === undefined && !hasNumpy() ? () => {} : it
  test('open in NumPy', async () => {
    const blocks = [0, 2].map(
      (start) => [part(Float64Array.of(start, start + 1), { shape: [1, 2] }), [0, start]] as const,
    )
    expect(await write(blocks)).to.deep.equal([])
    expect(python(`print(numpy.load('${path}', mmap_mode='r').tolist())`)).to.equal('[[0.0, 1.0, 2.0, 3.0]]\n')
  })
})

function hasNumpy(): boolean {
  return spawnSync('python3', ['-c', 'import numpy']).status === 0
}

/** The indices of an element of a box, by its number. */
function indexOf(element: number, shape: readonly number[]): number[] {
  let rest = element
  return shape
    .toReversed()
    .map((length) => {
      const index = rest % length
      rest = Math.floor(rest / length)
      return index
    })
    .toReversed()
}
