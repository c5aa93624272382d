/** Fails if a new version of Node has changed something that it does not document. */
import { expect } from 'chai'
import { spawn } from 'node:child_process'
import { writeSync } from 'node:fs'
import type { Socket } from 'node:net'
import { text as textOf } from 'node:stream/consumers'
import { classesSeenBy, descriptorOf, isTimed, modulesWith, valueOf } from '../../src/node-internals.ts'

/** Runs a program that changes its process. It has the module as `internals`. */
function outputOf(program: string): Promise<string> {
  const module = new URL('../../src/node-internals.js', import.meta.url).href
  const source = `const internals = await import(${JSON.stringify(module)})\n${program}`
  const child = spawn(process.execPath, ['--input-type=module', '-e', source], { stdio: ['ignore', 'pipe', 'ignore'] })
  return textOf(child.stdout)
}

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
    const program = `
      internals.waitForWrites(process.stdout)
      process.stdout.write('x'.repeat(1_000_000))
      process.kill(process.pid, 'SIGKILL')`
    expect((await outputOf(program)).length).to.equal(1_000_000)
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
    expect(classesSeenBy([() => new Overdrawn()], String(Overdrawn))).to.include(Overdrawn)
    expect(modulesWith(String(Overdrawn))).to.include(import.meta.url)
    expect(Reflect.ownKeys(globalThis)).to.deep.equal(keys)
  })

  it('knows whether a debugger may be there', async () => {
    const program = `
      const inspector = await import('node:inspector')
      const before = internals.isInspected()
      inspector.open(0, '127.0.0.1')
      console.log(before, internals.isInspected())`
    expect(await outputOf(program)).to.equal('false true\n')
  })
})
