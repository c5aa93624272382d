import { readRecord, TABLE_BYTES, writeRecord, type Rooms } from '../../../src/tasks/rooms.ts'
import type { Encoded } from '../../../src/tasks/values.ts'
import { memoryOf, type Memory } from '../../../src/wire/body.ts'

/** Rooms in the memory of this process. */
export class FakeRooms implements Rooms {
  readonly table = memoryOf(Buffer.alloc(TABLE_BYTES))
  /** The rooms that are full. */
  readonly values = new Map<number, Memory>()

  store(record: Encoded): number {
    let room = 1
    while (this.values.has(room)) room++
    const memory = memoryOf(Buffer.allocUnsafeSlow(record.length))
    writeRecord(memory, 0, record)
    this.values.set(room, memory)
    return room
  }

  load(room: number): unknown {
    return readRecord(this.values.get(room) as Memory, 0)
  }

  discard(): void {}

  free(room: number): void {
    this.values.delete(room)
  }
}
