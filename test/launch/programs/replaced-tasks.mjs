// The tasks of replaced.mjs. Each rank tells that program when it loads this module.
process.kill(Number(process.env.PROGRAM), 'SIGUSR2')

export const twice = (x) => 2 * x
