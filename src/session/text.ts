/**
 * Functions as text. A program sends the source text of a function to the ranks, and each compiles it. The function keeps its lines, so
 * stacks and reports name the place where it stands in the program.
 */
import { existsSync, readFileSync } from 'node:fs'
import { isBuiltin } from 'node:module'
import { pathToFileURL } from 'node:url'
import { Script, constants } from 'node:vm'
import { readOr, show } from '../errors.ts'
import { fileNameOf, parseFrame } from '../stacks.ts'

export interface FunctionText {
  readonly text: string
  /** The file where it stands, as stacks name it. */
  readonly file: string
  /** Its first line there, from 1. */
  readonly line: number
}

type AnyFunction = (...values: unknown[]) => unknown

/** Results of a function for its latest texts, since programs pass the same functions again and again. */
function remembering<T>(make: (...key: readonly string[]) => T): (...key: readonly string[]) => T {
  const known = new Map<string, T>()
  return (...key) => {
    const name = key.join('\n')
    const found = known.get(name) ?? make(...key)
    if (known.size >= KEPT) known.clear()
    known.set(name, found)
    return found
  }
}

const KEPT = 256

/** @param stack of the call to which the function was passed, first the line of the program */
export function textOf(work: unknown, stack: string): FunctionText {
  if (typeof work !== 'function') throw new TypeError(`work is ${show(work)}; legal: a function`)
  const text = String(work)
  if (/\{\s*\[native code\]\s*\}$/.test(text))
    throw new TypeError(
      `work is ${work.name || 'a function'}, which is bound or built in and has no text for the ranks; legal: a function that calls it`,
    )
  const { file = 'run', line = 1 } = stack.split('\n').map(parseFrame).find(Boolean) ?? {}
  // A name of a script must have neither spaces nor quotes.
  return { text, file: file.replaceAll(/[\s'"]/g, encodeURIComponent), line: lineOf(text, file, String(line)) }
}

/** `run() at notebook.ts:12` */
export function placeOfRun({ file, line }: FunctionText): string {
  return `run() at ${fileNameOf(file)}:${line}`
}

/** The line where a function begins. Most stand where they are passed; others are looked for in the file. */
const lineOf = remembering((text = '', file = '', line) => {
  const call = Number(line)
  let lines: string[] = []
  try {
    lines = readFileSync(file.startsWith('file:') ? new URL(file) : file, 'utf8').split('\n')
  } catch {
    // It was typed into a REPL.
  }
  const find = (beginning: string, from: number, to?: number): number =>
    lines.slice(from, to).findIndex((each) => each.replaceAll(/\s/g, '').includes(beginning)) + 1
  const dense = text.replaceAll(/\s/g, '')
  // The text has no types. Formatters break lines between a call and its function.
  const [beginning = ''] = /^[^,:)=]*/.exec(dense) ?? []
  const near = find(beginning, call - 1, call + 2)
  return near > 0 ? call - 1 + near : find(dense.slice(0, 20), 0) || call
})

const IMPORT: FunctionText = { text: '(path) => import(path)', file: 'zmpi', line: 1 }

/** Compilers put calls of these into functions. */
const HELPERS = {
  /** Of esbuild and tsx. */
  __name: (work: AnyFunction, value: string): AnyFunction =>
    Object.defineProperty(work, 'name', { value, configurable: true }),
  /** Of tsc, for `import(path)` under `rewriteRelativeImportExtensions`. */
  __rewriteRelativeImportExtension: (path: unknown): unknown =>
    typeof path === 'string' ? path.replace(/^(\.\.?\/.*\.[cm]?)ts$/, '$1js') : path,
  /** Of vitest, for every `import()`. It writes the path of a file from its root, which is the working directory, or behind `/@fs`. */
  __vite_ssr_dynamic_import__: (given: unknown): unknown => {
    const path = String(given).replace(/^\/@fs\//, '/')
    return makeFunction(IMPORT)(path.startsWith('/') && existsSync(`.${path}`) ? `.${path}` : path)
  },
}

/** Makes the function in this process. It sees globals, and no name from outside of it. */
export function makeFunction({ text, file, line }: FunctionText): AnyFunction {
  const directory = readOr('', () => process.cwd())
  return scriptOf(text, file, String(line), directory)(HELPERS)
}

const scriptOf = remembering((text = '', file = '', line, directory = '') => {
  // Relative paths of `import()` start from this name. Without one, Node would run each imported module as the main module.
  const filename = pathToFileURL(`${directory}/`).href
  const make = (expression: string) => {
    const source = `'use strict';({${Object.keys(HELPERS).join()}})=>${'\n'.repeat(Number(line) - 1)}(${expression}\n)\n//# sourceURL=${file}`
    const script = new Script(source, { filename, importModuleDynamically: constants.USE_MAIN_CONTEXT_DEFAULT_LOADER })
    return script.runInThisContext() as (helpers: typeof HELPERS) => AnyFunction
  }
  try {
    return make(text)
  } catch (error) {
    try {
      // `name() {}` is a method of an object.
      return make(`Object.values({${text}})[0]`)
    } catch {
      throw error
    }
  }
})

/** Node warns once that this option of `vm` may change. Call it before any function of the program runs. */
export async function prepareCompiler(): Promise<void> {
  const listeners = process.rawListeners('warning') as ((warning: Error) => void)[]
  process.removeAllListeners('warning')
  await makeFunction(IMPORT)('node:path')
  await new Promise((resolve) => setImmediate(resolve))
  for (const listener of listeners) process.on('warning', listener)
}

/** Says what to do about a name that the function has from outside. @param tools the names that it can take from its first argument */
export function explainName(error: unknown, { file }: FunctionText, tools: object): unknown {
  if (!(error instanceof ReferenceError) || !String(error.stack).split('\n')[1]?.includes(file)) return error
  const [message, name = ''] = /^([\w$]+) is not defined$/.exec(error.message) ?? []
  if (message === undefined) return error
  error.message = `${message}: the ranks have only the text of the function; ${adviceOn(name, tools)}`
  error.stack = String(error.stack).replace(message, error.message)
  return error
}

function adviceOn(name: string, tools: object): string {
  if (Object.hasOwn(tools, name)) return `take it from the first argument, ({ ${name} }) => …, or pass it as a value`
  if (name === 'require') return 'load a module by await import(…)'
  if (isBuiltin(name)) return `write await import('node:${name}'), or pass it as a value`
  if (name.startsWith('cov_')) return 'istanbul has added this name: measure coverage by V8, as c8 does'
  if (/^__(?!(dir|file)name$)/.test(name))
    return 'if a compiler has added this name, let it leave await, import() and all other syntax of the function as it is'
  return `pass it as a value: run((tools, ${name}) => …, ${name})`
}
