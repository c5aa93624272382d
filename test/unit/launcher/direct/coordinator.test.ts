import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import { expect } from 'chai'
import { Coordinator } from '../../../../src/launcher/direct/coordinator.ts'
import type { CoordinatorAddress } from '../../../../src/launcher/direct/rendezvous.ts'
import { PROTOCOL, decode, Framing, type Order, type Report } from '../../../../src/protocol/agents.ts'
import { createKeys, Spoke } from '../../../../src/transport/zeromq/sockets.ts'
import { version } from '../../../../src/package.ts'

const REGISTRATION = {
  ...{ type: 'register', protocol: PROTOCOL, version, rank: 0, size: 1, instance: 'i', token: 't', pid: 1 },
  ...{ host: { name: 'h', id: 'h' }, via: '', address: '127.0.0.1', isChosen: false },
} as const satisfies Report

const encode = (report: Report): Uint8Array[] => new Framing().encode(report).flat()

describe('the coordinator of ranks that another launcher has started', function () {
  this.timeout(30_000)

  it('takes the next port if the first is in use, sends away strangers before the job and while it runs, and goes on @more', async () => {
    const other = createServer().listen(0, '127.0.0.1')
    await once(other, 'listening')
    const taken = `tcp://127.0.0.1:${(other.address() as AddressInfo).port}`
    let door: CoordinatorAddress = { endpoints: [], key: '' }
    let isClosed = false
    const coordinator = new Coordinator({
      ...{ size: 1, patience: 25, lease: 25, transport: 'zmq', logLevel: 'silent' },
      rendezvous: {
        token: 't',
        bindings: () => Promise.resolve({ addresses: [[taken, 'tcp://127.0.0.1:*']], keys: createKeys() }),
        open: (shown) => Promise.resolve(void (door = shown)),
        find: () => Promise.resolve(door),
        confirms: (_, token) => (isClosed ? Promise.reject(new Error('closed')) : Promise.resolve(token === 't')),
        close: () => Promise.resolve(void (isClosed = true)),
      },
    })
    await coordinator.open()
    other.close()
    expect(door.endpoints).to.not.deep.equal([taken])
    const ended = coordinator.run()
    const connect = (name: string) =>
      new Spoke(name, door.endpoints[0] ?? '', 1 << 20, { publicKey: door.key }, () => {})
    const hear = async (spoke: Spoke) => decode<Order>([...(await spoke.receive())]).message
    const stranger = connect('stranger')
    const isRefused = async (frames: readonly Uint8Array[], reason: string) => {
      stranger.send(frames)
      const order = await hear(stranger)
      expect(order.type === 'refused' && order.reason).to.include(reason)
    }
    const junk = async () => {
      await isRefused([Buffer.from('no JSON')], 'cannot make out')
      await isRefused(encode({ type: 'register' } as Report), 'does not say who comes')
      const { token: _, ...rest } = REGISTRATION
      await isRefused(encode(rest as Report), 'does not say who comes')
    }
    await junk()
    await isRefused(encode({ ...REGISTRATION, token: 'other' }), 'knows of another one')
    const proxy = connect('proxy')
    proxy.send(encode(REGISTRATION))
    expect((await hear(proxy)).type).to.equal('welcome')
    expect((await hear(proxy)).type).to.equal('adopt')
    await junk()
    await isRefused(encode({ ...REGISTRATION, rank: 7 }), 'all ranks of the job have come already')
    proxy.send(encode({ type: 'ended', rank: 0, code: 0 }))
    expect(await ended).to.equal(0)
    proxy.close()
    stranger.close()
  })
})
