/** Mocha loads this first. chai shows 40 characters of a value, and the output of a failed job is all that tells why it has failed. */
import { config } from 'chai'

config.truncateThreshold = 4000
