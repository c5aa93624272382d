import fs, { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { appendFile, open } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { constants, tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect } from 'chai'
import { lines, rows, type TableOptions } from '../../../src/files/index.ts'
import type { Communicator } from '../../../src/index.ts'
import { makeJob, type TestJob } from '../../support/job.ts'
import { overMemory } from '../../support/networks.ts'

const SIZES = [1, 2, 5]

/** All lines, or the text of the error. */
async function joined(all: AsyncIterable<string>): Promise<string> {
  const found: string[] = []
  try {
    for await (const line of all) found.push(line)
  } catch (error) {
    return String(error)
  }
  return found.join()
}

describe('rows of a table', () => {
  const directory = mkdtempSync(join(tmpdir(), 'rows-'))
  const path = join(directory, 'table.csv')
  const jobs: TestJob[] = []
  before(async () => {
    for (const size of SIZES) jobs.push(await makeJob(size, overMemory({ delay: 0 })))
  })
  after(async () => {
    await Promise.all(jobs.map((job) => job.close()))
    rmSync(directory, { recursive: true })
  })

  /** Calls a function on all ranks of each job. Returns the elements of all ranks and the errors, which are the same in all jobs. */
  async function read<T>(
    content: string | Uint8Array,
    call: (communicator: Communicator) => AsyncIterable<T>,
  ): Promise<{ found: T[]; errors: string[] }> {
    writeFileSync(path, content)
    const results = []
    for (const { ranks } of jobs) {
      const own = ranks.map(async (rank) => {
        const found: T[] = []
        try {
          for await (const one of call(rank)) found.push(one)
          return { found, error: undefined }
        } catch (error) {
          return { found, error: (error as Error).message.replace(path, 'FILE') }
        }
      })
      const all = await Promise.all(own)
      const errors = all.flatMap(({ error }) => error ?? [])
      results.push({ found: all.flatMap(({ found }) => found), errors: [...new Set(errors)], count: errors.length })
    }
    const [first, ...others] = results
    for (const { found, errors } of others) {
      expect(errors).to.deep.equal(first?.errors)
      if (errors.length === 0) expect(found).to.deep.equal(first?.found)
    }
    return { found: first?.found ?? [], errors: first?.errors ?? [] }
  }

  const table = (content: string | Uint8Array, options?: TableOptions) =>
    read(content, (rank) => rows(path, options, rank))
  const valuesOf = async (content: string | Uint8Array, options?: TableOptions): Promise<string[][]> => {
    const { found, errors } = await table(content, options)
    expect(errors).to.deep.equal([])
    return found.map((row) => Object.values(row))
  }

  it('are whole wherever the parts of the ranks meet', async () => {
    const cells = Array.from({ length: 40 }, (_, i) => [`${i}`, 'é,"\n\r\n'.repeat(i % 5), '5" pipe'])
    const quoted = cells.map(([a, b = '', c]) => `${a},"${b.replaceAll('"', '""')}",${c}`)
    for (let length = 0; length <= cells.length; length += 3)
      expect(await valuesOf(`a,b,c\n${quoted.slice(0, length).join('\n')}`)).to.deep.equal(cells.slice(0, length))
  })

  it('come from the file that their URL has named at the call', async () => {
    const { found } = await read('a\n1', (rank) => {
      const url = pathToFileURL(path)
      const all = rows(url, {}, rank)
      url.pathname += '.missing'
      return all
    })
    expect(found).to.deep.equal([{ a: '1' }])
  })

  it('come from the directory of the call', async () => {
    const first = process.cwd()
    const { found } = await read('a\n1', (rank) => {
      process.chdir(directory)
      const all = rows('table.csv', {}, rank)
      process.chdir(first)
      return all
    })
    expect(found).to.deep.equal([{ a: '1' }])
  })

  it('may be longer than what is read at once', async () => {
    const long = 'line\n"'.repeat(60_000)
    const quoted = `"${long.replaceAll('"', '""')}"`
    expect(await valuesOf(`a,b\n1,${quoted}\n2,\n${quoted},3`)).to.deep.equal([
      ['1', long],
      ['2', ''],
      [long, '3'],
    ])
  })

  for (const [name, content, options, expected] of [
    ['commas', 'a,b;c,d\n1,2,3', {}, [{ a: '1', 'b;c': '2', d: '3' }]],
    ['semicolons', 'a;"b,c,d"\n1;2,5', {}, [{ a: '1', 'b,c,d': '2,5' }]],
    ['tabs', 'a\tb\r\n1\t 2 \r\n', {}, [{ a: '1', b: ' 2 ' }]],
    ['the first line of Excel', 'sep=;\r\na,b;c\r\n1;2', {}, [{ 'a,b': '1', c: '2' }]],
    ['that line in quotes', '"sep=;"\r\na,b;c\r\n1;2', {}, [{ 'a,b': '1', c: '2' }]],
    ['the option', 'a|b,c\n1|2', { separator: '|' }, [{ a: '1', 'b,c': '2' }]],
    ['a title above the header', 'Sales "2024\n\na,b\n1,2', { header: 3 }, [{ a: '1', b: '2' }]],
    [
      'names of the program',
      '1,2\n3,4',
      { columns: ['x', 'y'] },
      [
        { x: '1', y: '2' },
        { x: '3', y: '4' },
      ],
    ],
    [
      'names of the program in place of those of the file',
      'a,a\n1,2',
      { columns: ['x', 'y'], header: 1 },
      [{ x: '1', y: '2' }],
    ],
    ['one column', 'a\n\n1 2\n""\n', {}, [{ a: '1 2' }, { a: '' }]],
    ['an empty name', ',a\n0,1', {}, [{ '': '0', a: '1' }]],
    ['a header alone', 'a,b\n', {}, []],
    ['no bytes, but names', '', { columns: ['a'] }, []],
  ] as const)
    it(`know ${name}`, async () => {
      const { found, errors } = await table(content, options)
      expect(errors).to.deep.equal([])
      expect(found).to.deep.equal(expected)
    })

  for (const count of [2, 3000])
    it(`have a property of their own for each of ${count} columns`, async () => {
      const names = ['__proto__', 'toString', ...Array.from({ length: count - 2 }, (_, index) => `gene${index}`)]
      const { found } = await table(`${names.join()}\n${[...names.keys()].join()}`)
      expect(Object.entries(found[0] ?? {})).to.deep.equal(names.map((name, index) => [name, String(index)]))
      expect(Object.getPrototypeOf(found[0])).to.equal(Object.prototype)
    })

  // To compare each name with all others would take minutes.
  it('find a name that occurs twice among 400,000 in the time of a test', async () => {
    const names = Array.from({ length: 400_000 }, (_, index) => `gene${index}`)
    writeFileSync(path, `${names.join()},gene7\n`)
    const found = rows(path, {}, jobs[0]?.ranks[0]).next()
    expect(await found.catch(String)).to.include('the name "gene7" occurs twice')
  })

  for (const [name, content, options, expected] of [
    ['text after a quote', 'a\n\n1\n"2" 3\n4', {}, /^FILE, line 4: .*quote/],
    ['an open quote', 'a\n"1\n2\n3\n', {}, /^FILE, line 2: .*quote/],
    ['an open quote in the header', 'a,"b\n1,2\n', {}, /^FILE, line 1: .*quote/],
    ['text after a quote in the header', '"a"b,c\n1,2', {}, /^FILE, line 1: .*quote/],
    ['a separator that is not clear', 'a,b;c\n1,2', {}, /^FILE, line 1: .*separator/],
    ['a name that occurs twice', 'a,b,a\n1,2,3', {}, /"a" occurs twice.*columns/],
    ['an empty file', '\n\n', {}, /is empty.*columns/],
    ['an old Mac', 'a\r1\r2\r', {}, /^FILE, line 1: .*carriage return/],
    ['a header that is not there', 'a\n1', { header: 9 }, /^header is 9/],
    ['a compressed file', Buffer.from('28b52ffd00', 'hex'), {}, /zstd.*unzstd/],
  ] as const)
    it(`reject on all ranks, and before the first row, for ${name}`, async () => {
      const { found, errors } = await table(content, options)
      expect(found).to.deep.equal([])
      expect(errors).to.have.length(1)
      expect(errors[0]).to.match(expected)
    })

  it('that are too long or too short reject on their own rank', async () => {
    const content = `a,b\n${'1,2\n'.repeat(50)}"x\ny",2,3\n${'1,2\n'.repeat(50)}`
    writeFileSync(path, content)
    const ranks = jobs[1]?.ranks ?? []
    const results = await Promise.allSettled(
      ranks.map(async (rank) => {
        let count = 0
        for await (const _ of rows(path, {}, rank)) count++
        return count
      }),
    )
    const [wrong, ...others] = results.filter(({ status }) => status === 'rejected') as PromiseRejectedResult[]
    expect(others).to.deep.equal([])
    expect(String(wrong?.reason)).to.match(/line 52: the row has 3 values, .* 2 columns.*header.*separator/)
    expect((await table('title\na,b\n')).errors.join()).to.match(/line 2: the row has 2 values, .* 1 columns/)
  })

  it('that are too short get no values of the row before', async () => {
    const { found, errors } = await table('a,b\n1,2\n3\n')
    expect(found).to.deep.equal([{ a: '1', b: '2' }])
    expect(errors.join()).to.match(/line 3: the row has 1 values, .* 2 columns/)
  })

  for (const separator of [',', ';', '\t'])
    it(`of a single column reject ${JSON.stringify(separator)} outside quotes`, async () => {
      expect((await table(`a\n1\n2${separator}3\n`)).errors.join()).to.match(/line 3: the row has 2 values/)
    })

  it('have the letters of their encoding, or an error that names the line', async () => {
    expect(await valuesOf(Buffer.from('a\nm\xe4r \x80', 'latin1'), { encoding: 'latin1' })).to.deep.equal([['mär €']])
    // In Shift_JIS, the second byte of this character is a separator.
    const japanese = Buffer.from([...Buffer.from('a|b\n'), 0x83, 0x7c, ...Buffer.from('"x|"2|\n"')])
    expect(await valuesOf(japanese, { encoding: 'shift_jis', separator: '|' })).to.deep.equal([['ポ"x', '2|\n']])
    expect((await table(Buffer.from('a\n1\nm\xe4r', 'latin1'))).errors.join()).to.match(/line 3: .*utf-8.*encoding/)
    const { errors } = await read(Buffer.from('a\n1\nm\xe4r\n', 'latin1'), (rank) => lines(path, rank))
    expect(errors.join()).to.match(/line 3: .*utf-8.*encoding/)
    expect((await read('\ufeffa\r\nb', (rank) => lines(path, { encoding: 'utf8' }, rank))).found).to.deep.equal([
      'a',
      'b',
    ])
  })

  it('name a line that is too long for a string, and come whole behind it @more', async function () {
    this.timeout(180_000)
    writeFileSync(path, 'first\nsecond\n')
    truncateSync(path, 5 * 2 ** 30)
    await appendFile(path, '\nlast')
    const found = await Promise.all((jobs[1] as TestJob).ranks.map((rank) => joined(lines(path, rank))))
    expect(found[0]).to.match(/table\.csv, line 3: it is too long for a string; legal: lines of up to \d+ MiB/)
    expect(found[1]).to.equal('last')
  })

  describe('name their file', () => {
    /** The error of a loop, if something happens after its first line. */
    async function errorAfter(event: () => void): Promise<NodeJS.ErrnoException | undefined> {
      writeFileSync(path, 'a line\n'.repeat(100_000))
      const all = lines(path, (jobs[0] as TestJob).ranks[0])
      await all.next()
      event()
      try {
        while ((await all.next()).done !== true);
      } catch (error) {
        return error as NodeJS.ErrnoException
      }
      return undefined
    }

    it('if it is shortened meanwhile', async () => {
      expect((await errorAfter(() => truncateSync(path)))?.message).to.include(`${path} was shortened`)
    })

    it('if another host of NFS removes it meanwhile', async () => {
      const file = await open(import.meta.filename)
      await file.close()
      const ofFiles = Object.getPrototypeOf(file) as { read: unknown }
      const original = ofFiles.read
      const errno = -constants.errno.ESTALE
      const stale = Object.assign(new Error(`Unknown system error ${errno}, read`), { errno })
      try {
        const error = await errorAfter(() => (ofFiles.read = () => Promise.reject(stale)))
        expect(error?.code).to.equal('ESTALE')
        expect(error?.stack).to.include(`ESTALE: stale file handle, read '${path}'; next: let no other host remove`)
      } finally {
        ofFiles.read = original
      }
    })

    // Rank 0 looks at the file first. Then each rank opens it again.
    for (const working of [0, 1])
      it(`if the file system fails before their first line, after ${working} calls`, async () => {
        writeFileSync(path, 'a line\n')
        const original = fs.fstatSync
        const failure = Object.assign(new Error('EIO: i/o error, fstat'), { errno: -constants.errno.EIO })
        let calls = 0
        const fstatSync = (file: number): fs.Stats => {
          if (calls++ === working) throw failure
          return original(file)
        }
        try {
          Object.assign(fs, { fstatSync })
          syncBuiltinESMExports()
          expect(await joined(lines(path, (jobs[0] as TestJob).ranks[0]))).to.include(`i/o error, fstat '${path}'`)
        } finally {
          Object.assign(fs, { fstatSync: original })
          syncBuiltinESMExports()
        }
      })
  })

  it('warn once of the options of other readers, and of limits', async () => {
    writeFileSync(path, 'a\n1\n')
    const warnings: string[] = []
    const note = ({ message }: Error): void => void warnings.push(message.replace(/;.*/, ''))
    process.on('warning', note)
    const options = { skipRows: 1, cast: true, quote: undefined, timeout: 5, label: 'sales' } as never
    for (let times = 0; times < 2; times++) for await (const row of rows(path, options)) expect(row).to.eql({ a: '1' })
    process.off('warning', note)
    expect(warnings).to.eql(['zmpi ignores the option skipRows', 'rows() ignores timeout', 'rows() ignores cast'])
  })

  it('refuse wrong arguments at once', () => {
    const [rank] = jobs[0]?.ranks ?? []
    expect(() => rows(path, rank as never)).to.throw(TypeError, 'rows(path, {}, communicator)')
    expect(() => rows(path, { seperator: ';' } as never)).to.throw(TypeError, 'did you mean separator')
    expect(() => rows(path, { separator: '::' })).to.throw(TypeError, 'separator is "::"')
    expect(() => rows(path, { separator: 9 as never })).to.throw(TypeError, 'separator is 9')
    expect(() => rows(path, {}, null as never)).to.throw(TypeError, 'communicator is null')
    expect(() => rows(path, { header: 0 })).to.throw(RangeError, 'header is 0')
    expect(() => rows(path, { header: '2' as never })).to.throw(RangeError, 'header is "2"')
    expect(() => rows(path, { separator: 9n as never })).to.throw(TypeError, 'separator is 9n')
    expect(() => rows(path, { columns: [1n] as never })).to.throw(TypeError, 'columns is [ 1n ]')
    expect(() => lines(path, { encoding: 8n as never })).to.throw(RangeError, 'encoding is 8n')
    expect(() => lines(path, 'latin1' as never)).to.throw(TypeError, 'options is "latin1"')
    expect(() => lines(path, Promise.resolve() as never)).to.throw(TypeError, 'options is a Promise')
    expect(() => lines(path, { encodin: 'latin1' } as never)).to.throw(TypeError, 'did you mean encoding')
    expect(() => rows(path, { columns: ['a', 'a'] })).to.throw(RangeError, 'columns')
    for (const encoding of ['utf-16', 'iso-2022-jp', 'klingon'])
      expect(() => lines(path, { encoding })).to.throw(RangeError, /encoding is .*TextDecoder/)
  })

  it('have the columns that the options had at the call', async () => {
    const { found } = await read('1,2\n', (rank) => {
      const columns = ['a', 'b']
      const all = rows(path, { columns }, rank)
      columns.reverse()
      return all
    })
    expect(found).to.deep.equal([{ a: '1', b: '2' }])
  })

  /** Lets each of two ranks read a file of its own. Returns their lines, or their errors. */
  function readOwn(...texts: readonly [string, string]): Promise<string[]> {
    const own = (jobs[1]?.ranks ?? []).map((rank) => {
      writeFileSync(`${path}.${rank.rank}`, texts[rank.rank] ?? '')
      return joined(lines(`${path}.${rank.rank}`, rank))
    })
    return Promise.all(own)
  }

  it('may come from copies of a file, but not from a different file on each rank', async () => {
    expect(await readOwn('a\nb\n', 'a\nb\n')).to.deep.equal(['a', 'b'])
    for (const first of ['c\nd\n', 'a\n', ''])
      for (const error of await readOwn(first, 'a\nb\n'))
        expect(error).to.match(/\.1 is not the file that rank 0 reads, .+\.0; .*self/)
  })

  it('do not come from a file that has replaced the one of the call', async () => {
    writeFileSync(path, 'old\nold\n')
    const found = lines(path)
    writeFileSync(path, 'a longer line\n')
    expect(await joined(found)).to.include('is not the file that rank 0 has seen at the call')
  })

  if (process.platform === 'linux')
    it('are not taken for none in a file without a size', async () => {
      expect(await joined(lines('/proc/self/status'))).to.include('is no regular file')
    })

  it('name the call if another rank makes another one', async () => {
    const job = await makeJob(2, overMemory({ delay: 0 }))
    const [one, other] = job.ranks as readonly Communicator[] as [Communicator, Communicator]
    const [error] = await Promise.all([joined(lines(path, one)), other.barrier().catch(() => {})])
    await job.close()
    expect(error).to.match(/rank 0: lines\(\).*rank 1: barrier\(\)/)
  })

  it('do not depend on the loops of other ranks, nor on what is appended later', async () => {
    writeFileSync(path, `a\n${'1\n'.repeat(100)}`)
    const counts = await Promise.all(
      (jobs[2]?.ranks ?? []).map(async (rank) => {
        const found = rows(path, {}, rank)
        const other = lines(path, rank)
        await rank.barrier()
        if (rank.rank === 0) await appendFile(path, '2\n')
        await rank.barrier()
        let count = 0
        if (rank.rank === 1) for await (const _ of other) break
        if (rank.rank !== 2) for await (const _ of found) count++
        return rank.allgather(count)
      }),
    )
    const sum = (counts[0] ?? []).reduce((total, count) => total + count, 0)
    expect(sum).to.be.within(70, 90)
  })
})
