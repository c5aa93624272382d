import { randomBytes } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { createServer, type AddressInfo, type Socket } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { expect } from 'chai'
import { AgentConnections, LauncherConnection, SplitStreams } from '../../../../src/launcher/remote/connection.ts'
import { createKeys } from '../../../../src/transport/zeromq/sockets.ts'

const SECRET = 'of the job'

describe('the connections of agents', () => {
  for (const [what, address] of [
    ['one address', 'tcp://127.0.0.1:*'],
    ['all addresses', 'tcp://*:*'],
  ] as const)
    it(`carry messages and heartbeats to a launcher that listens at ${what}`, async () => {
      const keys = createKeys()
      let beaten: (name: string) => void = () => {}
      const beat = new Promise<string>((resolve) => (beaten = resolve))
      const connections = new AgentConnections(keys, SECRET, 5, (name) => {
        beaten(name)
        return true
      })
      const { endpoint, heartbeatPort } = await connections.listen(address)
      expect(heartbeatPort).to.be.greaterThan(0)
      const reports: string[] = []
      const served = connections.serve((name, frames) => {
        reports.push(`${name} ${frames === undefined ? 'has ended' : String(frames[0])}`)
        if (frames === undefined) connections.close()
        else connections.send(name, { type: 'goodbye' })
      })
      const launcher = new LauncherConnection({
        name: 'agent',
        endpoint: endpoint.replace('0.0.0.0', '127.0.0.1'),
        keys,
        lease: 5,
        broken: (how) => reports.push(how),
      })
      launcher.send({ type: 'gone', rank: 1 })
      expect((await launcher.receive()).message).to.deep.equal({ type: 'goodbye' })
      launcher.keepAlive(1, heartbeatPort, SECRET, () => {})
      expect(await beat).to.equal('agent')
      launcher.close()
      await served
      expect([reports[0], reports.at(-1)]).to.deep.equal(['agent {"type":"gone","rank":1}', 'agent has ended'])
    })

  it('pile up no probes for a launcher that is stopped, and notice when it is gone', async () => {
    const sockets: Socket[] = []
    const server = createServer((socket) => sockets.push(socket.on('error', () => {})))
    const echo = createSocket('udp4').bind(0, '127.0.0.1')
    await Promise.all([once(server.listen(0, '127.0.0.1'), 'listening'), once(echo, 'listening')])
    const endpoint = `tcp://127.0.0.1:${(server.address() as AddressInfo).port}`
    const options = { name: 'agent', endpoint, keys: 'none', lease: 5, mayBeStopped: true, broken: () => {} } as const
    const launcher = new LauncherConnection(options)
    try {
      const lost = new Promise<number>((resolve) => launcher.keepAlive(0.1, echo.address().port, SECRET, resolve))
      // A lease has eight beats.
      for (let beats = 0; beats < 40; beats++) await once(echo, 'message')
      expect(sockets.length).to.be.below(10)
      server.close()
      for (const socket of sockets) socket.destroy()
      expect(await lost).to.equal(0.1)
    } finally {
      launcher.close()
      echo.close()
      server.close()
    }
  })

  it('pile up no beats for a launcher that does not answer, and carry them again when it does', async () => {
    let [datagrams, beats] = [0, 0]
    const connections = new AgentConnections('none', SECRET, 5, () => ++datagrams > 0)
    const { endpoint, heartbeatPort } = await connections.listen('tcp://127.0.0.1:*')
    const served = connections.serve(() => void beats++)
    const untilBeats = async (count: number): Promise<void> => {
      const isReached = (): boolean => beats >= count
      while (!isReached()) await pause(10)
    }
    const launcher = new LauncherConnection({ name: 'agent', endpoint, keys: 'none', lease: 5, broken: () => {} })
    try {
      launcher.keepAlive(0.1, heartbeatPort, SECRET, () => {})
      launcher.pause(true)
      // A lease has eight beats.
      const isLong = (): boolean => datagrams >= 100 && beats > 0
      while (!isLong()) await pause(10)
      expect(beats).to.be.below(50)
      connections.send('agent', { type: 'beat' })
      await launcher.receive()
      await untilBeats(beats + 1)
      // An agent that copies for long reads no answer, and must go on beating.
      const before = beats
      for (let count = 0; count < 100; count++) {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 15)
        launcher.beatIfDue()
      }
      await untilBeats(before + 100)
    } finally {
      launcher.close()
      connections.close()
      await served
    }
  })

  it('need no heartbeats within a host', async () => {
    const connections = new AgentConnections('none', SECRET, 5, () => true)
    expect((await connections.listen(`ipc://@zmpi-test-${process.pid}`)).heartbeatPort).to.equal(0)
    connections.close()
  })
})

describe('a stream whose halves are apart', () => {
  /** The ends of a connection, and how many pieces have gone over it. */
  function connected(): { here: SplitStreams; there: SplitStreams; pieces: () => number } {
    let pieces = 0
    const towards = (other: () => SplitStreams) =>
      new SplitStreams((message, bytes) => {
        if (message.type === 'piece') pieces++
        setImmediate(() => other().hear(message, bytes && Buffer.from(bytes)))
      })
    const here: SplitStreams = towards(() => there)
    const there: SplitStreams = towards(() => here)
    return { here, there, pieces: () => pieces }
  }

  it('brings all that is written, and the end', async () => {
    const { here, there } = connected()
    const sink = here.readable(3, 'stdout')
    const source = there.writable(3, 'stdout')
    const lines = Array.from({ length: 100_000 }, (_, line) => `line ${line} of a long text\n`)
    for (const line of lines) source.write(line)
    source.end()
    expect(Buffer.concat(await sink.toArray()).toString() === lines.join('')).to.equal(true)
  })

  it('brings a long chunk in pieces, because a connection refuses long messages', async () => {
    const { here, there, pieces } = connected()
    const sink = there.readable(0, 'stdin')
    const input = randomBytes(4 * 2 ** 20 + 1)
    here.writable(0, 'stdin').end(input)
    expect(Buffer.concat(await sink.toArray()).equals(input)).to.equal(true)
    expect(pieces()).to.equal(5)
  })

  it('waits for its reader', async () => {
    const { here, there, pieces } = connected()
    const sink = here.readable(0, 'stderr')
    const source = there.writable(0, 'stderr')
    while (source.write(Buffer.alloc(100_000)));
    await new Promise((resolve) => setImmediate(() => setImmediate(() => setImmediate(resolve))))
    expect(pieces()).to.equal(1)
    sink.resume()
    await new Promise((resolve) => source.once('drain', resolve))
  })

  it('cannot be written any more when its reader has gone', async () => {
    const { here, there } = connected()
    const source = here.writable(0, 'stdin')
    there.readable(0, 'stdin')
    here.hear({ type: 'closed', rank: 0, stream: 'stdin' })
    await new Promise((resolve) => source.once('close', resolve))
  })
})
