/**
 * `rows`: a CSV file that all ranks read together. A quote opens a field only as its first character. In a quoted field, two quotes
 * stand for one.
 *
 * A line end within quotes does not end a row, and whether a line begins within quotes depends on all that comes before. So each
 * rank follows the quotes of its part twice: as if the part began outside quotes, and as if inside. Then the ranks tell each other
 * the results, and each knows where its first row begins.
 */
import { inspect } from 'node:util'
import { refusal } from '../errors.ts'
import { world, type Communicator } from '../index.ts'
import type { MissingOptions } from '../nearest.ts'
import { copyText, needsCopies, readTogether, WHOLE_FILE, type TextFile } from './lines.ts'
import { checkCall } from './calls.ts'

export interface TableOptions<Name extends string = string> {
  /** The line with the names, from 1. @default the first row */
  header?: number | undefined
  /** The names, if the file has none. With `header`, they replace that line's. */
  columns?: readonly Name[] | undefined
  /** One ASCII character. @default the most frequent of `,`, `;` and tab in the first row */
  separator?: string | undefined
  /** A name that `TextDecoder` knows, such as `latin1`, except UTF-16 and ISO-2022-JP. @default utf-8 */
  encoding?: string | undefined
}

const ARE_TEXT = 'all values are text, so convert them by Number(value)'
const IGNORED: MissingOptions = {
  comment: 'name the line with the names by header, and remove other comments from the file',
  quote: 'only " quotes a field',
  cast: ARE_TEXT,
  dynamicTyping: ARE_TEXT,
  trim: 'values keep their spaces, so call value.trim()',
  limit: WHOLE_FILE,
}

/**
 * This rank's share of the rows of a CSV file, as objects with the names of the header. The values are text. Every rank of the
 * communicator makes the same call. The loops need not run in step.
 *
 * @example for await (const { city, amount } of rows('sales.csv')) add(city, Number(amount))
 */
export function rows<Name extends string = string>(
  path: string | URL,
  options: TableOptions<Name> = {},
  communicator: Communicator = world,
): AsyncIterableIterator<Record<Name, string>> {
  checkCall('rows(path', options, ['header', 'columns', 'separator', 'encoding'], communicator, IGNORED)
  const layout = checkLayout(options)
  return readTogether(
    'rows',
    path,
    options.encoding,
    communicator,
    async (file, own) => {
      const { table, begin } = await readHeader(file, layout)
      const [from, to] = await file.share(begin, own)
      const scanAs = (isWithinQuotes: boolean) =>
        new QuoteScan(isWithinQuotes, from, to, table.separators, file.encoding)
      const [outside, within] = [scanAs(false), scanAs(true)]
      for await (const { bytes, position } of file.pieces(from, to))
        for (const scan of [outside, within]) scan.push(bytes, position)
      return { table, quotes: [outside.quotes, within.quotes] as const }
    },
    async function* (file, parts) {
      const { rank } = communicator
      const { starts, wrong } = joinQuotes(parts.map(({ quotes }) => quotes))
      if (wrong !== undefined) throw await file.errorAt(wrong, 0, WRONG_QUOTES)
      const from = starts[rank]
      if (from === undefined) return
      const to = starts.find((start, other) => other > rank && start !== undefined) ?? file.size
      const { table } = parts[rank] as { readonly table: CsvTable }
      yield* parsed<Record<Name, string>>(file, from, to, (text, isLast, list) =>
        parseRows(text, isLast, table, list, needsCopies()),
      )
    },
  )
}

