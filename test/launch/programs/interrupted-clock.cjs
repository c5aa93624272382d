// Loaded before a program: rank 0 loses its core for 100 ms just after it has first read the clock of its host.
if (process.env.ZMPI_RANK === '0') {
  const read = process.hrtime.bigint.bind(process.hrtime)
  process.hrtime.bigint = () => {
    const time = read()
    process.hrtime.bigint = read
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100)
    return time
  }
}
