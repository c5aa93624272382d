/** Command lines of mpirun, mpiexec, srun and torchrun, as people type them, beside the line of zmpirun that does the same. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { expect } from 'chai'
import { parseCommandLine, type LaunchOptions } from '../../../src/launcher/options.ts'
import { UsageError } from '../../../src/launcher/option-table.ts'

const PROGRAMS = join(mkdtempSync(join(tmpdir(), 'zmpi-app-')), 'my.app')
after(() => rmSync(dirname(PROGRAMS), { recursive: true }))
writeFileSync(PROGRAMS, '# two programs\n-np 1 master.js "a b" :x\r\n\n-np 3 -x A=1 worker.js\n')

const surroundings = {
  environment: { HOME: '/home/anna', OMP: '4' },
  workingDirectory: '/work',
}

function run(line: string): { options: LaunchOptions; notes: readonly string[] } {
  const command = parseCommandLine(line.split(' '), surroundings)
  if (command.type !== 'run') throw new Error(`not a job: ${command.type}`)
  return command
}

describe('options of other launchers', () => {
  const same: [theirs: string, ours: string][] = [
    ['-machinefile h p', '--hostfile h p'],
    ['--machinefile h p', '--hostfile h p'],
    ['-hostfile h p', '--hostfile h p'],
    ['-hosts a:2,b p', '-H a:2,b p'],
    ['-w a,b p', '-H a,b p'],
    ['--nodelist=n[1-2] p', '-H n[1-2] p'],
    ['--ntasks 4 p', '-n 4 p'],
    ['--ntasks=4 p', '-n 4 p'],
    ['--nproc_per_node 2 p', '--ppn 2 p'],
    ['--standalone --nproc-per-node=2 p', '--ppn 2 p'],
    ['--nnodes=1 --nproc-per-node=auto p', 'p'],
    ['--npernode 2 p', '--ppn 2 p'],
    ['-perhost 2 p', '--ppn 2 p'],
    ['--ntasks-per-node=2 p', '--ppn 2 p'],
    ['--pernode p', '--ppn 1 p'],
    ['--map-by ppr:2:node p', '--ppn 2 p'],
    ['--map-by node:OVERSUBSCRIBE p', '--map-by node --oversubscribe p'],
    ['--bynode p', '--map-by node p'],
    ['-m cyclic p', '--map-by node p'],
    ['--bind-to hwthread p', '--bind-to core p'],
    ['--bind-to-core p', '--bind-to core p'],
    ['-O p', '--oversubscribe p'],
    ['-wd d p', '--wdir d p'],
    ['-wdir d p', '--wdir d p'],
    ['--chdir=d p', '--wdir d p'],
    ['-D d p', '--wdir d p'],
    ['-genv A 1 -env B x=y p', '-x A=1 -x B=x=y p'],
    ['-env A=1 p', '-x A=1 p'],
    ['-genvlist HOME,OMP p', '-x HOME -x OMP p'],
    ['--export=ALL,A=1 p', '-x A=1 p'],
    ['--tag-output p', '--label p'],
    ['-l p', '--label p'],
    ['-prepend-rank p', '--label p'],
    ['--timestamp-output p', '--timestamp p'],
    ['--output-filename logs p', '--output logs p'],
    ['--input none p', '--stdin none p'],
    ['--report-bindings --display-map p', '--display-map p'],
    ['--display bind p', '--display-map p'],
    ['-iface eth0 p', '--interface eth0 p'],
    ['--mca btl_tcp_if_include eth0 --mca oob_tcp_if_include eth0 p', '--interface eth0 p'],
    [`--app ${PROGRAMS}`, '-n 1 master.js AB :x : -n 3 -x A=1 worker.js'],
    [`--label -configfile ${PROGRAMS}`, '--label -n 1 master.js AB :x : -n 3 -x A=1 worker.js'],
    ['--host a -n 1 p : --host a -n 1 q', '--host a -n 1 p : -n 1 q'],
    ['-f h -n 1 p : -f h -n 1 q', '-f h -n 1 p : -n 1 q'],
    ['--max-restarts 3 p', '--restarts 3 p'],
    ['-n 2 -np 2 p', '-n 2 p'],
  ]
  for (const [theirs, ours] of same)
    it(`takes ${theirs} for ${ours}`, () => {
      const expected = JSON.stringify(run(ours)).replace('"AB"', '"a b"')
      expect(JSON.stringify(run(theirs)).replace(/"notes":.*/, '')).to.equal(expected.replace(/"notes":.*/, ''))
    })

  it('prints the version for -V', () => {
    expect(parseCommandLine(['-V'], surroundings)).to.deep.equal({ type: 'version' })
  })

  for (const line of [
    '--allow-run-as-root',
    '--use-hwthread-cpus',
    '--cpus-per-task=1',
    '--prefix /opt/ompi',
    '-q',
    '-genvall',
    '--rank-by slot',
    '--mca btl self,tcp',
    '--merge-stderr-to-stdout',
    '--mpi=pmi2',
    '--master_port 29500',
  ])
    it(`goes on without ${line}, and says so`, () => {
      const { options, notes } = run(`${line} -n 2 p a`)
      expect(options).to.deep.equal(run('-n 2 p a').options)
      expect(notes).to.have.length(1)
      expect(notes[0])
        .to.match(/^[^\n]+ is ignored: [^\n]+$/)
        .and.include(line.split(' ')[0])
    })

  const refusals: [line: string, message: RegExp][] = [
    ['-c 4 p', /^-c 4 is no option of zmpirun: .*-n/],
    ['--ranks 4 p', /^--ranks 4 is no option of zmpirun: the number of ranks stands after -n$/],
    ['--jobs 4 p', /after -n$/],
    ['-p 4 p', /-n$/],
    ['-p debug p', /salloc/],
    ['--rankfile f p', /^--rankfile f is no option .*-H a:2,b:1/],
    ['--nooversubscribe p', /^--nooversubscribe is no option .*-n/],
    ['-np4 p', /^unknown option -np4: write -np 4$/],
    ['--np4 p', /^unknown option --np4: write -np 4$/],
    ['-n4 p', /^unknown option -n4: write -n 4$/],
    ['-o out.txt p', /--output DIR/],
    ['--stack-size=2000 p', /zmpirun -n 2 node --stack-size=2000 program\.js$/],
    ['--trace_gc p', /zmpirun -n 2 node --trace_gc program\.js$/],
    ['--test p', /^unknown option --test: .*zmpirun -n 2 node --test program\.js$/],
    ['--machinfile h p', /^unknown option --machinfile: did you mean --hostfile\?$/],
    ['--cpu-bind sockets p', /^unknown option --cpu-bind: did you mean --bind-to\?$/],
    ['--ntask 2 p', /^unknown option --ntask: did you mean -n\?$/],
    ['--rnaks 2 p', /^unknown option --rnaks: the number of ranks stands after -n$/],
    ['--inspct p', /^unknown option --inspct: did you mean --inspect\?$/],
    ['--max-old-space=100 p', /^unknown option --max-old-space: did you mean --max-old-space-size\?$/],
    ['-genv A', /^-genv needs 2 values$/],
    ['--mca btl', /^--mca needs 2 values$/],
    ['--npernode two p', /^--ppn "two": must be a whole number/],
    ['--host a -n 1 p : --host b -n 1 q', /--host a and b: all programs .* as --host a,b$/],
    ['-f a -n 1 p : -f b -n 1 q', /^--hostfile is given twice: "a" and "b"$/],
  ]
  for (const [line, message] of refusals)
    it(`names what there is instead of ${line}`, () => {
      expect(() => run(line)).to.throw(UsageError, message)
    })

  it('passes options of Node on to Node, beside those of the environment', () => {
    const variable = (line: string, own = '') =>
      (
        parseCommandLine(line.split(' '), { ...surroundings, environment: { NODE_OPTIONS: own } }) as {
          options: LaunchOptions
        }
      ).options.applications[0]?.environment['NODE_OPTIONS']
    expect(variable('-n 1 --inspect p.mjs')).to.equal('--inspect')
    expect(variable('--max-old-space-size=4096 -n 2 -r ./a.cjs p.mjs', '--no-warnings')).to.equal(
      '--no-warnings --max-old-space-size=4096 --require=./a.cjs',
    )
  })

  const hints: [line: string, hint: RegExp][] = [
    ['--output tag p', /^--output tag: .*--label$/],
    ['--output dir=logs p', /^--output dir=logs: .*--output logs$/],
    ['--output logs:merge p', /^--output logs:merge: /],
    ['--output out.txt p', /> FILE$/],
    ['--output out-%t.txt p', /> FILE$/],
    ['p.ts -n 3', /^"-n 3" stands after p\.ts, which gets it; .* zmpirun -n 3 p\.ts$/],
  ]
  for (const [line, hint] of hints)
    it(`keeps the meaning of ${line}, and says which option may be meant`, () => {
      const { notes } = run(line)
      expect(notes).to.have.length(1)
      expect(notes[0]).to.match(hint)
    })

  it('says nothing of arguments that a program is meant to get', () => {
    for (const line of ['-n 2 p.ts -n 3', 'p.ts -n x', '--ppn 2 p.ts -n 3', '--output logs p'])
      expect(run(line).notes, line).to.deep.equal([])
  })

  it('gives a lone colon to the program after --single', () => {
    const [application, ...others] = run('-n 2 --single p a : -n b').options.applications
    expect([application?.arguments, others]).to.deep.equal([['a', ':', '-n', 'b'], []])
  })

  it('reads the variables of options that are not given, and takes an empty one for none', () => {
    const options = (environment: Record<string, string>, ...words: string[]) =>
      (parseCommandLine([...words, 'p'], { ...surroundings, environment }) as { options: LaunchOptions }).options
    expect(options({ ZMPI_TRANSPORT: 'zmq', ZMPI_LEASE: '9' })).to.include({ transport: 'zmq', lease: 9 })
    expect(options({ ZMPI_TRANSPORT: 'zmq' }, '--transport', 'shm')).to.include({ transport: 'shm' })
    expect(options({ ZMPI_TRANSPORT: '', ZMPI_LEASE: '' })).to.include({ transport: 'auto', lease: 5 })
    expect(() => options({ ZMPI_TRANSPORT: 'tcp' })).to.throw(UsageError, 'ZMPI_TRANSPORT is "tcp"; legal: auto')
    expect(options({ ZMPI_KILL_GRACE: '600' })).to.include({ killGrace: 600 })
    expect(options({ ZMPI_KILL_GRACE: '' })).to.include({ killGrace: undefined })
    expect(() => options({ ZMPI_KILL_GRACE: '1m' })).to.throw(UsageError, 'ZMPI_KILL_GRACE is "1m"; legal: seconds')
    expect(() => options({ ZMPI_LEASE: 'long' })).to.throw(UsageError, 'ZMPI_LEASE is "long"; legal: seconds')
  })
})
