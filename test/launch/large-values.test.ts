/** Large values of sessions and pools, where they travel by the launcher's connections or by a socket. */
import { expect } from 'chai'
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { program } from '../support/zmpirun.ts'

const PLACES = {
  'this host': [{}, {}],
  'another host': [{ launcher: 'local', hosts: 'other' }, {}],
  'another system': [{}, { NODE_OPTIONS: `--require=${JSON.stringify(program('other-system.cjs'))}` }],
} as const

describe('a large value @more', function () {
  this.timeout(120_000)
  for (const [kind, place, mebibytes, most] of [
    ['session', 'this host', 200, 2.5],
    ['session', 'another host', 520, 2.5],
    ['session', 'another system', 400, 2.5],
    ['pool', 'another host', 400, 2],
    ['pool', 'another system', 200, 2],
  ] as const)
    it(`of ${mebibytes} MiB reaches a ${kind} on ${place} in less than ${most} times its memory, and comes back`, async () => {
      const [settings, variables] = PLACES[place]
      const words = [program('large-values.mjs'), kind, String(mebibytes), JSON.stringify(settings)]
      const env = { ...process.env, ...variables }
      const { stdout, stderr } = await promisify(execFile)(process.execPath, words, { env })
      expect(stderr).to.equal('')
      expect(Number(stdout)).to.be.within(0.9, most)
    })
})
