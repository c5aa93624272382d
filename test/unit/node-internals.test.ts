/** Fails if a new version of Node has changed something that it does not document. */
import { expect } from 'chai'
import { spawn } from 'node:child_process'
import { writeSync } from 'node:fs'
import type { Socket } from 'node:net'
import { descriptorOf, findClasses, isInspected, isTimed, valueOf } from '../../src/node-internals.ts'

describe('node-internals', () => {
  it('reads the value of a resolved promise at once', () => {
    expect(valueOf(Promise.resolve('here'))).to.equal('here')
    expect(valueOf(new Promise(() => {}))).to.equal(undefined)
    expect(valueOf(Promise.reject(new Error('unread')))).to.equal(undefined)
  })

  it('finds the descriptor of a socket while it is open', async () => {
    const child = spawn('cat', { stdio: ['pipe', 'pipe', 'inherit'] })
    const socket = child.stdin as unknown as Socket
    writeSync(descriptorOf(socket), 'written')
    const text = new Promise((resolve) => child.stdout.once('data', (bytes: Buffer) => resolve(bytes.toString())))
    expect(await text).to.equal('written')
    socket.destroy()
    expect(descriptorOf(socket)).to.equal(-1)
    await new Promise((resolve) => child.once('close', resolve))
  })

  it('makes writes to a pipe wait until all is out', async () => {
    const module = new URL('../../src/node-internals.js', import.meta.url).href
    const program = `
      const { waitForWrites } = await import(${JSON.stringify(module)})
      waitForWrites(process.stdout)
      process.stdout.write('x'.repeat(1_000_000))
      process.kill(process.pid, 'SIGKILL')`
    const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    let length = 0
    for await (const bytes of child.stdout) length += (bytes as Buffer).length
    expect(length).to.equal(1_000_000)
  })

  it('tells signals that time aborts from others', () => {
    const { signal } = new AbortController()
    const timed = AbortSignal.timeout(1e6)
    expect([isTimed(signal), isTimed(timed)]).to.deep.equal([false, true])
    expect([isTimed(AbortSignal.any([signal])), isTimed(AbortSignal.any([signal, timed]))]).to.include(true)
  })

  it('finds a class that a function sees, or else the module of that class, and leaves nothing behind', () => {
    class Overdrawn extends Error {}
    const keys = Reflect.ownKeys(globalThis)
    expect(findClasses('Overdrawn', [() => new Overdrawn()]).classes).to.include(Overdrawn)
    expect(findClasses('Overdrawn', []).urls).to.include(import.meta.url)
    expect(Reflect.ownKeys(globalThis)).to.deep.equal(keys)
  })

  it('knows that no debugger is there', () => {
    expect(isInspected()).to.equal(process.getBuiltinModule('node:inspector').url() !== undefined)
  })
})
