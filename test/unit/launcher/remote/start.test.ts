import { expect } from 'chai'
import type { Reaper } from '../../../../src/launcher/reaper.ts'
import { Start } from '../../../../src/launcher/remote/starters.ts'

/** The system stops this process for so long, as on a busy machine. */
function stall(milliseconds: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds)
}

describe('the command of a starter', () => {
  it('has its last words when it has ended, even if the launcher was stalled', async () => {
    // The command ends before it gets its input. The failed write shows its end, before Node has read any output.
    const reaper = { guard: () => stall(200), release: () => queueMicrotask(() => stall(50)) } as unknown as Reaper
    // Node runs its timers next.
    await new Promise((resolve) => setImmediate(resolve))
    const start = new Start(['sh', '-c', 'echo "Permission denied"; exit 255'], undefined, '', reaper)
    expect([(await start.ended).code, start.lines]).to.deep.equal([255, ['Permission denied']])
  })
})
