import { expect } from 'chai'
import { likelyCauses } from '../../../../src/launcher/diagnosis.ts'
import { barrier, operation, receiveFrom, sendTo, state, states } from './states.ts'

const lies = (source: number, tag: number, communicator = 'world') => [{ source, tag, communicator, messages: 1 }]
const receive = (peers: number[], tag?: number) => operation({ peers, tag })

describe('likelyCauses', () => {
  it('names a message from the right rank with another tag', () => {
    const all = states(state([receive([1], 5)], { unreceived: lies(1, 0) }), [receiveFrom(0)])
    expect(likelyCauses(all, [])).to.deep.equal([
      'wrong tag: rank 0 waits for tag 5 from rank 1, but what rank 1 has sent has tag 0',
    ])
  })

  it('names a message with another tag where any source would do', () => {
    const all = states(state([receive([], 5)], { unreceived: lies(1, 0) }), [receiveFrom(0)])
    expect(likelyCauses(all, [])[0]).to.match(/^wrong tag: rank 0 waits for tag 5 from any rank, but what rank 1/)
  })

  it('names a message with the right tag from another rank', () => {
    const all = states(state([receive([1], 5)], { unreceived: lies(2, 5) }), [receiveFrom(0)], [receiveFrom(0)])
    expect(likelyCauses(all, [])).to.deep.equal([
      'wrong source: rank 0 waits for rank 1, but the message with tag 5 is from rank 2',
    ])
  })

  it('names a message that lies on another communicator', () => {
    const all = states(state([receive([1], 5)], { unreceived: lies(1, 5, 'world.duplicate') }), [receiveFrom(0)])
    expect(likelyCauses(all, [])).to.deep.equal([
      'wrong communicator: rank 0 waits on world, but the message from rank 1 is on world.duplicate',
    ])
  })

  for (const tag of [5, undefined])
    it(`names a message on another communicator of the same name, for the tag ${tag}`, () => {
      const all = states(state([receive([1], tag)], { unreceived: [...lies(1, 5), ...lies(1, 6)] }), [receiveFrom(0)])
      expect(likelyCauses(all, [])).to.deep.equal([
        'wrong communicator: rank 0 waits on world, but the message from rank 1 is on another one of that name',
      ])
    })

  it('does not take a message of no concern for the cause', () => {
    const all = states(state([receive([1], 5)], { unreceived: lies(2, 6) }), [receiveFrom(0)], [receiveFrom(0)])
    expect(likelyCauses(all, [])[0]).not.to.match(/wrong/)
  })

  it('names once who has not called a collective, and what they do instead', () => {
    const called = (peers: number[]) => state([barrier(0, peers)], { collectives: [[1, 0]] })
    const all = states(called([1]), called([2]), [receiveFrom(0)])
    expect(likelyCauses(all, [])).to.deep.equal([
      'rank 2 has not called barrier() at a.ts:1: rank 2 waits in receive(source 0, tag any) at a.ts:1',
    ])
  })

  it('names a rank that is behind in a loop of collectives', () => {
    const inCall = (call: number, peer: number) => state([barrier(call, [peer])], { collectives: [[1, call]] })
    expect(likelyCauses(states(inCall(0, 1), inCall(1, 0)), [])).to.deep.equal([
      'rank 0 has not called barrier() at a.ts:1: rank 0 waits in an earlier call there',
    ])
  })

  it('names ranks that have called a collective with different roots', () => {
    const gathers = (root: number, peer: number) =>
      state([{ ...barrier(0, [peer]), text: `gather(root ${root})` }], { collectives: [[1, 0]] })
    const all = states(gathers(0, 1), gathers(1, 0))
    expect(likelyCauses(all, [])).to.deep.equal([
      'rank 0 has called gather(root 0) at a.ts:1, but rank 1 gather(root 1) at a.ts:1',
    ])
  })

  it('tells that nobody receives what an ended script has sent', () => {
    const all = states(state([sendTo(1, false)], { phase: 'ending' }), [receiveFrom(0)])
    expect(likelyCauses(all, [])[0]).to.include('rank 0 has nothing left to do, but rank 1 does not receive')
  })

  it('names a cause once, however many operations have it', () => {
    const all = states(state([sendTo(1, false), sendTo(1, false)], { phase: 'ending' }), [receiveFrom(0)])
    expect(likelyCauses(all, [])).to.have.length(1)
  })

  it('tells that a rank which waits in finalize() may hide an error', () => {
    const all = states(state([sendTo(1, false)], { phase: 'ending', isFinalizing: true }), [receiveFrom(0)])
    expect(likelyCauses(all, [])[0]).to.match(/^rank 0 waits in finalize\(\), but rank 1 .* may hide an error$/)
  })

  it('names a rank of the cycle before ranks whose sends only wait for that cycle', () => {
    const ending = () => state([sendTo(0, false)], { phase: 'ending', isFinalizing: true })
    const all = states([receiveFrom(4)], ending(), ending(), ending(), ending())
    expect(likelyCauses(all, [])[0]).to.match(/^rank 4 waits in finalize\(\)/)
  })

  it('names first a rank that has set its exit code', () => {
    const all = states(state([receiveFrom(1)], { exitCode: 0 }), state([receiveFrom(0)], { exitCode: 3 }))
    expect(likelyCauses(all, [])[0]).to.match(/^rank 1 has set process.exitCode to 3/)
  })

  it('speaks of steps, not of a queue, if a rank waits between two steps', () => {
    const between = operation({ kind: 'change', operation: 'steps() before step 10' })
    expect(likelyCauses(states([between], [receiveFrom(0)]), [])[0]).to.match(/^some ranks have ended their step/)
  })

  it('tells a cycle of receives, of synchronous sends, and of sends that are not buffered', () => {
    expect(likelyCauses(states([receiveFrom(1)], [receiveFrom(0)]), [])[0]).to.include('receives before it sends')
    expect(likelyCauses(states([sendTo(1)], [sendTo(0)]), [])[0]).to.include('until its message is received')
    expect(likelyCauses(states([sendTo(1, false)], [sendTo(0, false)]), [])[0]).to.include('can be buffered')
    expect(likelyCauses(states([receiveFrom(0)]), [])).to.deep.equal(['rank 0 waits for itself'])
  })

  it('tells that nobody is left who could send to a wildcard', () => {
    expect(likelyCauses(states([receiveFrom()], [receiveFrom(0)]), [])[0]).to.equal(
      'rank 0 waits for any rank, but all that are left wait themselves',
    )
    expect(likelyCauses(states([receiveFrom()]), [1, 2])[0]).to.equal(
      'nobody is left who could send to rank 0; 2 ranks have ended',
    )
  })

  it('tells three at most', () => {
    const wrong = state([receive([1], 5)], { unreceived: lies(1, 0) })
    expect(likelyCauses(states(wrong, wrong, wrong, wrong), [])).to.have.length(3)
  })
})
