// Loaded before every process of a job: now and then, a large buffer gets no memory, as under `ulimit -v`. Node itself gets all it needs.
const [LARGE, CHANCE] = [100_000, 0.1]

for (const name of ['alloc', 'allocUnsafe', 'allocUnsafeSlow', 'concat']) {
  const original = Buffer[name]
  Buffer[name] = (first, ...rest) => {
    const bytes = name === 'concat' ? first.reduce((sum, { length }) => sum + length, 0) : first
    if (bytes >= LARGE && Math.random() < CHANCE) {
      const error = new RangeError('Array buffer allocation failed')
      if (!error.stack.split('\n')[2].includes('node:')) throw error
    }
    return original.call(Buffer, first, ...rest)
  }
}
