/** A machine that allows little: jobs start, or are refused before anything of them runs. */
import { expect } from 'chai'
import { fileURLToPath } from 'node:url'
import { program, zmpirun } from '../support/zmpirun.ts'

const SUM = fileURLToPath(new URL('../../../test/launch/programs/sum.mjs', import.meta.url))
const limited = (descriptors: number): string[] => ['sh', '-c', `ulimit -n ${descriptors}; exec "$@"`, 'sh']

describe('a limit of descriptors @more', function () {
  this.timeout(300_000)

  it('that is too low for the ranks is told with the number that is needed, which is enough', async () => {
    const words = ['-n', '24', SUM]
    const refused = await zmpirun(words, { within: limited(100) })
    expect([refused.code, refused.stdout]).to.deep.equal([2, ''])
    const needed = Number(/^zmpirun: 24 ranks .* \(ulimit -n (\d+)\)/.exec(refused.stderr)?.[1])
    const run = await zmpirun(words, { within: limited(needed), timeout: 120_000 })
    expect([run.code, run.stdout]).to.deep.equal([0, '[0] 276\n'])
  })

  for (const [moment, options, words] of [
    ['loads a file of zmpi', '-n 3 --transport zmq', ['0']],
    ['starts the threads of ZeroMQ', '-n 3 --transport zmq', ['4']],
    ['connects to a further rank', '-n 3 --transport zmq', ['1', 'later']],
    ['connects to another host', '--launcher local -H a,b,c --lease 1', ['0', 'later']],
  ] as const)
    it(`is named if a rank reaches it as it ${moment}`, async () => {
      const command = [...options.split(' '), '--timeout', '60', program('few-descriptors.mjs'), ...words]
      const { stderr } = await zmpirun(command, { within: limited(256), timeout: 120_000 })
      expect(stderr).to.match(/^zmpirun: rank 1 [^]*close files or sockets, or raise the limit \(ulimit -n\)/m)
      expect(stderr).not.to.match(/firewall|--verbose|SIGABRT/)
    })

  it('of 256 is enough for 64 ranks, which meet and end', async () => {
    const run = await zmpirun(['-n', '64', SUM], { within: limited(256), timeout: 280_000 })
    expect([run.code, run.stdout, run.stderr]).to.deep.equal([0, '[0] 2016\n', ''])
  })
})
