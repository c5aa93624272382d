import { PassThrough } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { inspect } from 'node:util'
import { expect } from 'chai'
import { isMpiError, MpiError, tryWrite } from '../../src/errors.ts'

describe('MpiError', () => {
  it('tells its code and facts', () => {
    const cause = new Error('inner')
    const facts = { rank: 1, peer: 3, tag: 9, operation: 'receive', communicator: 'world', cause }
    const error = new MpiError('ERR_TIMEOUT', 'timed out', facts)
    expect(error).to.be.instanceOf(Error)
    expect(error).to.include({ ...facts, code: 'ERR_TIMEOUT' })
    expect(error.message).to.equal('timed out')
  })

  it('has its own name in texts and stacks, and no cause unless one is given', () => {
    const error = new MpiError('ERR_FREED', 'gone')
    expect(String(error)).to.equal('MpiError: gone')
    expect(error.stack).to.match(/^MpiError: gone\n +at .*errors\.test/)
    expect(Object.hasOwn(error, 'cause')).to.equal(false)
    expect(Object.keys(error)).to.not.include('name')
  })

  it('is printed with the facts that it has', () => {
    expect(inspect(new MpiError('ERR_FREED', 'gone', { peer: 0 }))).to.match(/\{\s+code: 'ERR_FREED',\s+peer: 0\s+\}$/)
  })

  it('is known across copies of the library', async () => {
    // A query makes it another module with another class.
    const copy = (await import(new URL('../../src/errors.js?copy', import.meta.url).href)) as {
      MpiError: typeof MpiError
    }
    const foreign = new copy.MpiError('ERR_ABORTED', 'elsewhere')
    expect(foreign instanceof MpiError).to.equal(true)
    expect(isMpiError(foreign)).to.equal(true)
    for (const other of [new Error('x'), { code: 'ERR_ABORTED' }, undefined, null, 'ERR_ABORTED']) {
      expect((other as unknown) instanceof MpiError).to.equal(false)
      expect(isMpiError(other)).to.equal(false)
    }
  })

  it('can be extended by a class that only knows its own errors', () => {
    class OwnError extends MpiError {}
    const own = new OwnError('ERR_ABORTED', 'own')
    expect([own instanceof OwnError, own instanceof MpiError]).to.deep.equal([true, true])
    expect(new MpiError('ERR_ABORTED', 'other') instanceof OwnError).to.equal(false)
  })
})

describe('tryWrite', () => {
  it('waits for a full stream also if a replaced write drops the callback, and calls back once', async () => {
    const stream = new PassThrough({ highWaterMark: 10 })
    const write = stream.write.bind(stream)
    stream.write = (text: string): boolean => write(text)
    let calls = 0
    const written = new Promise<void>((resolve) => tryWrite(stream, 'x'.repeat(100), () => resolve(void calls++)))
    await nextTurn()
    expect(calls).to.equal(0)
    stream.resume()
    await written

    stream.write = write
    tryWrite(stream, 'x', () => void calls++)
    await nextTurn()
    expect(calls).to.equal(2)
  })
})
