import { mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect } from 'chai'
import { describeRig, type RigJob } from './rig.ts'

const ZMPI = fileURLToPath(new URL('../../..', import.meta.url))

/** Mounts the disk `$1` at `$2`, with zmpi and Node in it. */
const MOUNT = `mkdir -p "$2" && mount --bind "$1" "$2" && mount --bind -o ro "$3" "$2/node_modules/zmpi" && mount --bind -o ro "$4" "$2/node"`

describeRig('a file server that has a link where the other hosts have mounted its disk', (rig) => {
  /** Only this machine has `export`, to which its `home` is a link. */
  const place = (name: 'export' | 'home'): string => join(rig.hosts.onlyHere, name)
  const disk = (...names: readonly string[]): string => join(rig.hosts.directory, 'disk', ...names)
  const mounting = (name: 'export' | 'home'): string[] => [disk(), place(name), ZMPI, process.execPath]

  before(async () => {
    mkdirSync(disk('node_modules/zmpi'), { recursive: true })
    mkdirSync(disk('work'))
    writeFileSync(disk('node'), '')
    symlinkSync('export', place('home'))
    const words = mounting('home').map((path) => `'${path}'`)
    for (const host of ['h1', 'h2']) await rig.onHost(host, `set -- ${words.join(' ')}; ${MOUNT}`)
  })

  /** Runs Node in `home/work`, after a shell has gone there by the directory `way`. */
  async function run(words: readonly string[], way = place('home'), environment = {}): Promise<RigJob> {
    const script = `${MOUNT} && cd "$5/work" && shift 5 && exec ../node "$@"`
    const shell = ['unshare', '--mount', 'sh', '-c', script, 'sh', ...mounting('export'), way]
    const job = rig.command([...shell, ...words], environment)
    await job.ended
    return job
  }

  /** The words for Node that run this program on these hosts. */
  function wordsOfJob(hosts: string, name: string, text: string): string[] {
    writeFileSync(disk('work', name), text)
    return ['../node_modules/zmpi/bin/zmpirun.js', '--ssh-args', rig.hosts.sshArguments, '-H', hosts, name]
  }

  const WHERE = 'console.log(process.cwd(), process.execPath)'

  it('runs a job, with the paths that each host has', async () => {
    const { lines, stderr } = await run(wordsOfJob('localhost:1,h1', 'where.mjs', WHERE))
    expect(stderr).to.equal('')
    expect(lines).to.deep.equal([
      `[0] ${place('export')}/work ${place('export')}/node`,
      `[1] ${place('home')}/work ${place('home')}/node`,
    ])
  })

  it('knows the link from the home directory, if the shell has not passed it', async () => {
    const { stdout, stderr } = await run(wordsOfJob('h1', 'where.mjs', WHERE), place('export'), { HOME: place('home') })
    expect([stderr, stdout]).to.deep.equal(['', `${place('home')}/work ${place('home')}/node\n`])
  })

  it('knows the link from the path by which zmpirun was started', async () => {
    const words = wordsOfJob('h1', 'where.mjs', WHERE).with(0, `${place('home')}/node_modules/zmpi/bin/zmpirun.js`)
    const { stdout, stderr } = await run(words, place('export'))
    expect([stderr, stdout]).to.deep.equal(['', `${place('home')}/work ${place('home')}/node\n`])
  })

  it('still warns of a program that differs', async () => {
    const words = wordsOfJob('h2', 'versions.mjs', '// new')
    writeFileSync(disk('old.mjs'), '// old')
    await rig.onHost('h2', `mount --bind '${disk('old.mjs')}' '${place('home')}/work/versions.mjs'`)
    expect((await run(words)).stderr).to.match(/^zmpirun: warning: \S+versions.mjs is different on h2: .*\n$/)
  })

  it('runs a pool and a session', async () => {
    writeFileSync(disk('work/tasks.mjs'), 'export const where = () => process.cwd()')
    const text = `import { startPool } from 'zmpi/pool'
      import { startSession } from 'zmpi/session'
      const settings = ${JSON.stringify({ hosts: 'h1', sshArguments: rig.hosts.sshArguments })}
      await using pool = await startPool(new URL('tasks.mjs', import.meta.url), settings)
      await using session = await startSession(settings)
      console.log(await pool.tasks.where(), ...(await session.run(async () => (await import('./tasks.mjs')).where())))`
    writeFileSync(disk('work/server.mjs'), text)
    const { stdout, stderr } = await run(['server.mjs'])
    expect([stderr, stdout]).to.deep.equal(['', `${place('home')}/work ${place('home')}/work\n`])
  })

  it('gives a pool the modules that its program preloads by their real paths, as tsx does', async () => {
    writeFileSync(disk('work/first one.cjs'), 'globalThis.loaded = ["first"]')
    writeFileSync(disk('work/second.mjs'), 'loaded.push(new URL(import.meta.url).search)')
    writeFileSync(disk('work/loaded.mjs'), 'export default () => loaded')
    const text = `import { startPool } from 'zmpi/pool'
      await using pool = await startPool('loaded.mjs', ${JSON.stringify({ hosts: 'h1', sshArguments: rig.hosts.sshArguments })})
      console.log(...(await pool.tasks.default()))`
    writeFileSync(disk('work/preloading.mjs'), text)
    const work = join(place('export'), 'work')
    const options = ['--require', `${work}/first one.cjs`, '--import', `file://${work}/second.mjs?second`]
    const { stdout, stderr } = await run([...options, 'preloading.mjs'])
    expect([stderr, stdout]).to.deep.equal(['', 'first ?second\n'])
  })

  for (const path of [`'field.npy'`, `new URL('beside.npy', import.meta.url)`])
    it(`lets all ranks replace the array ${path}`, async () => {
      const text = `import { world } from 'zmpi'
        import { readArray, writeArray } from 'zmpi/files'
        for (const first of [1, 3]) await writeArray(${path}, Int8Array.of(first + world.rank))
        console.log(...(await readArray(${path})).array)`
      const { lines, stderr } = await run(wordsOfJob('localhost:1,h1', 'array.mjs', text))
      expect([stderr, lines]).to.deep.equal(['', ['[0] 3', '[1] 4']])
    })

  /** @param directory as an expression */
  const loopIn = (directory: string): string => `import { world } from 'zmpi'
    import { resume } from 'zmpi/resume'
    const { state, steps } = await resume(() => ({ sum: 0 }), { every: 0, directory: ${directory} })
    for await (const step of steps(3)) console.log((state.sum += step))`

  function expectDone(directory: string): void {
    const names = readdirSync(directory).join()
    expect(names).to.include('.done').and.not.include('lock')
  }

  for (const [hosts, directory, name] of [
    ['localhost:1,h1', 'undefined', 'loop.mjs.state'],
    ['h2,localhost:1', `'named'`, 'named'],
    ['localhost:1,h2', `new URL('beside', import.meta.url)`, 'beside'],
  ] as const)
    it(`has the whole state of a loop on ${hosts}, if its directory is ${directory}`, async () => {
      const { lines, stderr } = await run(wordsOfJob(hosts, 'loop.mjs', loopIn(directory)))
      expect([stderr, lines.length]).to.deep.equal(['', 6])
      expectDone(disk('work', name))
    })

  it('refuses a directory for the state of each rank', async () => {
    const { stderr } = await run(wordsOfJob('localhost:1,h1', 'loop.mjs', loopIn(`'of' + world.rank`)))
    expect(stderr).to.match(/rank 0 has the directory \S+of0, and rank 1 \S+of1: give all ranks the same/)
  })

  it('releases the state on a host that keeps it on its own disk', async () => {
    for (const name of ['work/apart', 'of-h1']) mkdirSync(disk(name))
    await rig.onHost('h1', `mount --bind '${disk('of-h1')}' '${place('home')}/work/apart'`)
    const { stderr } = await run(wordsOfJob('localhost:1,h1', 'loop.mjs', loopIn(`'apart'`)))
    expect(stderr).to.match(/^zmpirun: warning: the hosts do not share .*\n$/)
    for (const name of ['work/apart', 'of-h1']) expectDone(disk(name))
  })
})
