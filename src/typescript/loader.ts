/** Preloaded into ranks whose program is TypeScript, or cannot find zmpi: finds and loads its modules. */
import { readFileSync, statSync } from 'node:fs'
import {
  createRequire,
  getSourceMapsSupport,
  registerHooks,
  setSourceMapsSupport,
  type LoadHookSync,
  type ResolveHookSync,
} from 'node:module'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { readOr } from '../errors.ts'
import { compileFile, hasSourceMap, knownFormat, needsCompiler } from './compile.ts'

const TYPESCRIPT = /^file:[^?#]*\.[cm]?ts(?:[?#]|$)/

const resolve: ResolveHookSync = (specifier, context, nextResolve) => {
  try {
    return nextResolve(specifier, context)
  } catch (error) {
    const url = elsewhere(specifier, context.parentURL, error)
    if (url === undefined) throw error
    return { url, shortCircuit: true }
  }
}

const load: LoadHookSync = (url, context, nextLoad) => {
  // Those of packages are left to a loader that takes them, such as tsx. Node refuses them.
  if (!TYPESCRIPT.test(url) || url.includes('/node_modules/')) return nextLoad(url, context)
  // An import with a type wants the file as data, so it must not run.
  if (context.importAttributes?.['type'] !== undefined) return nextLoad(url, context)
  const file = fileURLToPath(url)
  const text = readFileSync(file, 'utf8')
  // Node removes types by itself, unless the user has turned that off.
  if (process.features.typescript === 'strip' && knownFormat(file, text) === 'module' && !needsCompiler(text))
    return nextLoad(url, { ...context, format: 'module-typescript' })
  const { source, format } = compileFile(file, text)
  // Stacks then show the lines of the sources. To read the maps of packages would take time, unless the user wants that.
  if (hasSourceMap(source) && !getSourceMapsSupport().enabled) setSourceMapsSupport(true, { nodeModules: false })
  return { format, source, shortCircuit: true }
}

/** TypeScript lets an import leave these out. */
const ENDINGS = ['.ts', '.js', '/index.ts', '/index.js']

/**
 * Where a module is that was not found: `./file.ts` for `./file.js`, or for `./file` in TypeScript, and this zmpi for a program that
 * has none.
 */
function elsewhere(specifier: string, from: string | undefined, error: unknown): string | undefined {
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

registerHooks({ resolve, load })
