import { expect } from 'chai'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { promisify } from 'node:util'
import { CONTAINER, program, zmpirun } from '../support/zmpirun.ts'

const ISOLATED = program('isolated.mjs')
const isRoot = process.getuid?.() === 0
/** The words for `setpriv` that run the program. Root would open the files of any process. */
const WITHOUT_RIGHTS = [...(isRoot ? ['--bounding-set', '-sys_ptrace'] : []), process.execPath, ISOLATED]

describe("processes of one host that cannot open each other's files @more", () => {
  it('share arrays and queues through zmpirun, if each rank has a container', async () => {
    const rank = [...CONTAINER, process.execPath, ISOLATED, 'state']
    const { stdout, stderr } = await zmpirun(['-n', '2', '--no-label', ...rank])
    expect(stdout, stderr).to.equal('done\ndone\n')
  })

  it('say so if their container hides the directory of the job', async () => {
    const script = 'mount -t tmpfs none "$TMPDIR" && exec "$@"'
    const { stderr } = await zmpirun([
      '-n',
      '1',
      ...CONTAINER,
      'sh',
      '-c',
      script,
      'sh',
      process.execPath,
      ISOLATED,
      'state',
    ])
    expect(stderr).to.match(
      /rank 0 has no connection to zmpirun: it does not see \S+\/control\. If it runs in a container/,
    )
  })

  it('pass the large values of a session on', async () => {
    const { stdout } = await promisify(execFile)('setpriv', [...WITHOUT_RIGHTS, 'session'])
    expect(stdout).to.equal('done\n')
  })

  it('share an array among the first ranks of a pool, and say why a new rank cannot get it', async () => {
    const child = spawn('setpriv', [...WITHOUT_RIGHTS, 'pool'])
    const ended = once(child, 'exit')
    let said = ''
    for await (const piece of child.stderr.setEncoding('utf8') as AsyncIterable<string>)
      if (/could not be replaced.*\n/.test((said += piece))) break
    child.kill()
    await ended
    expect(said).to.include('a new rank cannot get sharedArray(Int32Array, 1) from a pool whose memory it may not open')
  })
})
