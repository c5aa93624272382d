import { expect } from 'chai'
import { parseHostList } from '../../../src/launcher/hosts.ts'
import { UsageError } from '../../../src/launcher/option-table.ts'
import { gpuVariables, resolveHosts, thisMachine, type Machine } from '../../../src/launcher/machine.ts'
import { outputNow } from '../../../src/launcher/spawn.ts'

const machine: Machine = {
  name: 'box.example.org',
  user: 'anna',
  addresses: ['127.0.0.1', '::1', '192.0.2.7', 'fe80::7'],
  parallelism: 4,
  cores: [0, 1, 2, 3],
  limits: { descriptors: 1024, openDescriptors: 20, threads: Infinity, bytes: Infinity },
}

describe('gpuVariables', () => {
  const rank = { host: { name: 'h1' }, localRank: 1, localSize: 2 }
  const gpus = (perRank: number | undefined, environment: NodeJS.ProcessEnv, count = 4) =>
    gpuVariables(perRank, rank, environment, () => count)['CUDA_VISIBLE_DEVICES']

  it('gives each rank GPUs of its own, of those that the job may use', () => {
    expect(gpus(undefined, {})).to.equal(undefined)
    expect(gpus(1, {})).to.equal('1')
    expect(gpus(2, {})).to.equal('2,3')
    expect(gpus(1, { CUDA_VISIBLE_DEVICES: '5,GPU-7' })).to.equal('GPU-7')
    expect(gpus(1, { ROCR_VISIBLE_DEVICES: '6,7' }, 0)).to.equal('1')
  })

  it('refuses more than there are', () => {
    expect(() => gpus(1, { CUDA_VISIBLE_DEVICES: '3' })).to.throw(
      UsageError,
      '--gpus-per-rank 1: the 2 ranks on h1 would need 2 GPUs, and the job may use 1 there',
    )
  })
})

describe('resolveHosts', () => {
  it('is this machine with a slot for each core when nobody names hosts', () => {
    expect(resolveHosts(undefined, machine)).to.deep.equal([
      { name: 'box.example.org', user: undefined, slots: 4, cores: [0, 1, 2, 3], isLocal: true },
    ])
  })

  for (const name of [
    'localhost',
    'LOCALHOST',
    'box',
    'Box.Example.org',
    '127.0.0.1',
    '127.1.2.3',
    '[::1]',
    '192.0.2.7',
    '[fe80::7]',
    'anna@localhost',
  ])
    it(`knows ${name} as this machine`, () => {
      const [host, ...others] = resolveHosts(parseHostList(`${name}:2`), machine)
      expect(others).to.deep.equal([])
      expect(host).to.include({ name: 'box.example.org', slots: 2, isLocal: true })
    })

  it('knows this machine by a full name that leads to one of its addresses', () => {
    const addresses: Readonly<Record<string, readonly string[]>> = {
      'box.service.namespace.svc': ['192.0.2.7'],
      'box.local': ['127.0.1.1'],
      'box.example.com': ['192.0.2.8'],
    }
    const isLocal = (name: string) =>
      resolveHosts(parseHostList(name), machine, (asked) => addresses[asked] ?? []).map((host) => host.isLocal)
    expect(isLocal('box.service.namespace.svc')).to.deep.equal([true])
    expect(isLocal('Box.Local')).to.deep.equal([true])
    expect(isLocal('box.example.com')).to.deep.equal([false])
    expect(isLocal('box.nowhere')).to.deep.equal([false])
  })

  it('asks a Node for addresses that runs no preloaded module of the user', () => {
    const before = process.env['NODE_OPTIONS']
    process.env['NODE_OPTIONS'] = '--import=data:text/javascript,console.log(0)'
    try {
      expect(outputNow([process.execPath, '-e', 'console.log("[]")'])).to.equal('[]\n')
    } finally {
      if (before === undefined) delete process.env['NODE_OPTIONS']
      else process.env['NODE_OPTIONS'] = before
    }
  })

  it('takes several names of this machine as one host', () => {
    expect(resolveHosts(parseHostList('localhost:2,box:3'), machine)).to.have.lengthOf(1)
    expect(resolveHosts(parseHostList('localhost:2,box:3'), machine)[0]?.slots).to.equal(5)
  })

  it('gives a host without a number a slot for each core, within its max_slots', () => {
    expect(resolveHosts(parseHostList('localhost'), machine)[0]?.slots).to.equal(4)
    const bounded = { name: 'localhost', user: undefined, slots: undefined, maxSlots: 2 }
    expect(resolveHosts([bounded], machine)[0]?.slots).to.equal(2)
  })

  for (const name of ['other', 'box2', 'box.example.com', '192.0.2.8', 'bob@localhost', '[fe80::8]'])
    it(`takes ${name} for another machine, with one slot unless a number is given`, () => {
      const [own, other] = resolveHosts(parseHostList(`localhost,${name}`), machine, () => ['192.0.2.8'])
      expect(own).to.include({ isLocal: true, slots: 4 })
      expect(other).to.deep.include({ isLocal: false, slots: 1, cores: [] })
      expect(resolveHosts(parseHostList(`${name}:3`), machine, () => [])[0]).to.include({ isLocal: false, slots: 3 })
    })
})

describe('thisMachine', () => {
  it('tells how many cores may be used, and which', () => {
    const { cores, parallelism, name } = thisMachine()
    expect(parallelism).to.be.at.least(1)
    expect(cores.length).to.be.at.least(parallelism)
    expect(new Set(cores).size).to.equal(cores.length)
    expect(name).to.not.equal('')
  })
})
