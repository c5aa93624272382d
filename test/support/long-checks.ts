/** For the checks that run for minutes or hours, such as `npm run chaos`: their options and their output. */

/** Milliseconds between two lines that show progress. */
const PROGRESS_TIME = 60_000

const NUMBERS = {
  time: { legal: 'a number above 0', form: /^(?=.*[1-9])\d*\.?\d+$/ },
  count: { legal: 'a whole number from 1 on', form: /^0*[1-9]\d*$/ },
  whole: { legal: 'a whole number from 0 on', form: /^\d+$/ },
}

export const say = (line: string): void => void process.stdout.write(`${line}\n`)

/** Returns what `read` makes of the command line. After `--help` or a wrong option, it prints the usage and ends the process. */
export function readOptions<T>(usage: string, read: () => T): T {
  if (process.argv.some((word) => word === '--help' || word === '-h')) {
    process.stdout.write(usage)
    process.exit()
  }
  try {
    return read()
  } catch (error) {
    if (!(error instanceof TypeError || error instanceof RangeError)) throw error
    process.stderr.write(`${error.message}\n\n${usage}`)
    process.exit(2)
  }
}

/** The number that an option states. Throws for any other text, because a check with NaN rounds does nothing and passes. */
export function numberOf(option: string, text: string, kind: keyof typeof NUMBERS): number {
  const { legal, form } = NUMBERS[kind]
  if (!form.test(text)) throw new RangeError(`--${option} is '${text}'; legal: ${legal}`)
  return Number(text)
}

/** Returns a function that the check calls often with its progress. That function prints one line a minute. */
export function startProgress(print = say, now = (): number => performance.now()): (progress: string) => void {
  const start = now()
  let minutes = 0
  return (progress) => {
    const past = Math.floor((now() - start) / PROGRESS_TIME)
    if (past > minutes) print(`after ${past} min: ${progress}`)
    minutes = past
  }
}
