/** `npm run chaos -- --over traffic` is the long form of this. */
import { expect } from 'chai'
import { runTrafficOn, type Traffic } from '../chaos/traffic.ts'
import { describeRig } from './rig.ts'

const CASES: Readonly<Record<string, Traffic>> = {
  'leaves waiting ranks idle, and hides no deadlock': {
    seed: 42,
    hosts: [
      { slots: 1, rate: '150mbit', buffers: 65_536 },
      { slots: 1, rate: '400mbit', buffers: 262_144 },
    ],
    options: [],
    ending: 'deadlocks',
  },
  'carries all messages of ranks that exit at once': {
    seed: 10_037,
    hosts: [{ slots: 1, rate: '150mbit' }, { slots: 1 }, { slots: 1, rate: '1gbit', buffers: 16_384 }],
    options: [],
    ending: 'exits',
  },
}

describeRig('a slow network with small TCP buffers', (rig) => {
  for (const [what, traffic] of Object.entries(CASES))
    it(what, async () => expect(await runTrafficOn(rig.hosts, traffic)).to.equal(undefined))
})
