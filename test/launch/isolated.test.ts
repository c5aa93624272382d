import { expect } from 'chai'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { promisify } from 'node:util'
import { program, zmpirun } from '../support/zmpirun.ts'

const ISOLATED = program('isolated.mjs')
const isRoot = process.getuid?.() === 0
const CONTAINER = ['unshare', ...(isRoot ? [] : ['--user', '--map-root-user']), '--pid', '--fork', '--mount-proc']
/** The words for `setpriv` that run the program. Root would open the files of any process. */
const WITHOUT_RIGHTS = [...(isRoot ? ['--bounding-set', '-sys_ptrace'] : []), process.execPath, ISOLATED]

describe("processes of one host that cannot open each other's files @more", () => {
  it('share arrays and queues through zmpirun, if each rank has a container', async () => {
    const rank = [...CONTAINER, process.execPath, ISOLATED, 'state']
    const { stdout, stderr } = await zmpirun(['-n', '2', '--no-label', ...rank])
    expect(stdout, stderr).to.equal('done\ndone\n')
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
