/** `npm run chaos -- --over outages` is the long form of this. */
import { expect } from 'chai'
import { runOutageOn } from '../chaos/outages.ts'
import { describeRig } from './rig.ts'

describeRig('an outage of the network at a random moment', (rig) => {
  for (const [what, seed] of [
    ['does not disturb a job', 46],
    ['does not disturb a job over ZeroMQ', 86],
    ['leaves a pool with all its ranks', 1],
    ['does not spoil a saved state', 55],
  ] as const)
    it(what, async () => {
      expect(await runOutageOn(rig.hosts, seed), `npm run chaos -- --over outages --seed ${seed}`).to.equal(undefined)
    })
})
