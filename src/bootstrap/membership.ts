/** How this process belongs to its job: one that zmpirun has started is told all by its agent. */
import { existsSync } from 'node:fs'
import { Socket } from 'node:net'
import { dirname, join } from 'node:path'
import { isMainThread } from 'node:worker_threads'
import { MpiError } from '../errors.ts'
import { installationOf } from '../package.ts'
import { ControlClient, isSocket, type Entry, type Network } from '../protocol/control.ts'
import type { RankEnvironment } from '../protocol/environment.ts'
import { connectToAgent, isWindows, readLink, readNetwork, writeLink } from '../protocol/windows.ts'

/** The exit code of a rank whose agent is gone: 128 + SIGTERM. */
export const EXIT_ORPHANED = 143

export interface Membership {
  readonly rank: number
  readonly size: number
  /** Its agent is a proxy, which the job can lose together with this rank. */
  readonly hasProxy?: boolean
  /** The line to the agent; the same at each call. Throws MpiError `ERR_LAUNCH` when there is none. */
  control(): ControlClient
  /** Waits until this process takes part. Throws MpiError `ERR_LAUNCH` when it cannot. Called before anything is heard. */
  enter(): Entry
  /** Communication is over. Resolves when what was said to the agent has left. */
  leave(): Promise<void>
  /** The job has reported a deadlock, and the operations of this rank are about to fail. */
  afterDeadlock?(): void
  /** The agent is gone, and this rank is about to end as for SIGTERM. */
  afterLoss?(): void
}

/** The error for a worker thread: only the main thread of a rank has the connection to the agent. */
export function workerRefusal(rank: number): MpiError {
  return new MpiError(
    'ERR_LAUNCH',
    `a worker thread of rank ${rank} cannot communicate: its main thread can. Pass the data on by postMessage`,
    { rank },
  )
}

/** The error for a second process of a rank, which has inherited its environment. `owner`: the process that is the rank. */
function processRefusal(rank: number, owner: number): MpiError {
  return new MpiError(
    'ERR_LAUNCH',
    `rank ${rank} is process ${owner}, so this process (${process.pid}) cannot communicate. Let zmpirun start each process ` +
      'that does, or remove ZMPI_RANK from its environment: then it is rank 0 of 1',
    { rank },
  )
}

/** A rank that zmpirun has started. */
export function joinStarted(environment: RankEnvironment): Membership {
  const { rank, size, controlFd: fd, controlPath: path, directory } = environment
  const connect = (): ControlClient => {
    if (!isMainThread) throw workerRefusal(rank)
    if (path !== '') {
      if (!isWindows && !existsSync(path))
        throw new MpiError(
          'ERR_LAUNCH',
          `rank ${rank} has no connection to zmpirun: it does not see ${path}. If it runs in a container, give that the directory ` +
            `${dirname(directory)}, or start zmpirun in the container`,
          { rank },
        )
      claim(rank, directory)
      const { socket, write } = connectToAgent(path)
      const client = new ControlClient(socket, write)
      client.send({ type: 'rank', rank })
      return client
    }
    // In a child that `fork()` or `cluster` has made, this descriptor is the channel to its parent. Node has it, its types do not.
    const channel = process.channel as { readonly fd?: number } | undefined
    if (channel?.fd === fd) throw processRefusal(rank, process.ppid)
    if (!isSocket(fd))
      throw new MpiError(
        'ERR_LAUNCH',
        `rank ${rank} has no connection to zmpirun: descriptor ${fd} is not open. In a process that a rank has started, remove ` +
          'ZMPI_RANK from the environment: then it is rank 0 of 1',
        { rank },
      )
    claim(rank, directory)
    return new ControlClient(new Socket({ fd, readable: true, writable: true }))
  }
  let connected: ControlClient | undefined
  const control = (): ControlClient => (connected ??= connect())
  /** Keys never stand in an environment: with several hosts they are the first that the agent says. */
  const receiveNetwork = (): Network => {
    const message = control().receive()
    if (message?.type === 'network') return message.network
    const what = message === undefined ? 'zmpirun is gone' : `zmpirun has said ${message.type} before anything else`
    throw new MpiError('ERR_LAUNCH', what, { rank })
  }
  return {
    ...{ rank, size, control },
    enter() {
      const isSpread = environment.localSize < size && environment.isReplacement !== true
      return { environment, network: isSpread ? receiveNetwork() : readNetwork(directory) }
    },
    leave: async () => connected?.close(),
  }
}

/** Makes this process the only one that is this rank, by a link that names it and its installation. Throws MpiError `ERR_LAUNCH`. */
function claim(rank: number, directory: string): void {
  const link = join(directory, `rank-${rank}`)
  const own = installationOf(import.meta.url)
  try {
    writeLink(link, `${process.pid}:${own}`)
  } catch (error) {
    // Nothing else keeps this process from being the rank.
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') return
    const [, owner = '', other] = /^(\d+):(.*)$/s.exec(readLink(link)) ?? []
    if (Number(owner) !== process.pid) throw processRefusal(rank, Number(owner))
    throw new MpiError(
      'ERR_LAUNCH',
      `rank ${rank} has loaded two versions of zmpi, ${other} and ${own}: only one can communicate. ` +
        'Let all packages use the same version (npm ls zmpi shows who needs which)',
      { rank },
    )
  }
}
