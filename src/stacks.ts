/** Reads the lines of a stack as V8 writes them: `at FILE:1:2`, or `at NAME (FILE:1:2)`. */

export interface StackFrame {
  /** A URL, a path, or a word such as `REPL3`. */
  readonly file: string
  readonly line: number
  readonly column: number
}

/** Undefined if the line names no place. Node prints ` {` behind the last frame of an error that has properties. */
export function parseFrame(text: string): StackFrame | undefined {
  const [, head, line, column, closing] = /^\s*at (?:async )?(.+):(\d+):(\d+)(\))?(?: \{)?$/.exec(text) ?? []
  if (head === undefined) return undefined
  return { file: closing === undefined ? head : withoutFunction(head), line: Number(line), column: Number(column) }
}

/** The file of `NAME (FILE`. Both may have parentheses of their own, as the folder `project (1)` has. */
function withoutFunction(head: string): string {
  for (let at = head.length - 1, depth = 0; at > 0; at--) {
    if (head[at] === ')') depth++
    else if (head[at] === '(' && depth-- === 0 && head[at - 1] === ' ') return head.slice(at + 1)
  }
  return head.replace(/^.*? \(/, '')
}

/** The name of a file in a stack. ES modules stand there as URLs, and others as paths, in which `%` escapes nothing. */
export function fileNameOf(place: string): string {
  const name = place.replace(/.*[/\\]/, '')
  try {
    return decodeURIComponent(name)
  } catch {
    return name
  }
}

/** The place that has called a function which is running. Undefined if the program has turned stacks off or changed their form. */
export function callerOf(running: (...values: never[]) => unknown): StackFrame | undefined {
  const site: { readonly stack?: unknown } = {}
  Error.captureStackTrace(site, running)
  return String(site.stack).split('\n').map(parseFrame).find(Boolean)
}

/** `server.ts:12` */
export function nameOfCaller(caller: StackFrame | undefined): string {
  return caller === undefined ? 'a module' : `${fileNameOf(caller.file)}:${caller.line}`
}
