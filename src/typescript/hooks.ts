/**
 * Finds and loads the modules of a program: hooks for node:module's `registerHooks`, and for `register`, which runs them in
 * a thread of its own.
 */
import { readFileSync, statSync } from 'node:fs'
import Module, { createRequire, type LoadHook, type ResolveHook } from 'node:module'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { readOr } from '../errors.ts'
import { compileFile, hasSourceMap, knownFormat, needsCompiler, type ModuleFormat } from './compile.ts'

const TYPESCRIPT = /^file:[^?#]*\.[cm]?ts(?:[?#]|$)/

const [MAJOR = 0, MINOR = 0] = process.versions.node.split('.').map(Number)
/** Whether this Node removes types by itself, and does not warn of it. */
const REMOVES_TYPES =
  (process.features as { readonly typescript?: unknown }).typescript === 'strip' &&
  MAJOR !== 23 &&
  (MAJOR !== 24 || MINOR >= 3)

/** Whether Node has no hooks for CommonJS that serve TypeScript, so that `require` has to be extended. */
export const NEEDS_REQUIRE: boolean = MAJOR < 24

export const resolve: ResolveHook = (specifier, context, nextResolve) => {
  const retry = (error: unknown): ReturnType<typeof nextResolve> => {
    const url = elsewhere(specifier, context.parentURL, error)
    if (url === undefined) throw error
    return { url, shortCircuit: true }
  }
  try {
    const found = nextResolve(specifier, context)
    // In a thread of its own it is a promise.
    return found instanceof Promise ? found.catch(retry) : found
  } catch (error) {
    return retry(error)
  }
}

export const load: LoadHook = (url, context, nextLoad) => {
  // Those of packages are left to a loader that takes them, such as tsx. Node refuses them.
  if (!TYPESCRIPT.test(url) || url.includes('/node_modules/')) return nextLoad(url, context)
  const file = fileURLToPath(url)
  const text = readFileSync(file, 'utf8')
  const known = knownFormat(file, text)
  if (REMOVES_TYPES && known === 'module' && !needsCompiler(text))
    return nextLoad(url, { ...context, format: 'module-typescript' as ModuleFormat })
  const { source, format } = compileFile(file, text)
  // With its source, such a module would get a `require` that fails.
  if (format === 'commonjs' && NEEDS_REQUIRE) return { format, shortCircuit: true }
  if (hasSourceMap(source)) useSourceMaps()
  return { format, source, shortCircuit: true }
}

/** TypeScript lets an import leave these out. */
const ENDINGS = ['.ts', '.js', '/index.ts', '/index.js']

/**
 * Where a module is that was not found: `./file.ts` for `./file.js`, or for `./file` in TypeScript, and this zmpi for a program that
 * has none.
 */
export function elsewhere(specifier: string, from: string | undefined, error: unknown): string | undefined {
  const { code } = error as NodeJS.ErrnoException
  if (!/^(?:ERR_)?(?:MODULE_NOT_FOUND|UNSUPPORTED_DIR_IMPORT)$/.test(String(code))) return undefined
  if (/^zmpi(?:\/|$)/.test(specifier)) return pathToFileURL(createRequire(import.meta.url).resolve(specifier)).href
  const [, path, query] = /^((?:\.{0,2}\/|\.{1,2}$|file:)[^?#]*)(.*)$/.exec(specifier) ?? []
  if (path === undefined) return undefined
  const importer = from ?? 'file:'
  const completed = TYPESCRIPT.test(importer)
    ? ENDINGS.map((ending) => (path + ending).replace(/\/\/(?=index)/, '/'))
    : []
  const urls = [path.replace(/(?<=\.[cm]?)js$/, 'ts'), ...completed].map((each) => new URL(each + query, importer))
  return urls.find((url) => readOr(false, () => statSync(url).isFile()))?.href
}

/** Shows the lines of the sources in stacks. Maps of packages are not read where Node can tell them apart, since that takes time. */
export function useSourceMaps(): void {
  const { setSourceMapsSupport } = Module as {
    /** Since Node 22.14. */
    readonly setSourceMapsSupport?: (isEnabled: boolean, options: { nodeModules: boolean }) => void
  }
  if (setSourceMapsSupport === undefined) process.setSourceMapsEnabled(true)
  else setSourceMapsSupport(true, { nodeModules: false })
}
