/** Finds code that makes objects in V8's old generation. src/linked-list.ts says what they cost. Node needs `--expose-gc` for it. */
import { GCProfiler, getHeapSpaceStatistics, type HeapSpaceStatistics } from 'node:v8'

/** Bytes for each step. One new table of a `Set` or `Map` takes about 150. V8's compiler makes some old objects, too. */
export const MOST_OLD_BYTES = 60

export const oldBytes = ({ heapSpaceStatistics }: { readonly heapSpaceStatistics: HeapSpaceStatistics[] }): number =>
  heapSpaceStatistics.find(({ spaceName }) => spaceName === 'old_space')?.spaceUsedSize ?? NaN

const oldBytesNow = (): number =>
  getHeapSpaceStatistics().find(({ space_name }) => space_name === 'old_space')?.space_used_size ?? NaN

/** Makes all objects old, as after a pause of the program. The returned function tells how many bytes were made there since. */
export function countOldBytes(): () => number {
  for (let i = 0; i < 3; i++) (gc as NodeJS.GCFunction)()
  const before = oldBytesNow()
  const profiler = new GCProfiler()
  profiler.start()
  return () => {
    const grown = oldBytesNow() - before
    // A collection frees old objects, or moves young ones there.
    return profiler.stop().statistics.reduce((sum, one) => sum + oldBytes(one.beforeGC) - oldBytes(one.afterGC), grown)
  }
}
