/**
 * Compiles TypeScript files that Node cannot run, such as those that have an `enum`.
 *
 * Loading the compiler takes longer than most files, so the JavaScript is kept in the user's cache directory, by a hash of all that it
 * depends on. Several processes may read and write there at the same time.
 */
import type { Options, TransformOutput, transformSync } from '@swc/wasm-typescript'
import { readFileSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { compileFunction } from 'node:vm'
import { cacheDirectory, makeDirectory } from '../directories.ts'
import { jsonOf, ownRandom } from '../globals.ts'

type ModuleFormat = 'module' | 'commonjs'

/** The version of swc. Another one may compile differently. */
export const SWC_VERSION = '1.16.32'
/** Most files that are kept. */
const MOST_KEPT = 1000

const COMMENT_OR_TEXT = /\/\*[^]*?\*\/|\/\/.*|'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*"/g
const IMPORT_REQUIRE = /\bimport\s+[^\s=]+\s*=\s*require\b/
/** `enum`, `namespace`, `module`, `import x = …`, and parameters of a constructor that are properties. */
const MORE_THAN_TYPES =
  /\b(?:enum|namespace|module)\s+[\w$]+[^{;=]*\{|\bimport\s+[\w$]+\s*=|\bconstructor\s*\([^{]*\b(?:public|private|protected|readonly|override)\s/
const NAMED_IMPORT = /\bimport\b(?!\s+type\b)([^;()]*?)\bfrom\b/g

/** Stands before the source map at the end of JavaScript whose lines are not those of the file. */
const MAP = '\n//# sourceMappingURL=data:application/json;base64,'

export function hasSourceMap(javascript: string): boolean {
  return javascript.includes(MAP)
}

/** Node keeps a type that is imported like a value. So each imported name must be used in a way that only values have. */
export function needsCompiler(source: string): boolean {
  const code = source.replace(COMMENT_OR_TEXT, (text) => (text.startsWith('/') ? ' ' : "''"))
  if (MORE_THAN_TYPES.test(code)) return true
  const names = [...code.matchAll(NAMED_IMPORT)].flatMap(([, clause = '']) =>
    clause
      .split(/[{},]/)
      .map((part) => part.trim())
      .filter((part) => part !== '' && !/^(?:type\s|\*)/.test(part))
      .map((part) => part.replace(/^.*\sas\s+/s, '').replaceAll('$', String.raw`\$`)),
  )
  const isValue = (name: string): boolean => new RegExp(String.raw`(?<![\w$.]|[:<|&]\s*)${name}\s*[.(]`).test(code)
  return !names.every(isValue)
}

/** Whether a file is an ES module or CommonJS, as far as its name, its package and its imports tell. */
export function knownFormat(file: string, source: string): ModuleFormat | undefined {
  if (file.endsWith('.mts')) return 'module'
  if (file.endsWith('.cts')) return 'commonjs'
  // `npm init` makes packages of the type `commonjs`. As with the TypeScript compiler, `import` works there, too.
  return isInModulePackage(dirname(file)) || /^(?:import\s*['"{*]|export\s+(?!type\b|interface\b))/m.test(source)
    ? 'module'
    : undefined
}

/** Whether the nearest package.json makes the files of a directory ES modules. */
function isInModulePackage(directory: string): boolean {
  try {
    return (JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8')) as { type?: unknown }).type === 'module'
  } catch {
    return (
      directory !== dirname(directory) && !directory.endsWith('/node_modules') && isInModulePackage(dirname(directory))
    )
  }
}

/** Returns a source map, too, if the lines have moved. Throws a SyntaxError as Node does, with ERR_INVALID_TYPESCRIPT_SYNTAX. */
export function compileFile(file: string, source: string): { readonly source: string; readonly format: ModuleFormat } {
  const known = knownFormat(file, source)
  const { createHash } = process.getBuiltinModule('node:crypto')
  const key = createHash('sha256').update(`${file}\n${known}\n${source}`).digest('hex')
  const directory = cacheDirectory(process.env, `typescript-${SWC_VERSION}`)
  const kept = directory === undefined ? undefined : readKept(join(directory, key))
  const javascript = kept ?? compile(file, source, known)
  if (kept === undefined && directory !== undefined) keep(directory, key, javascript)
  return { source: javascript, format: known ?? formatOf(javascript) }
}

function compile(file: string, source: string, known: ModuleFormat | undefined): string {
  const { transformSync: transform } = createRequire(import.meta.url)('@swc/wasm-typescript') as {
    readonly transformSync: typeof transformSync
  }
  const run = (options: Options = {}): TransformOutput =>
    transform(source, { mode: 'transform', filename: file, sourceMap: true, ...options })
  try {
    // Blanks in the place of types keep lines and columns.
    if (!needsCompiler(source)) return `${transform(source, { mode: 'strip-only', filename: file }).code}\n`
    let output = run()
    // An ES module has no `require` of its own.
    if (IMPORT_REQUIRE.test(source) && (known ?? formatOf(output.code)) === 'module')
      output = run({ transform: { importExportAssignConfig: 'NodeNext' } })
    const map = { ...(JSON.parse(output.map ?? '{}') as object), sources: [pathToFileURL(file).href] }
    const encoded = Buffer.from(jsonOf(map)).toString('base64')
    return `${output.code}${MAP}${encoded}\n`
  } catch (error) {
    throw refusal(error, file)
  }
}

/** Code that does not compile as the body of a CommonJS module has import, export or await at its top. */
function formatOf(javascript: string): ModuleFormat {
  try {
    compileFunction(javascript, ['exports', 'require', 'module', '__filename', '__dirname'])
    return 'commonjs'
  } catch {
    return 'module'
  }
}

/** swc throws objects that are no errors. */
function refusal(error: unknown, file: string): unknown {
  const { message, snippet, startLine } = error as { message: string; snippet: string; startLine: number }
  if (typeof snippet !== 'string') return error
  const [place, lines] = [`${file}:${startLine}`, snippet.replace(/^\n|\n$/g, '')]
  const syntaxError = new SyntaxError(`${message}\n${place}\n${lines}`)
  // As Node shows an error of syntax. The frames would be the loader's.
  syntaxError.stack = `${place}\n${lines}\n\nSyntaxError: ${message}\n    at ${place}`
  return Object.assign(syntaxError, { code: 'ERR_INVALID_TYPESCRIPT_SYNTAX' })
}

/** Undefined if there is no such file, or it is not whole: it ends with a new line. */
function readKept(path: string): string | undefined {
  try {
    const text = readFileSync(path, 'utf8')
    return text.endsWith('\n') && !text.includes('\0') ? text : undefined
  } catch {
    return undefined
  }
}

function keep(directory: string, key: string, javascript: string): void {
  // Hosts and containers may share the directory, and their processes may have the same id.
  const draft = join(directory, `${key}.${ownRandom()}`)
  try {
    makeDirectory(directory, 0o700)
    if (readdirSync(directory).length > MOST_KEPT) rmSync(directory, { recursive: true })
    makeDirectory(directory, 0o700)
    writeFileSync(draft, javascript)
    renameSync(draft, join(directory, key))
  } catch {
    // The disk may be full. The next process compiles it again.
  }
}
