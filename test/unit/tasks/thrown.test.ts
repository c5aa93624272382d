/// <reference lib="esnext.temporal" />
import { AssertionError } from 'node:assert'
import { mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { Session } from 'node:inspector'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mock } from 'node:test'
import { pathToFileURL } from 'node:url'
import { inspect } from 'node:util'
import { runInNewContext } from 'node:vm'
import { expect } from 'chai'
import { describeThrown, reviveThrown, reviveUncaught } from '../../../src/tasks/thrown.ts'
import { codec, packItem } from '../../../src/tasks/values.ts'

/** An error as it arrives at another rank. */
function arrived<T>(error: T, near: readonly unknown[] = []): Promise<T> {
  return reviveThrown(codec.copy(describeThrown(error, 1, 'a test')), near) as Promise<T>
}

describe('the error that has ended a rank', () => {
  it('is the cause, unless it cannot be read', async () => {
    const item = packItem(describeThrown(new Error('mine'), 1, 'a test'))
    expect((await reviveUncaught(item)).cause).to.include({ message: 'mine' })
    expect(await reviveUncaught({ ...item, pieces: [Uint8Array.of(0)] })).to.deep.equal({})
  })
})

describe('what a task throws', () => {
  it('loses only functions, however deep they are', async () => {
    const response = { status: 503, data: [1, { retry: true }], config: { url: '/', adapter: () => 1 }, self: {} }
    response.self = response
    const cause = Object.assign(new Error('socket'), { onEnd: () => 1, port: 80 })
    const copy = await arrived(Object.assign(new TypeError('no answer', { cause }), { response, code: 'E_HTTP' }))
    expect(copy).to.include({ message: 'no answer', name: 'TypeError', code: 'E_HTTP' }).and.to.be.instanceOf(TypeError)
    const { response: there, cause: inner } = copy as unknown as { response: typeof response; cause: typeof cause }
    expect(there).to.deep.include({ status: 503, data: [1, { retry: true }], config: { url: '/' } })
    expect(there.self).to.equal(there)
    expect(inner).to.include({ message: 'socket', port: 80 }).and.not.to.have.property('onEnd')
  })

  it('has the text that an instance gives of itself, if all its data is private', async () => {
    class Price {
      readonly #cents = 150
      toString(): string {
        return `${this.#cents} ct`
      }
    }
    class Token {
      readonly #secret = 7
      has(secret: number): boolean {
        return secret === this.#secret
      }
    }
    const day = Temporal.PlainDate.from('2027-01-08')
    const { expired, price, token } = await arrived(
      Object.assign(new Error('late'), { expired: day, price: new Price(), token: new Token() }),
    )
    expect([expired, price, token]).to.deep.equal(['2027-01-08', '150 ct', 'Token {}'])
  })

  it('has the data of an instance of a class, and text in place of any other instance', async () => {
    class Position {
      line = 3
      readonly next = (): number => this.line + 1
    }
    class Request {
      url = new Id()
    }
    class Id {
      bytes = [7];
      [inspect.custom] = (): string => 'Id 7'
    }
    class Table extends Map<string, number> {
      title = 'prices'
    }
    const { table, ...others } = await arrived({
      ...{ position: new Position(), request: new Request(), id: new Id() },
      table: new Table([['a', 1]]),
    })
    expect(others).to.deep.equal({
      position: { line: 3 },
      request: 'Request { url: Id 7 }',
      id: 'Id 7',
    })
    expect(table).to.include("'a' => 1")
    expect(await arrived(() => 1)).to.equal('[Function (anonymous)]')
  })

  it('has text in place of a date, a pattern or bytes of a derived class, whose properties are not their data', async () => {
    class ZonedDate extends Date {
      zone = 'Europe/Rome'
    }
    class Rule extends RegExp {
      level = 2
    }
    class Bytes extends Uint8Array {}
    const { due, rule, body } = await arrived({ due: new ZonedDate(0), rule: new Rule('^a+'), body: new Bytes(1000) })
    expect(due).to.include('1970-01-01').and.to.include('Europe/Rome')
    expect(rule).to.include('^a+')
    expect(body).to.include('Bytes(1000)')
  })

  it('arrives although a part of it cannot be read, or its stack is no text', async () => {
    class Closed {
      [inspect.custom](): never {
        throw new Error('the connection is closed')
      }
    }
    const { proxy, revoke } = Proxy.revocable({}, {})
    revoke()
    const copy = await arrived(Object.assign(new RangeError('no row'), { client: new Closed(), draft: proxy }))
    expect(copy).to.be.instanceOf(RangeError).and.to.include({ message: 'no row', client: 'Closed {}' })
    expect(await arrived(proxy)).to.equal('<Revoked Proxy>')
    const frames = Object.create(null) as object
    expect((await arrived(Object.assign(new Error('parsed'), { stack: frames }))).message).to.equal('parsed')
  })

  it('keeps a global class, such as that of an aborted fetch', async () => {
    const copy = await arrived(new DOMException('too late', 'TimeoutError'))
    expect(copy).to.be.instanceOf(DOMException).and.to.include({ name: 'TimeoutError', message: 'too late', code: 23 })
    expect(inspect(copy)).to.include('too late')
    expect(await arrived(runInNewContext('new RangeError()') as Error)).to.be.instanceOf(RangeError)
  })

  it('keeps the classes of the errors within it', async () => {
    class Refused extends Error {
      readonly retry = (): void => {}
    }
    const error = new Error('all failed', { cause: new AggregateError([new Refused('a'), new SyntaxError('b')]) })
    const { cause } = await arrived(error, [() => Refused])
    expect(cause).to.be.instanceOf(AggregateError)
    const [first, second] = (cause as AggregateError).errors as unknown[]
    expect(first).to.be.instanceOf(Refused).and.to.include({ message: 'a' })
    expect(second).to.be.instanceOf(SyntaxError)
  })

  it('keeps what its getters return, and properties that are not enumerable', async () => {
    class Status extends Error {
      readonly #status = 404
      get status(): number {
        return this.#status
      }
      get rank(): number {
        throw new Error(`no rank has ${this.#status}`)
      }
    }
    const copy = await arrived(
      Object.defineProperties(new Status(), { secret: { value: 7 }, request: { value: new URL('a:b') } }),
      [() => Status],
    )
    expect(copy)
      .to.be.instanceOf(Status)
      .and.to.include({ status: 404, secret: 7, rank: 1 })
      .and.not.to.have.property('request')
    expect(Object.keys(copy)).to.deep.equal([])
  })

  it('keeps what each error has for itself, also if its class is one of the language', async () => {
    class Status extends Error {
      get status(): number {
        return Number(this.message)
      }
    }
    for (const status of [404, 503]) {
      expect(await arrived(new Status(String(status)))).to.have.own.property('status', status)
      const copy = await arrived(Object.defineProperty(new TypeError('plain'), 'status', { value: status }))
      expect(copy).to.be.instanceOf(TypeError).and.to.include({ message: 'plain', status })
    }
  })

  it('tells classes apart that one function has made, and keeps the parent of a class that the caller lacks', async () => {
    class Http extends Error {}
    const make = (name: string) => ({ [name]: class extends Http {} })[name] as typeof Http
    const [Gone, Locked, Unseen] = ['Gone', 'Locked', 'Unseen'].map(make) as [typeof Http, typeof Http, typeof Http]
    const near = [() => [Http, Gone, Locked]]
    expect(await arrived(new Gone(), near)).to.be.instanceOf(Gone)
    expect(await arrived(new Locked(), near)).to.be.instanceOf(Locked)
    const copy = await arrived(new Unseen(), near)
    expect(copy).to.be.instanceOf(Http)
    expect(copy.constructor.name).to.equal('Unseen')
  })

  it('keeps the values that it inherits, also if the caller lacks its class', async () => {
    class NotFound extends Error {}
    Object.assign(NotFound.prototype, { status: 404, expose: true })
    expect(await arrived(new NotFound())).to.include({ status: 404, expose: true })
    class Refused extends Error {}
    Object.assign(Refused.prototype, { status: 403 })
    const logged: string[] = []
    for (const key in await arrived(new Refused('no'), [() => Refused])) logged.push(key)
    expect(logged).to.deep.equal(['status'])
  })

  it('keeps the data of a property that is not enumerable and has a function', async () => {
    const value = { traits: new Set(['Invalid']), check: () => {} }
    const copy = await arrived(Object.defineProperty(new Error(), 'inner', { value }))
    expect(copy).to.have.deep.property('inner', { traits: value.traits })
  })

  it('keeps the classes of errors that it has by name', async () => {
    class Missing extends Error {}
    const { errors } = await arrived(Object.assign(new Error(), { errors: { age: new Missing() } }), [() => Missing])
    expect(errors.age).to.be.instanceOf(Missing)
  })

  it('keeps the classes of assert and of WebAssembly', async () => {
    const { RuntimeError } = Reflect.get(globalThis, 'WebAssembly') as { RuntimeError: new () => Error }
    expect(await arrived(new AssertionError({ message: 'no' }))).to.be.instanceOf(AssertionError)
    expect(await arrived(new RuntimeError())).to.be.instanceOf(RuntimeError)
  })

  it('never gets the wrong one of two classes that have the same name and source', async () => {
    const make = (): typeof Error => class Twin extends Error {} as typeof Error
    const [First, Second] = [make(), make()]
    const near = [() => [First, Second]]
    expect(await arrived(new First(), near)).not.to.be.instanceOf(Second)
    expect(await arrived(new Second(), near)).not.to.be.instanceOf(First)
  })

  describe('keeps a class of a module', () => {
    let directory: string
    before(() => void (directory = mkdtempSync(join(tmpdir(), 'zmpi-classes-'))))
    after(() => rmSync(directory, { recursive: true }))
    const write = (name: string, text: string): string => {
      writeFileSync(join(directory, name), text)
      return join(directory, name)
    }
    const require = createRequire(import.meta.url)
    type Classes = Record<'Gone' | 'Locked', new () => Error>

    it('that a function of CommonJS has made, without the debugger, which stops a large program for long', async () => {
      const text = `
        function make() {
          function Made() {}
          require('node:util').inherits(Made, Error)
          return Made
        }
        module.exports = { Gone: make(), Locked: make(), get lazy() { globalThis.hasLoadedLazily = true } }`
      const { Gone, Locked } = require(write('made.cjs', text)) as Classes
      const made = (Type: new () => Error): Error =>
        Object.setPrototypeOf(new Error(), Type.prototype as Error) as Error
      const connect = mock.method(Session.prototype, 'connect')
      try {
        expect(await arrived(made(Locked))).to.be.instanceOf(Locked)
        expect(await arrived(made(Gone))).to.be.instanceOf(Gone)
        expect(connect.mock.callCount()).to.equal(0)
      } finally {
        connect.mock.restore()
      }
      expect(globalThis).not.to.have.property('hasLoadedLazily')
    })

    it('that has another path on the host of the rank', async () => {
      const text =
        'class Gone extends Error {}; Object.defineProperty(exports, "Gone", { enumerable: true, get: () => Gone })'
      const [far, near] = ['far.cjs', 'near.cjs'].map((name) => write(name, text)) as [string, string]
      const there = require(far) as Classes
      const thrown = codec.copy(describeThrown(new there.Gone(), 1, 'a test'))
      Reflect.deleteProperty(require.cache, realpathSync(far))
      const { Gone } = require(near) as Classes
      expect(await reviveThrown(thrown)).to.be.instanceOf(Gone)
    })

    it('that a bundler has written as an expression', async () => {
      const file = write('bundled.mjs', 'var Locked = class extends Error { issues = [] }; export { Locked }')
      const { Locked } = (await import(pathToFileURL(file).href)) as Classes
      expect(await arrived(new Locked())).to.be.instanceOf(Locked)
    })
  })
})
