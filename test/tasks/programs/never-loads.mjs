// A module of tasks that never loads. With KEEPS_ALIVE, a timer keeps its process alive meanwhile.
if (process.env.KEEPS_ALIVE) setInterval(() => {}, 1000)
await new Promise(() => {})

export const same = (value) => value
