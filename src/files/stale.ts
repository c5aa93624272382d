/** On a file system that hosts share, each host remembers names and sizes for a while. So it may not see what another one has just done. */
import { refreshDirectoryOf } from '../directories.ts'
import { pause } from '../globals.ts'

/** Milliseconds for which SMB and FUSE may remember: twice their default. */
export const SHORT_WAIT = 2000

/** Tries to use a file until that succeeds. After so many milliseconds, the next error counts. */
export async function retrying<T>(path: string | URL, milliseconds: number, attempt: () => Promise<T>): Promise<T> {
  const end = performance.now() + milliseconds
  for (let attempts = 0; ; attempts++) {
    const isLast = performance.now() >= end
    try {
      return await attempt()
    } catch (error) {
      if (isLast) throw error
    }
    if (attempts > 0) await pause(50)
    refreshDirectoryOf(path)
  }
}
