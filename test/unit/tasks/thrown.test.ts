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

  it('has text in place of instances of classes', async () => {
    class Request {
      path = '/'
    }
    expect(await arrived({ request: new Request(), method: 'GET' })).to.deep.equal({
      request: "Request { path: '/' }",
      method: 'GET',
    })
    expect(await arrived(() => 1)).to.equal('[Function (anonymous)]')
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
})