/** Returns a copy, because the program may change its options after the call. */
function checkLayout({ header, columns, separator }: TableOptions): TableOptions {
  if (header !== undefined && !(Number.isSafeInteger(header) && header >= 1))
    throw new RangeError(refusal('header', header, 'the number of the line with the names, from 1 on'))
  if (columns !== undefined) {
    if (!Array.isArray(columns) || columns.length === 0 || columns.some((name) => typeof name !== 'string'))
      throw new TypeError(`columns is ${inspect(columns)}; legal: an array of names`)
    const twice = duplicateOf(columns)
    if (twice !== undefined)
      throw new RangeError(`columns has the name ${JSON.stringify(twice)} twice; legal: one name for each column`)
  }
  if (separator !== undefined && (typeof separator !== 'string' || !/^[^"\r\n\x80-\uffff]$/.test(separator)))
    throw new TypeError(refusal('separator', separator, 'one ASCII character, but no quote and no line end'))
  return { header, columns: columns && [...columns], separator }
}

/**
 * Has the text from byte `from` on parsed. Returns what `parse` adds to its list, some of it at a time.
 * @param parse returns how many characters are done. The others come again, with more text.
 */
async function* parsed<T>(
  file: TextFile,
  from: number,
  to: number,
  parse: (text: string, isLast: boolean, list: T[]) => number,
): AsyncGenerator<T[], void> {
  /** Text that is not done begins so many line ends after a byte of the file. */
  let [known, position, lines, least] = ['', from, 0, 0]
  for await (const piece of file.texts(from, to)) {
    if (known === '') [position, lines] = [piece.position, 0]
    known += piece.text
    // A row that goes on is parsed again only when the text has doubled.
    if (known.length < least && !piece.isLast) continue
    const list: T[] = []
    let done: number
    try {
      done = parse(known, piece.isLast, list)
    } catch (error) {
      yield list
      throw error instanceof CsvError
        ? await file.errorAt(position, lines + linesIn(known, error.at), error.message)
        : error
    }
    yield list
    if (done < known.length) lines += linesIn(known, done)
    known = known.slice(done)
    least = 2 * known.length
  }
}

/** Bytes of the longest first line that names the separator, and characters after which the header must have ended. */
const [LONGEST_HINT, LONGEST_HEADER] = [9, 64 * 1024 * 1024]

/** The table, and the byte where its rows begin. */
async function readHeader(
  file: TextFile,
  { header, columns, separator }: TableOptions,
): Promise<{ readonly table: CsvTable; readonly begin: number }> {
  const { size } = file
  let { begin } = file
  // Excel writes and reads such a first line.
  for await (const { bytes } of file.pieces(begin, Math.min(size, begin + LONGEST_HINT))) {
    const [line = '', hint] = /^"?sep=([^\w"\r\n])"?\r?\n/i.exec(bytes.toString('latin1')) ?? []
    begin += line.length
    separator ??= hint
  }
  if (header !== undefined) {
    begin = Math.max(file.begin, (await file.countLines(0, size, header - 1)).end)
    if (begin === size)
      throw new RangeError(`header is ${header}; legal: the number of a line in the file, which has fewer`)
  }
  const headers = parsed<CsvHeader>(file, begin, size, (text, isLast, list) => {
    const found = parseHeader(text, isLast || text.length > LONGEST_HEADER, { header, columns, separator })
    if (found !== undefined) list.push(found)
    return 0
  })
  for await (const [table] of headers)
    if (table !== undefined) return { table, begin: (await file.countLines(begin, size, table.lines)).end }
  if (columns !== undefined) return { table: { columns, separators: SEPARATORS }, begin: size }
  throw await file.errorAt(begin, 0, 'the file is empty; legal: a line with names, or the names as columns')
}

const [QUOTE, NEWLINE, RETURN] = [34, 10, 13]

/** Without a separator there is one column. A row with any of these is too long then. */
export const SEPARATORS = ',;\t'

const WRONG_QUOTES =
  'a quoted value begins in this line, and text follows its last quote, or it has none; legal: "value", with "" for a quote within it'
const LONE_RETURN = 'a carriage return stands outside quotes; legal: lines that end with \\n or \\r\\n'

/** A mistake in a text, and the character where it begins. */
export class CsvError extends Error {
  readonly at: number

  constructor(message: string, at: number) {
    super(message)
    this.at = at
  }
}

/** Finds the values of the rows of one text, from its start to its end. */
class RowParser {
  /** The values of the latest row. */
  readonly values: string[] = []
  readonly #text: string
  readonly #isLast: boolean
  readonly #separator: Search
  /** Line ends, and further separators. */
  readonly #otherEnds: readonly Search[]
  /** It is kept, because it usually stays the same for a whole row. */
  #nextOtherEnd = -1

  /**
   * @param separators any of them separates two values
   * @param isLast whether the file ends with this text
   */
  constructor(text: string, separators: string, isLast: boolean) {
    this.#text = text
    this.#isLast = isLast
    this.#separator = new Search(text, separators.charAt(0))
    this.#otherEnds = Array.from(`${separators.slice(1)}\n\r`, (character) => new Search(text, character))
  }

  /** Parses the row that begins at `start`. Returns the index after it, or undefined if it goes on after the text. */
  parse(start: number): number | undefined {
    const text = this.#text
    const { values } = this
    for (let at = start, count = 0; ; at++) {
      const from = at
      if (at < text.length && text.charCodeAt(at) === QUOTE) {
        const first = text.indexOf('"', from + 1)
        at = first
        while (at !== -1 && text.charCodeAt(at + 1) === QUOTE) at = text.indexOf('"', at + 2)
        if (at === -1 && !this.#isLast) return undefined
        if (at === -1) throw new CsvError(WRONG_QUOTES, from)
        const value = text.slice(from + 1, at)
        values[count++] = at === first ? value : value.replaceAll('""', '"')
        if (this.#endOfValue(++at) !== at) throw new CsvError(WRONG_QUOTES, from)
      } else {
        at = this.#endOfValue(at)
        values[count++] = text.slice(from, at)
      }
      const code = at < text.length ? text.charCodeAt(at) : NEWLINE
      if (code !== NEWLINE && code !== RETURN) continue
      // V8 is slow to set a length, even to the same one.
      if (values.length !== count) values.length = count
      if (code === NEWLINE) return Math.min(at + 1, text.length)
      if (text.charCodeAt(at + 1) !== NEWLINE) throw new CsvError(LONE_RETURN, at)
      return at + 2
    }
  }

  /** The index of the first separator or line end from `from` on, or the length of the text. */
  #endOfValue(from: number): number {
    if (this.#nextOtherEnd < from) {
      this.#nextOtherEnd = this.#text.length
      for (const search of this.#otherEnds) this.#nextOtherEnd = Math.min(this.#nextOtherEnd, search.next(from))
    }
    return Math.min(this.#separator.next(from), this.#nextOtherEnd)
  }
}

/** Finds a character again and again, and reads the text only once. `indexOf` is much quicker than a loop over characters. */
class Search {
  readonly #text: string
  readonly #character: string
  #at = -1

  constructor(text: string, character: string) {
    this.#text = text
    this.#character = character
  }

  /** The first index of the character from `from` on, or the length of the text. `from` must never decrease. */
  next(from: number): number {
    if (this.#at < from) this.#at = this.#text.indexOf(this.#character, from)
    if (this.#at === -1) this.#at = this.#text.length
    return this.#at
  }
}

interface CsvTable {
  readonly columns: readonly string[]
  /** One character, or all of `SEPARATORS`. */
  readonly separators: string
}

/** V8 keeps more properties than these in a hash table. It is then several times quicker to fill an object that has no prototype yet. */
const MOST_FAST_COLUMNS = 1020

/**
 * Adds the rows of a text that begins with one to a list.
 * @param makesCopies the values do not keep the text in memory
 * @returns where the first row begins that goes on after the text
 * @throws CsvError for the row after these
 */
export function parseRows(
  text: string,
  isLast: boolean,
  { columns, separators }: CsvTable,
  list: Record<string, string>[],
  makesCopies = false,
): number {
  const isWide = columns.length > MOST_FAST_COLUMNS
  const template = Object.fromEntries(isWide ? [] : columns.map((name) => [name, '']))
  const parser = new RowParser(text, separators, isLast)
  const { values } = parser
  for (let at = 0, next: number | undefined; at < text.length; at = next) {
    next = parser.parse(at)
    if (next === undefined) return at
    // Only a line without any character is no row.
    if (values.length === 1 && values[0] === '' && text.charCodeAt(at) !== QUOTE) continue
    if (values.length !== columns.length) {
      const by = separators.length === 1 ? JSON.stringify(separators) : 'a comma, a semicolon or a tab'
      throw new CsvError(
        `the row has ${values.length} values, but there are ${columns.length} columns; next: see whether the names are in another line (header) and the separator is another than ${by} (separator)`,
        at,
      )
    }
    for (let i = 0; makesCopies && i < values.length; i++) values[i] = copyText(values[i] as string)
    const row: Record<string, string> = isWide ? Object.create(null) : { ...template }
    for (let i = 0; i < values.length; i++) row[columns[i] as string] = values[i] as string
    if (isWide) Object.setPrototypeOf(row, Object.prototype)
    list.push(row)
  }
  return text.length
}

function linesIn(text: string, end: number): number {
  let count = 0
  for (let at = text.indexOf('\n'); at !== -1 && at < end; at = text.indexOf('\n', at + 1)) count++
  return count
}

interface CsvHeader extends CsvTable {
  /** How many lines come before the rows. */
  readonly lines: number
}

/**
 * Finds the names and the separator in a text that begins with the header, or with the first row if there are `columns`.
 *
 * @returns undefined if the text has no whole row
 * @throws CsvError if there is no way to tell
 */
export function parseHeader(
  text: string,
  isLast: boolean,
  { header, columns, separator }: TableOptions,
): CsvHeader | undefined {
  const start = header === undefined ? text.search(/[^\r\n]|\r(?!\n)/) : 0
  const first = start === -1 ? undefined : new RowParser(text, separator ?? SEPARATORS, isLast).parse(start)
  if (first === undefined) return undefined
  const separators = separator ?? separatorOf(text.slice(start, first), start)
  const parser = new RowParser(text, separators, isLast)
  const end = parser.parse(start)
  if (end === undefined) return undefined
  const names = parser.values
  if (columns !== undefined && header === undefined) return { columns, separators, lines: 0 }
  const twice = columns === undefined ? duplicateOf(names) : undefined
  if (twice !== undefined)
    throw new CsvError(
      `the name ${JSON.stringify(twice)} occurs twice; next: give the names as columns, or the line with them as header`,
      start,
    )
  return { columns: columns ?? names, separators, lines: linesIn(text, end - 1) + 1 }
}

function duplicateOf(names: readonly string[]): string | undefined {
  const seen = new Set<string>()
  for (const name of names) {
    if (seen.has(name)) return name
    seen.add(name)
  }
  return undefined
}

function separatorOf(row: string, start: number): string {
  const outside = row.replaceAll(/(^|[,;\t])"[^"]*(?:""[^"]*)*"/g, '$1')
  const counts = SEPARATORS.split('').map((separator) => ({ separator, count: outside.split(separator).length - 1 }))
  const [most, next] = counts.toSorted((a, b) => b.count - a.count) as [(typeof counts)[0], (typeof counts)[0]]
  if (most.count === 0) return SEPARATORS
  if (most.count > next.count) return most.separator
  const both = `${JSON.stringify(most.separator)} and ${JSON.stringify(next.separator)}`
  throw new CsvError(`${both} are equally frequent; next: name the separator, such as { separator: ',' }`, start)
}

/** The quotes of a part of a file, if it begins outside of them, or within. Positions are bytes of the file. */
interface Quotes {
  /** Where the first row begins. */
  readonly start: number | undefined
  /** Where the value begins whose quotes are wrong; `EARLIER` if in an earlier part. */
  readonly wrong: number | undefined
  /** The same for the value that goes on after the part. */
  readonly open: number | undefined
}

const EARLIER = -1

/** The meanings of bytes outside quotes. A `LEAD` byte takes the next one, which may look like a separator. */
const [TEXT, SEPARATOR, LINE_END, LEAD] = [0, 1, 2, 3]
const [AT_START, IN_TEXT, IN_QUOTES, AFTER_QUOTE] = [0, 1, 2, 3]

/** The first bytes of characters whose second byte may be ASCII. */
function leadsOf(encoding: string): RegExp | undefined {
  if (encoding === 'shift_jis') return /[\x81-\x9f\xe0-\xfc]/
  return /^(gb|big5|euc-kr)/.test(encoding) ? /[\x81-\xfe]/ : undefined
}

/** Follows the quotes in the bytes `from` to `to` of a file, which are whole lines. */
export class QuoteScan {
  readonly #kinds: Uint8Array
  readonly #to: number
  #state: number
  #start: number | undefined
  #open = EARLIER
  #wrong: number | undefined

  constructor(isWithinQuotes: boolean, from: number, to: number, separators: string, encoding: string) {
    this.#to = to
    this.#state = isWithinQuotes ? IN_QUOTES : AT_START
    this.#start = isWithinQuotes ? undefined : from
    const leads = leadsOf(encoding)
    this.#kinds = Uint8Array.from({ length: 256 }, (_, byte) => {
      const character = String.fromCharCode(byte)
      return separators.includes(character) ? SEPARATOR : leads?.test(character) === true ? LEAD : TEXT
    })
    this.#kinds[NEWLINE] = LINE_END
  }

  /** Takes the next lines, which begin at byte `position` of the file. */
  push(bytes: Buffer, position: number): void {
    // Whole lines without quotes change nothing.
    if (this.#wrong !== undefined || !bytes.includes(QUOTE)) return
    const kinds = this.#kinds
    let state = this.#state
    for (let at = 0; at < bytes.length; at++) {
      const byte = bytes[at] as number
      const kind = kinds[byte]
      if (state === IN_QUOTES) {
        if (byte === QUOTE) state = AFTER_QUOTE
      } else if (byte === QUOTE && state !== IN_TEXT) {
        if (state === AT_START) this.#open = position + at
        state = IN_QUOTES
      } else if (kind === SEPARATOR) state = AT_START
      else if (kind === LINE_END) {
        state = AT_START
        this.#start ??= position + at + 1
      } else if (state === AFTER_QUOTE && byte !== RETURN) {
        this.#wrong = this.#open
        return
      } else {
        state = IN_TEXT
        if (kind === LEAD) at++
      }
    }
    this.#state = state
  }

  /** After all bytes. */
  get quotes(): Quotes {
    const start = this.#start !== undefined && this.#start < this.#to ? this.#start : undefined
    return { start, wrong: this.#wrong, open: this.#state === IN_QUOTES ? this.#open : undefined }
  }
}

/**
 * Joins the parts of a file.
 * @param parts each as if it began outside quotes, and as if within
 * @returns where the first row of each part begins, and where a value whose quotes are wrong
 */
export function joinQuotes(parts: readonly (readonly [outside: Quotes, within: Quotes])[]): {
  readonly starts: readonly (number | undefined)[]
  readonly wrong: number | undefined
} {
  const starts: (number | undefined)[] = []
  let open: number | undefined
  for (const [outside, within] of parts) {
    const quotes = open === undefined ? outside : within
    if (quotes.wrong !== undefined) return { starts, wrong: quotes.wrong === EARLIER ? open : quotes.wrong }
    starts.push(quotes.start)
    open = quotes.open === EARLIER ? open : quotes.open
  }
  return { starts, wrong: open }
}
