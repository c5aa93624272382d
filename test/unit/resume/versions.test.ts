import { expect } from 'chai'
import { choose, latestOf, noteName, partName, unneeded, type StatePart } from '../../../src/resume/versions.ts'
import { Random } from '../../support/random.ts'

const RUNS = ['0000000a', '0000000b', '0000000c']

/** Files as several runs may leave them, with gaps. */
function scatter(random: Random): { names: string[]; parts: StatePart[] } {
  const names: string[] = []
  const parts: StatePart[] = []
  let version = 0
  let before: StatePart['before'] = null
  for (const run of RUNS.slice(0, 1 + random.below(3))) {
    if (before !== null && random.chance(0.8)) names.push(noteName(before[0], run, 'begun'))
    const size = 1 + random.below(3)
    for (let saves = random.below(4); saves > 0; saves--) {
      version++
      const left = Array.from({ length: size }, (_, rank) => rank).filter(() => random.chance(0.85))
      for (const rank of left) parts.push({ version, run, rank, parts: size, step: version, before })
      if (random.chance(0.5)) names.push(noteName(version, run, 'complete'))
      if (left.length === size) before = [version, run]
    }
  }
  if (random.chance(0.1)) names.push(`${random.below(version + 1)}.done`)
  return { names: [...names, ...parts.map(partName)], parts }
}

/** Tries every version, from the highest number down. */
function chooseSlowly(names: readonly string[], parts: readonly StatePart[]): string {
  const done = Math.max(0, ...names.filter((name) => name.endsWith('.done')).map((name) => Number.parseInt(name, 10)))
  const complete: string[] = []
  for (let version = latestOf(names); version > done; version--)
    for (const run of RUNS) {
      const own = parts.filter((part) => part.version === version && part.run === run)
      const size = own[0]?.parts ?? 0
      if (size > 0 && Array.from({ length: size }, (_, rank) => own.some((part) => part.rank === rank)).every(Boolean))
        complete.push(`${version} ${run}`)
    }
  if (complete.length > 0) {
    const attempts = names.filter(
      (name) => name.endsWith('.begun') && name.startsWith(`${complete[0]?.split(' ')[0]}-`),
    )
    return (attempts.length >= 2 ? complete[1] : undefined) ?? (complete[0] as string)
  }
  const wasOne =
    names.some((name) => /begun|complete/.test(name) && Number.parseInt(name, 10) > done) ||
    parts.some(({ version, before }) => version > done && (before?.[0] ?? 0) > done)
  return wasOne ? 'missing' : 'first'
}

describe('versions of a state', () => {
  it('are chosen as a slow search does', () => {
    const seen = new Set<string>()
    for (let seed = 0; seed < 5000; seed++) {
      const { names, parts } = scatter(new Random(seed))
      const choice = choose(names, parts)
      const [first] = choice.kind === 'version' ? choice.parts : []
      const chosen = first === undefined ? choice.kind : `${first.version} ${first.run}`
      expect(chosen, `seed ${seed}: ${names.join(' ')}`).to.equal(chooseSlowly(names, parts))
      seen.add(choice.kind)
    }
    expect([...seen]).to.have.members(['first', 'version', 'missing'])
  })

  it('stay if they are the newest, or the one before it, and nothing else of a state does', () => {
    const kept = [
      '5-0000000b-0.part',
      '5-0000000b-1.part',
      '5-0000000b.complete',
      '3-0000000a-0.part',
      'notes.txt',
      'lock',
    ]
    const old = [
      '4-0000000a-0.part',
      '4-0000000b-0.new',
      '3-0000000b.begun',
      '2-0000000a-0.part',
      '1.done',
      '0000000a-0.host',
    ]
    expect(unneeded([...old, ...kept], 5, '0000000b', [3, '0000000a'])).to.deep.equal(old)
  })

  it('leave the files of the program alone', () => {
    const names = ['0.part', '1.new', '2.complete', '1-0000000a.part', 'my.host', 'notes.txt']
    expect(unneeded(names, 5, '0000000b', null)).to.deep.equal([])
    expect(choose(names, [])).to.deep.equal({ kind: 'first', isDone: false })
  })

  it('need one part only, if that is all there is to them', () => {
    const part: StatePart = { version: 1, run: '0000000a', rank: 3, parts: 1, step: 0, before: null }
    expect(choose([partName(part)], [part])).to.deep.equal({ kind: 'version', parts: [part], newest: 1, missing: [] })
  })
})
