/** `npm run chaos -- --over outages` is the long form of this. */
import { expect } from 'chai'
import { runScenario, type Scenario } from '../chaos/outages.ts'
import { describeRig } from './rig.ts'

const SCENARIOS: Readonly<Record<string, Scenario>> = {
  'does not disturb a job': {
    seed: 46,
    kind: 'job',
    slots: 2,
    transport: 'auto',
    outages: [{ fault: 'may not reach one host', one: 1, other: 2, after: 492, length: 1200 }],
  },
  'does not disturb a job over ZeroMQ': {
    seed: 86,
    kind: 'job',
    slots: 2,
    transport: 'zmq',
    outages: [{ fault: 'may not reach one host', one: 2, other: 1, after: 41, length: 1200 }],
  },
  'leaves a pool with all its ranks': {
    seed: 1,
    kind: 'pool',
    slots: 1,
    transport: 'auto',
    lease: 1,
    outages: [
      { fault: 'gets nothing through', one: 1, other: 2, after: 300, length: 'could not be replaced' },
      { fault: 'loses all connections', one: 2, other: 3, after: 300, length: 700 },
    ],
  },
  'does not spoil a saved state': {
    seed: 55,
    kind: 'job with saved state',
    slots: 1,
    transport: 'zmq',
    lease: 1,
    outages: [{ fault: 'gets nothing through', one: 1, other: 3, after: 600, length: 'host h1 was lost' }],
  },
}

describeRig('an outage of the network', (rig) => {
  for (const [what, scenario] of Object.entries(SCENARIOS))
    it(what, async () => expect(await runScenario(rig.hosts, scenario)).to.equal(undefined))
})
