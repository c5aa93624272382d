// The task of large-values.mjs. It also tells the most memory that its process has had.
export const echo = (value) => ({ value, kibibytes: process.resourceUsage().maxRSS })
