// For --require, because zmpi takes the clock before a rank's program begins. `performance.skip` lets milliseconds pass at once.
const now = performance.now.bind(performance)
let skipped = 0
performance.now = () => now() + skipped
performance.skip = (milliseconds) => void (skipped += milliseconds)
