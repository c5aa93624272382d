/**
 * This installation of zmpi: its version, the modules that it loads late, and the state that it shares with other
 * installations in the same process.
 *
 * A process gets two installations if a library in node_modules has its own, or is linked by `npm link`.
 */
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'
import { MpiError } from './errors.ts'

/** The version of the package; a test holds it against package.json. */
export const version: string = '0.1.0'

/**
 * Loads a module of zmpi synchronously, when it is first needed.
 *
 * @param from `import.meta.url` of the caller
 * @param path relative to the caller
 * @throws MpiError `ERR_LAUNCH` if the file is missing, or if this runtime cannot load it
 */
export function loadLate(from: string, path: string): unknown {
  try {
    return createRequire(from)(path)
  } catch (error) {
    refuseBundle(from, path, error)
    refuseOtherRuntime()
    if (process.features.require_module) throw error
    throw new MpiError(
      'ERR_LAUNCH',
      'zmpi needs require() of ES modules, which this Node has turned off: set NODE_OPTIONS=--experimental-require-module, ' +
        'and leave out --no-experimental-require-module',
      { cause: error },
    )
  }
}

/** @throws MpiError `ERR_LAUNCH` under Bun and Deno, which can neither load all of zmpi nor be its ranks */
export function refuseOtherRuntime(): void {
  const name = ['Bun', 'Deno'].find((runtime) => runtime.toLowerCase() in process.versions)
  if (name !== undefined) throw new MpiError('ERR_LAUNCH', `${name} cannot run zmpi: let Node run this program`)
}

/** @throws MpiError `ERR_LAUNCH` in a single executable. Each start of Node would run that program again, which would start the next one. */
export function refuseSingleExecutable(): void {
  if (!process.getBuiltinModule('node:sea').isSea()) return
  const text = `zmpi has to start Node, but ${process.execPath} is a single executable, which runs only its own program`
  throw new MpiError('ERR_LAUNCH', `${text}: let Node run this program`)
}

/** The URL of a file of zmpi. `from` is `import.meta.url` of the caller, which is undefined in a bundle that is a CommonJS module. */
export function ownFile(from: string | undefined, path: string): URL {
  return new URL(path, from ?? 'file:')
}

/** @throws MpiError `ERR_LAUNCH` if that file is missing, as it is when a bundler has copied zmpi into a program */
export function refuseBundle(from: string | undefined, path: string, cause?: unknown): void {
  if (from !== undefined && existsSync(ownFile(from, path))) return
  // This may still be a bundle: webpack keeps the URL that the caller had on the machine of the build.
  const isGone = from !== undefined && !existsSync(new URL(from))
  const removal = isGone ? `. If there is no bundle, ${installationOf(from)} was removed while this program ran` : ''
  throw new MpiError(
    'ERR_LAUNCH',
    `zmpi does not work inside a bundle, because it loads files such as ${path}: keep it outside ` +
      `(esbuild --external:zmpi, in other bundlers external: ["zmpi"]) and install it where the program runs${removal}`,
    cause === undefined ? {} : { cause },
  )
}

/**
 * State of this process that exists once, whichever installation of this version asks first. Two versions share nothing,
 * because each may store something else.
 */
export function shareInProcess<State>(name: string, create: () => State): State {
  const states = globalThis as unknown as Record<symbol, State | undefined>
  return (states[Symbol.for(`zmpi ${version} ${name}`)] ??= create())
}

/** The directory of the installation to which the caller's file belongs; `from` is its `import.meta.url`. */
export function installationOf(from: string): string {
  return fileURLToPath(ownFile(from, '../../..'))
}
