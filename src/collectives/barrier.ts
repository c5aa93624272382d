/** Barrier: no rank goes on before all ranks have called it. */
import { runOnBoard, type Board } from './board.ts'
import { boardFor, both, type Channel } from './channel.ts'
import { dissemination } from './patterns.ts'

export const NOTHING = new Uint8Array(0)

export function barrier(channel: Channel): Promise<void> {
  const board = boardFor(channel, 'barrier')
  if (board === undefined) return barrierDissemination(channel)
  // In shared memory, every rank publishes on the board that it has entered, and waits until all have.
  channel.again = () => runOnBoard(channel, board, enter, leave)
  return channel.again(NOTHING)
}

/**
 * Dissemination barrier (Hensgen, Finkel, Manber: Two algorithms for barrier synchronization, 1988).
 *
 * After round k each rank knows that the 2^(k+1) − 1 ranks behind it have entered. Any number of ranks.
 * ⌈log₂ p⌉ steps; each rank sends ⌈log₂ p⌉ empty messages.
 *
 * @param rounds if the barrier fails, this iterator keeps those that have not begun
 */
export async function barrierDissemination(
  channel: Channel,
  rounds = dissemination(channel.rank, channel.size).values(),
): Promise<void> {
  for (const { destination, source } of rounds)
    await both(channel.send(NOTHING, destination), channel.receiveInto(NOTHING, source))
}

const enter = (_: Channel, board: Board): Promise<void> | undefined => board.exchange(undefined)
const leave = (_: Channel, board: Board): void => board.takeAll()
