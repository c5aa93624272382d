import { execFileSync } from 'node:child_process'
import { expect } from 'chai'
import { completionScript, helpText } from '../../../src/launcher/help.ts'
import { OPTIONS } from '../../../src/launcher/option-table.ts'

describe('help', () => {
  it('names each option with its value, what it does and examples', () => {
    const help = helpText()
    for (const { name } of OPTIONS) expect(help).to.match(new RegExp(`^ .*-${name}\\b`, 'm'))
    expect(help).to.match(/-n, --np +N {2}ranks; default/)
    expect(help).to.contain('zmpirun -n 4 ring.ts').and.contain('zmpirun -H node1:4,node2:4')
    for (const status of [2, 69, 70, 110, 126, 127]) expect(help).to.match(new RegExp(`Exit status[^]*\\s${status} `))
  })

  it('fits a screen 110 wide', () => {
    const lines = helpText().split('\n')
    expect(Math.max(...lines.map((line) => line.length))).to.be.at.most(110)
    expect(lines.length).to.be.at.most(70)
  })
})

/** What bash offers for the last of these words. */
function complete(...words: string[]): string {
  const script = `${completionScript('/bin/bash')}
COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _zmpirun; echo "\${COMPREPLY[*]}"`
  return execFileSync('bash', ['--norc', '-c', script, 'bash', ...words], { encoding: 'utf8' }).trim()
}

describe('the completion of a shell', () => {
  it('knows options and their values, and leaves the program and its arguments to files', () => {
    expect(complete('zmpirun', '--tra')).to.equal('--transport --trace')
    expect(complete('zmpirun', '-n', '2', '--transport', '')).to.equal('auto zmq shm')
    expect(complete('zmpirun', '-n', '2', 'ri')).to.equal('')
    expect(complete('zmpirun', 'ring.ts', '--tra')).to.equal('')
  })

  it('has a script of its own for fish', () => {
    expect(completionScript('/usr/bin/fish')).to.match(/^complete -c zmpirun -l transport -x -a 'auto zmq shm' -d /m)
  })
})
