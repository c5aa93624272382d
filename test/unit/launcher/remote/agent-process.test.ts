import { expect } from 'chai'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { PROTOCOL } from '../../../../src/protocol/agents.ts'
import { AGENT_SCRIPT } from '../../../../src/launcher/spawn.ts'
import { version } from '../../../../src/package.ts'

describe('an agent', () => {
  for (const [what, line, text] of [
    [
      'another version of zmpirun',
      JSON.stringify({ protocol: PROTOCOL, version: '9.9.9' }),
      `zmpi on h1: this host has zmpi ${version}, zmpirun is of version 9.9.9: install the same version there\n`,
    ],
    [
      'another build of zmpirun',
      JSON.stringify({ protocol: PROTOCOL + 1, version }),
      `zmpi on h1: has another build of zmpi ${version}: install the same commit there\n`,
    ],
    ['nobody', undefined, 'zmpi on h1: started without a word about where zmpirun is\n'],
  ] as const)
    it(`ends with a clear word when it is started by ${what}`, async () => {
      const child = spawn(process.execPath, [AGENT_SCRIPT, 'h1'], { stdio: ['pipe', 'ignore', 'pipe'] })
      let words = ''
      child.stderr.on('data', (bytes: Buffer) => (words += bytes.toString()))
      if (line === undefined) child.stdin.end()
      else child.stdin.write(`${line}\n`)
      const [code] = (await once(child, 'close')) as [number]
      expect([code, words]).to.deep.equal([1, text])
    })

  it('names its Node if that is too old to load zmpi', async () => {
    const old = `data:text/javascript,Object.defineProperty(process.versions, 'node', { value: '24.12.0' })`
    const child = spawn(process.execPath, ['--import', old, AGENT_SCRIPT, 'h1'], {
      stdio: ['ignore', 'ignore', 'pipe'],
    })
    let words = ''
    child.stderr.on('data', (bytes: Buffer) => (words += bytes.toString()))
    const [code] = (await once(child, 'close')) as [number]
    expect([code, words]).to.deep.equal([1, 'zmpi on h1: has Node v24.12.0, zmpi needs 26 or later\n'])
  })
})
