/**
 * Finds out whether this process has free descriptors. A server under overload has none, and neither has a program that leaks them. Node
 * and ZeroMQ then crash, wait for ever or name another cause. So zmpi looks before it asks them for any.
 */
import { closeSync, openSync } from 'node:fs'
import { devNull } from 'node:os'

/** @param purpose such as `to start ranks with` */
export function noDescriptorError(purpose: string): Error {
  const text = `this process has no free descriptor ${purpose}: close files or sockets, or raise the limit (ulimit -n)`
  return Object.assign(new Error(text), { code: 'EMFILE' })
}

/** Throws that error unless so many are free now. Another thread may take them the next moment. */
export function checkDescriptors(count: number, purpose: string): void {
  const opened: number[] = []
  try {
    while (opened.length < count) opened.push(openSync(devNull, 'r'))
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EMFILE') throw noDescriptorError(purpose)
  } finally {
    for (const descriptor of opened) closeSync(descriptor)
  }
}
