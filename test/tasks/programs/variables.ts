// A task that reads the environment of its rank.
export const read = (name: string): string | undefined => process.env[name]
