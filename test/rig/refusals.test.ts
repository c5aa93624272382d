import { chmodSync, copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect } from 'chai'
import { startPool, type PoolSettings } from 'zmpi/pool'
import { startSession } from 'zmpi/session'
import { describeRig, program } from './rig.ts'

describeRig('a host that cannot be used', (rig) => {
  /** A program to be called instead of ssh. */
  function script(name: string, text: string): string {
    const path = join(rig.hosts.directory, name)
    writeFileSync(path, `#!/bin/sh\n${text}\n`)
    chmodSync(path, 0o755)
    return path
  }

  const RING = program('ring.mjs')
  const cases: [string, string[], RegExp][] = [
    [
      'has a name that nobody knows',
      ['-H', 'h1,nowhere', RING],
      /^zmpirun: host nowhere could not be used: its name is not known here\n/,
    ],
    [
      'has only a link-local address',
      ['-H', 'h1,[fe80::1%lo]', RING],
      /^zmpirun: host fe80::1%lo could not be used: it has only a link-local address .*\n {2}next: .*--interface/,
    ],
    ['has no sshd', ['-H', 'h1,refused', RING], /^zmpirun: host refused could not be used: .*Connection refused\n/],
    [
      'does not know our key',
      ['-H', 'h1,stranger', RING],
      /^zmpirun: host stranger could not be used: .*Permission denied/,
    ],
    [
      'does not know the user',
      ['-H', 'h1,nobody-here@h2', RING],
      /^zmpirun: host h2 could not be used: .*Permission denied/,
    ],
    [
      'has no such interface',
      ['-H', 'h1,h2', '--interface', 'eth7', RING],
      /^zmpirun: these hosts could not be used:\n {2}host h1 could not be used: there is no --interface eth7; there are lo \(127/,
    ],
  ]
  for (const [what, words, text] of cases)
    it(`is told in one block, before anything runs, when it ${what}`, async () => {
      const job = rig.run(words)
      expect(await job.ended, job.stderr).to.equal(69)
      expect(job.stdout).to.equal('')
      expect(job.stderr).to.match(text)
      expect(job.stderr.match(/zmpirun:/g)).to.have.length(1)
      expect(await rig.hosts.leftovers()).to.deep.equal([])
    })

  it('is told when the working directory or the program is only here', async () => {
    const { onlyHere } = rig.hosts
    mkdirSync(join(onlyHere, 'work'), { recursive: true })
    copyFileSync(RING, join(onlyHere, 'program.mjs'))
    const job = rig.run(['-H', 'h1,h2', '--wdir', join(onlyHere, 'work'), RING])
    expect(await job.ended).to.equal(69)
    expect(job.stderr)
      .to.match(/^zmpirun: hosts? h[12]/)
      .and.include(` could not be used: --wdir ${onlyHere}/work: not a directory\n`)
    const other = rig.run(['-H', 'h2', join(onlyHere, 'program.mjs')])
    expect(await other.ended).to.equal(69)
    expect(other.stderr).to.include(`host h2 could not be used: program ${onlyHere}/program.mjs not found`)
    expect(await rig.hosts.leftovers()).to.deep.equal([])
  })

  it('is used if it has a command in another directory of its PATH, and named if it has none', async () => {
    const { onlyHere } = rig.hosts
    for (const name of ['hostname', 'rare']) copyFileSync(script(name, 'echo here'), join(onlyHere, name))
    const environment = { PATH: `${onlyHere}:${process.env['PATH']}` }
    const job = rig.run(['-H', 'localhost:1,h2', 'hostname'], environment)
    expect(await job.ended, job.stderr).to.equal(0)
    expect(job.lines).to.deep.equal(['[0] here', '[1] h2'])
    const other = rig.run(['-H', 'h2', 'rare'], environment)
    expect(await other.ended).to.equal(69)
    expect(other.stderr).to.include(`host h2 could not be used: program ${onlyHere}/rare not found`)
  })

  it('is used with a warning when its program is not the one that is here', async () => {
    const path = join(rig.hosts.onlyHere, 'versions.mjs')
    writeFileSync(path, 'console.log("new")')
    await rig.onHost('h2', `echo 'console.log("old")' > ${path}`)
    const job = rig.run(['-H', 'localhost:1,h2', '--wdir', '/', path])
    expect(await job.ended, job.stderr).to.equal(0)
    expect(job.lines).to.deep.equal(['[0] new', '[1] old'])
    expect(job.stderr).to.equal(
      `zmpirun: warning: ${path} is different on h2: copy it there, or use a directory that all hosts share\n`,
    )
  })

  it('is used with a warning when it has another build of zmpi', async () => {
    const library = fileURLToPath(new URL('../../lib/chunks/communication.js', import.meta.url))
    const other = join(rig.hosts.directory, 'communication.js')
    writeFileSync(other, `${readFileSync(library, 'utf8')}\n`)
    await rig.onHost('h2', `mount --bind '${other}' '${library}'`)
    const job = rig.run(['-H', 'h1,h2', RING])
    expect(await job.ended, job.stderr).to.equal(0)
    await rig.onHost('h2', `umount '${library}'`)
    expect(job.stderr).to.match(/^zmpirun: warning: zmpi \S+ is another build on h2: install the same commit there\n$/)
  })

  it('is told together with the others that cannot', async () => {
    const job = rig.run(['-H', 'h1,refused,nowhere', RING])
    expect(await job.ended).to.equal(69)
    const [heading, first, second] = job.stderr.split('\n')
    expect(heading).to.equal('zmpirun: these hosts could not be used:')
    expect(first).to.match(/^ {2}host refused could not be used: .*Connection refused$/)
    expect(second).to.equal('  host nowhere could not be used: its name is not known here')
  })

  for (const [what, start] of [
    ['pool', (settings: PoolSettings) => startPool(RING, settings)],
    ['session', startSession],
  ] as const)
    it(`is named with its cause and a next step by the error of a ${what}, whose output nobody sees`, async () => {
      const settings = { hosts: 'nowhere,refused', sshArguments: rig.hosts.sshArguments, output: 'capture' } as const
      expect(String(await start(settings).catch((error: unknown) => error))).to.match(
        /^MpiError: these hosts .*host nowhere .*not known here; host refused .*Connection refused; next: correct the name/,
      )
    })

  it('is told when its login never comes to an end', async () => {
    const hanging = script(
      'hanging-ssh',
      'case "$*" in *" -G "*) exec ssh "$@";; *" h2 "*) exec sleep 1000;; esac; exec ssh "$@"',
    )
    const job = rig.run(['-H', 'h1,h2', RING], { ZMPI_SSH: hanging, ZMPI_START_TIMEOUT: '6' })
    expect(await job.ended).to.equal(69)
    expect(job.stderr).to.match(/^zmpirun: host h2 could not be used: has not answered within 6 s\n/)
    expect(await rig.hosts.leftovers()).to.deep.equal([])
  })

  it('is used all the same when its login scripts print something', async () => {
    const chatty = script(
      'chatty-ssh',
      'case "$*" in *" -G "*) exec ssh "$@";; esac; echo Welcome; echo "quota: 3%" >&2; exec ssh "$@"',
    )
    const job = rig.run(['-H', 'h1,h2', RING], { ZMPI_SSH: chatty })
    expect(await job.ended, job.stderr).to.equal(0)
    expect(job.stdout).to.not.include('Welcome')
    expect(job.stderr).to.equal('')
  })

  it('is tried again when its sshd was too busy', async () => {
    const mark = join(rig.hosts.directory, 'tried')
    const busy = script(
      'busy-ssh',
      `case "$*" in *" -G "*) exec ssh "$@";; esac
       if [ ! -e ${mark} ]; then : > ${mark}; echo 'kex_exchange_identification: Connection closed by remote host' >&2; exit 255; fi
       exec ssh "$@"`,
    )
    const job = rig.run(['-H', 'h1', RING], { ZMPI_SSH: busy })
    expect(await job.ended, job.stderr).to.equal(0)
  })

  it('is told when ssh itself is missing', async () => {
    const job = rig.run(['-H', 'h1', RING], { ZMPI_SSH: '/nowhere/ssh' })
    expect(await job.ended).to.equal(69)
    expect(job.stderr).to.match(/host h1 could not be used: \/nowhere\/ssh is not in PATH\n/)
  })

  it('gets no name that ssh could take for an option', async () => {
    const job = rig.run(['-H', '-oProxyCommand=touch x', RING])
    expect(await job.ended).to.equal(2)
    expect(job.stderr).to.include('is not a host')
  })
})
