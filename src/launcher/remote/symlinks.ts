/**
 * The paths of the launcher's host, as other hosts spell them.
 *
 * Node knows its own files and its working directory only by their real paths. But the file server of a cluster often has a symbolic link
 * where the other hosts have mounted its disk: its `/home` leads to `/export/home`. So a host that lacks a real path tries the links by
 * which the user has come there.
 */
import { existsSync, lstatSync, realpathSync } from 'node:fs'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { readOr } from '../../errors.ts'
import { splitNodeOptions } from '../../node-options.ts'
import type { HostScript, ScriptApplication, Symlink } from '../../protocol/agents.ts'
import { quoteForNodeOptions } from '../../text.ts'

/** The links in three paths: the shell's working directory, the home directory, and this program as it was started. */
export function symlinksOf({ PWD = '', HOME = '' }: NodeJS.ProcessEnv): Symlink[] {
  const steps = [PWD, HOME, process.argv[1] ?? '']
    .filter((way) => way.startsWith('/'))
    .flatMap((way) => way.split('/').map((_, index, names) => names.slice(0, index + 1).join('/')))
  const linksAt = (path: string): Symlink[] =>
    lstatSync(path).isSymbolicLink() ? [{ path, target: realpathSync(path) }] : []
  return [...new Set(steps)].flatMap((path) => readOr([], () => linksAt(path)))
}

/** The paths that lead to a real path by one of the links. */
export function otherSpellings(real: string, symlinks: readonly Symlink[]): string[] {
  return symlinks
    .filter(({ target }) => `${real}/`.startsWith(`${target}/`))
    .map(({ path, target }) => path + real.slice(target.length))
}

/** The first spelling of a real path that this host has. If it has none, errors name the real path. */
export function pathHere(real: string, symlinks: readonly Symlink[]): string {
  return [real, ...otherSpellings(real, symlinks)].find((path) => existsSync(path)) ?? real
}

/** The applications of a job, with the paths that this host has. */
export function applicationsHere({ applications, symlinks, isServing }: HostScript): ScriptApplication[] {
  return applications.map((application) => ({
    ...application,
    program: pathHere(application.program, symlinks),
    workingDirectory: pathHere(application.workingDirectory, symlinks),
    // The words that a user has given to a program stay as they are.
    ...(isServing && servingWordsHere(application, symlinks)),
  }))
}

/** Pools and sessions name their files in the arguments of their ranks, and in the options of Node. */
function servingWordsHere(
  { arguments: words, environment }: ScriptApplication,
  symlinks: readonly Symlink[],
): Pick<ScriptApplication, 'arguments' | 'environment'> {
  const here = (word: string): string => wordHere(word, symlinks)
  const options = splitNodeOptions(environment['NODE_OPTIONS'])
  const isSame = options.every((option) => here(option) === option)
  const changed = isSame ? {} : { NODE_OPTIONS: options.map(here).map(quoteForNodeOptions).join(' ') }
  return { arguments: words.map(here), environment: { ...environment, ...changed } }
}

/** @param word may be a path or the URL of a file, also as the value of an option */
function wordHere(word: string, symlinks: readonly Symlink[]): string {
  const [, option = '', value = ''] = /^(--[\w-]+=)?(.*)$/s.exec(word) ?? []
  const url = URL.parse(value)
  const real = readOr(value, () => fileURLToPath(value))
  const path = pathHere(real, symlinks)
  if (path === real) return word
  return option + (url === null ? path : pathToFileURL(path).href + url.search)
}
