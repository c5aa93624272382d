/** How messages write counts, ranks, tables and commands. */
import { isWindows, quoteForWindows } from './protocol/windows.ts'

/** `1 message`, `3 messages` */
export function counted(number: number, noun: string): string {
  return `${number} ${noun}${number === 1 ? '' : 's'}`
}

/** `0–2, 5` */
export function rangesText(numbers: readonly number[]): string {
  const ranges: [number, number][] = []
  for (const number of [...new Set(numbers)].toSorted((a, b) => a - b)) {
    const last = ranges.at(-1)
    if (last !== undefined && last[1] === number - 1) last[1] = number
    else ranges.push([number, number])
  }
  return ranges.map(([first, last]) => (first === last ? `${first}` : `${first}–${last}`)).join(', ')
}

/** `rank 3`, `ranks 0–2, 5` */
export function ranksText(ranks: readonly number[]): string {
  return `rank${ranks.length === 1 ? '' : 's'} ${rangesText(ranks)}`
}

/** At most `most` lines, and how many more there are. */
export function shortened(lines: readonly string[], most: number): readonly string[] {
  return lines.length <= most ? lines : [...lines.slice(0, most), `… and ${lines.length - most} more`]
}

/** The rows of a table as lines with equal columns. */
export function columns(rows: readonly (readonly string[])[], pad: 'padStart' | 'padEnd' = 'padEnd'): string[] {
  const widths = (rows[0] ?? []).map((_, column) =>
    rows.reduce((width, row) => Math.max(width, row[column]?.length ?? 0), 0),
  )
  return rows.map((row) =>
    row
      .map((cell, column) => cell[pad](widths[column] ?? 0))
      .join('  ')
      .trimEnd(),
  )
}

/** Quotes one word for a POSIX shell, if necessary. */
export function quoteForShell(word: string): string {
  if (isWindows) return quoteForWindows(word)
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`
}

/** In NODE_OPTIONS, only double quotes hold a word together. */
export function quoteForNodeOptions(word: string): string {
  return /[\s"\\]/.test(word) ? `"${word.replaceAll(/["\\]/g, '\\$&')}"` : word
}
