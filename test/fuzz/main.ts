/** `npm run fuzz`: nonsense for everything that reads what others have made. */
import { randomInt } from 'node:crypto'
import { parseArgs } from 'node:util'
import { numberOf, readOptions, say, startProgress } from '../support/long-checks.ts'
import { fuzz } from './fuzz.ts'

const USAGE = `npm run fuzz -- [options]

  --cases N    how many (1000000)
  --seed S     (random)
  --case K     only this one, as a failure names it
`

/** Cases between two looks at the memory. */
const BATCH = 20_000
/** MiB by which the memory may differ between the first tenth and the end. */
const MARGIN = 64

function memory(): number {
  globalThis.gc?.()
  return process.memoryUsage().rss / 2 ** 20
}

const { seed, first, cases } = readOptions(USAGE, () => {
  const { values } = parseArgs({
    options: {
      cases: { type: 'string', default: '1000000' },
      seed: { type: 'string', default: String(randomInt(2 ** 31)) },
      case: { type: 'string' },
    },
  })
  return {
    seed: numberOf('seed', values.seed, 'whole'),
    first: numberOf('case', values.case ?? '0', 'whole'),
    cases: values.case === undefined ? numberOf('cases', values.cases, 'count') : 1,
  }
})

function main(): boolean {
  say(`seed ${seed}`)
  const started = performance.now()
  const showProgress = startProgress()
  let early = 0
  for (let done = 0; done < cases; done += BATCH) {
    showProgress(`${done} cases`)
    const failure = fuzz(seed, first + done, Math.min(BATCH, cases - done))
    if (failure !== undefined) {
      say(`FAILED: case ${failure.case}, ${failure.target}: ${failure.reason}`)
      say(`again: npm run fuzz -- --seed ${seed} --case ${failure.case}`)
      return false
    }
    if (done >= cases / 10 && early === 0) early = memory()
  }
  const late = memory()
  const seconds = ((performance.now() - started) / 1000).toFixed(0)
  const isLevel = early === 0 || late - early < MARGIN
  const outcome = isLevel ? 'nothing found' : 'FAILED: memory grows'
  say(
    `${cases} cases in ${seconds} s, ${outcome}; ${early.toFixed(0)} MiB after a tenth, ${late.toFixed(0)} at the end`,
  )
  if (!isLevel) say(`again: npm run fuzz -- --seed ${seed} --cases ${cases}`)
  return isLevel
}

process.exitCode = main() ? 0 : 1
