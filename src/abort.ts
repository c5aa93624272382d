/**
 * Many operations may share one `AbortSignal`. Node searches all listeners of a signal whenever it adds or removes one, and warns of more
 * than ten. So zmpi adds only one listener to a signal, for as long as any operation waits.
 */
import { Link, LinkedList } from './linked-list.ts'

const callbacks = new WeakMap<AbortSignal, LinkedList<() => void>>()

/** Calls back when the signal is aborted. Returns the function that ends this. */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  const all = callbacks.get(signal) ?? new LinkedList()
  if (all.size === 0) {
    callbacks.set(signal, all)
    signal.addEventListener('abort', callAll)
  }
  const link = new Link(callback)
  all.add(link)
  return () => {
    if (all.delete(link) && all.size === 0) signal.removeEventListener('abort', callAll)
  }
}

function callAll(this: AbortSignal): void {
  for (const callback of callbacks.get(this) ?? []) callback()
}
