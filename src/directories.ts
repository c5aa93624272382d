/** Makes and refreshes directories, and finds the one for what zmpi can make again. */
import { closeSync, constants, existsSync, mkdirSync, openSync, statSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, isAbsolute, join } from 'node:path'

/**
 * Makes a directory, with all above it. Node's `recursive` never ends where the system answers ENOENT although there is the directory
 * above, as in /proc.
 */
export function makeDirectory(path: string, mode?: number): void {
  if (existsSync(path)) return
  makeDirectory(dirname(path), mode)
  try {
    mkdirSync(path, mode)
  } catch (error) {
    // Another process may have made it meanwhile.
    if (!existsSync(path)) throw error
  }
}

/** NFS remembers for up to a minute that a file was missing. It asks its server again when the file's directory is opened. */
export function refreshDirectoryOf(path: string | URL): void {
  try {
    const directory = path instanceof URL ? new URL('.', path) : dirname(path)
    closeSync(openSync(directory, constants.O_RDONLY | constants.O_DIRECTORY))
  } catch {
    // The use of the file says what is wrong.
  }
}

/** Where programs keep what they can make again, below the home of their user. */
const CACHES: Partial<Record<NodeJS.Platform, string>> = { darwin: 'Library/Caches', win32: 'AppData/Local' }

/** Where this user's programs keep what they can make again; undefined where others could write programs into it. */
export function cacheDirectory(environment: NodeJS.ProcessEnv, name: string): string | undefined {
  const wanted = environment['XDG_CACHE_HOME'] ?? ''
  try {
    const home = environment['HOME'] || homedir()
    const base = isAbsolute(wanted) ? wanted : join(home, CACHES[process.platform] ?? '.cache')
    const directory = join(base, 'zmpi', name)
    // Under sudo the home may be another user's, who could not delete what root writes there.
    const place = [directory, base, home].map((path) => statSync(path, { throwIfNoEntry: false })).find(Boolean)
    const isOwn =
      process.platform === 'win32' || (place?.uid === process.getuid?.() && (Number(place?.mode) & 0o022) === 0)
    return place !== undefined && isOwn ? directory : undefined
  } catch {
    return undefined
  }
}
