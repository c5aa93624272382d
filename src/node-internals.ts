/**
 * Everything that zmpi needs of Node beyond its documented interfaces. Nothing else in zmpi uses private fields of Node or such side
 * effects. Each function says why there is no other way. A test fails if a new version of Node changes one of them.
 */
import type { Session } from 'node:inspector'
import type { Socket } from 'node:net'
import { createContext, runInContext, Script } from 'node:vm'

type React = (promise: Promise<unknown>, take: (value: unknown) => void) => void

let react: React | undefined

/**
 * Returns the value of a promise that is resolved, without an `await`. Returns undefined if it is pending or rejected.
 *
 * `iprobe` and `tryReceive` must find messages in a loop without `await`, but ZeroMQ gives them only through promises. So this function
 * reacts to the promise in a VM context with a queue of microtasks of its own. Node empties that queue as soon as a script has run there.
 */
export function valueOf<T>(promise: Promise<T>): T | undefined {
  react ??= reactNow()
  let value: T | undefined
  react(promise, (settled) => (value = settled as T))
  return value
}

function reactNow(): React {
  const context = createContext({}, { microtaskMode: 'afterEvaluate' })
  const source = '(promise, take) => void promise.then((value) => take(value), () => {})'
  const begin = runInContext(source, context) as React
  const nothing = new Script('0')
  return (promise, take) => {
    begin(promise, take)
    nothing.runInContext(context)
  }
}

/** The fields of a stream of Node that are used here. */
interface StreamInternals {
  readonly _handle?: { readonly fd?: number; readonly setBlocking?: (isBlocking: boolean) => unknown } | null
}

/**
 * The descriptor of a socket; -1, to which nothing can be written, once it is closed.
 *
 * The last messages of a rank must be written before its process exits, and all that the other side has written must be read although it
 * is gone. Node's sockets do neither.
 */
export function descriptorOf(socket: Socket): number {
  return (socket as StreamInternals)['_handle']?.fd ?? -1
}

/**
 * Makes writes to a pipe wait until the bytes are out, as writes to a file do. So output arrives even if `process.exit`, an exception or
 * SIGKILL follows. Node has an option for that only in C++.
 */
export function waitForWrites(stream: NodeJS.WritableStream): void {
  ;(stream as StreamInternals)['_handle']?.setBlocking?.(true)
}

/**
 * True if time alone may abort a signal. Node does not keep a process alive for such a signal, but an operation that waits for it needs
 * that. Only fields of the signal tell.
 */
export function isTimed(signal: AbortSignal): boolean {
  return Object.getOwnPropertySymbols(signal).some(
    (symbol) =>
      (symbol.description === 'kTimeout' || symbol.description === 'kComposite') &&
      (signal as unknown as Record<symbol, unknown>)[symbol] === true,
  )
}

/** True while a debugger may have stopped the program. To import this module of Node takes time, and not every build has it. */
export function isInspected(): boolean {
  return process.getBuiltinModule('node:inspector').url() !== undefined
}

/**
 * Lets a watcher restart this program when a module changes that only its ranks load. Watchers know only what the program imports.
 *
 * The import fails before the module runs, but loaders such as that of `tsx watch` have seen it by then. Without a loader, Node might
 * warn of the module's type. For `node --watch`, this function sends the message that Node would send.
 */
export function watchModule(url: string): void {
  const options = [...process.execArgv, process.env['NODE_OPTIONS']].join(' ')
  if (/--(import|(experimental-)?loader)\b/.test(options)) void import(url, { with: { type: 'json' } }).catch(() => {})
  if (process.env['WATCH_REPORT_DEPENDENCIES'] !== undefined && process.connected)
    process.send?.({ 'watch:import': [url] })
}

/**
 * With this option, V8 frees large arrays sooner (docs/computing.md). zmpi never sets it by itself. Pools and sessions pass it on to
 * their ranks if the program has it, because NODE_OPTIONS refuses it.
 */
export const ARRAYS_OPTION = '--external-memory-accounted-in-global-limit'

interface RemoteValue {
  readonly objectId?: string
  readonly description?: string
}
type Properties = readonly { readonly name: string; readonly value?: RemoteValue }[]

/** Calls a method of the inspector. Within one thread, the answer comes before the call returns. */
type Post = <T>(method: string, parameters?: object) => Partial<T>

function withInspector<R>(use: (post: Post, session: Session) => R): R {
  const session = new (process.getBuiltinModule('node:inspector').Session)()
  const post: Post = (method, parameters = {}) => {
    let answer = {}
    session.post(method, parameters, (_error, result) => (answer = result ?? {}))
    return answer
  }
  session.connect()
  try {
    return use(post, session)
  } finally {
    session.disconnect()
  }
}

/**
 * The classes with this source text that the functions see.
 *
 * An error from another rank must be an instance of the program's own class. Only `[[Scopes]]` in Node's inspector leads to a class that
 * is not exported. The inspector reaches values only from a global object, so that has one more symbol until this function returns.
 */
export function classesSeenBy(functions: readonly unknown[], source: string): unknown[] {
  const key = Symbol.for('zmpi.inspected')
  const inspected = `globalThis[Symbol.for('zmpi.inspected')]`
  const classes: unknown[] = []
  const search = (post: Post): void => {
    const propertiesOf = (value: RemoteValue | undefined) =>
      post<{ result: Properties; internalProperties: Properties }>('Runtime.getProperties', {
        objectId: value?.objectId ?? '',
        ownProperties: true,
      })
    for (const index of functions.keys()) {
      const expression = `${inspected}.functions[${index}]`
      const { internalProperties = [] } = propertiesOf(
        post<{ result: RemoteValue }>('Runtime.evaluate', { expression }).result,
      )
      const scopes = internalProperties.find((property) => property.name === '[[Scopes]]')?.value
      for (const { value: scope } of propertiesOf(scopes).result ?? []) {
        // All functions see it. It is large, and has no class of a module.
        if (scope?.description === 'Global') continue
        for (const { value } of propertiesOf(scope).result ?? [])
          if (value?.description === source)
            post('Runtime.callFunctionOn', {
              objectId: value.objectId,
              functionDeclaration: `function () { ${inspected}.classes.push(this) }`,
            })
      }
    }
  }
  if (functions.length === 0) return classes
  Reflect.defineProperty(globalThis, key, { value: { functions, classes }, configurable: true })
  try {
    withInspector(search)
    return classes
  } finally {
    Reflect.deleteProperty(globalThis, key)
  }
}

/**
 * The URLs of the loaded ES modules that have this text. In a program of thousands of modules, that takes half a second.
 *
 * To import a module that the program has not loaded would run it. Only Node's debugger has a list of the loaded ones.
 */
export function modulesWith(text: string): string[] {
  return withInspector((post, session) => {
    const scripts: { readonly scriptId: string; readonly url: string; readonly isModule?: boolean | undefined }[] = []
    session.on('Debugger.scriptParsed', ({ params }) => scripts.push(params))
    post('Debugger.enable')
    const sourceOf = (scriptId: string): string =>
      post<{ scriptSource: string }>('Debugger.getScriptSource', { scriptId }).scriptSource ?? ''
    return scripts.flatMap(({ scriptId, url, isModule }) =>
      isModule === true && url.startsWith('file:') && sourceOf(scriptId).includes(text) ? url : [],
    )
  })
}
