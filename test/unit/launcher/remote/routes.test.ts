import { expect } from 'chai'
import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import { RouteChecks } from '../../../../src/launcher/remote/routes.ts'

describe('RouteChecks', () => {
  it('reports a host that refuses each connection, but no rank that has left @more', async () => {
    const server = createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    const address = `tcp://127.0.0.1:${(server.address() as AddressInfo).port}`
    await once(server.close(), 'close')
    // The checks do not keep the process alive.
    const life = setInterval(() => {}, 1000)
    const first = await new Promise((resolve) => {
      const checks = new RouteChecks({ lease: 1 }, (...report) => resolve(report))
      checks.hear(0, { type: 'at', rank: 1, address, host: 'h1' })
      checks.hear(0, { type: 'gone', rank: 1, how: 'ended', detail: '', sent: 0 })
      checks.hear(0, { type: 'at', rank: 2, address, host: 'h1' })
    })
    clearInterval(life)
    expect(first).to.deep.equal([0, { type: 'cut', peer: 2, reason: `nobody answers at ${address} (ECONNREFUSED)` }])
  }).timeout(30_000)
})
