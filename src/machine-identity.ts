/** Tells machines apart. Their names do not, because the clones of one image often have the same. */
import { readFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { readOr } from './errors.ts'

/** Linux draws this number at each boot. Other systems have none. */
let boot = ''

/** The same for all processes of a machine that see the same host name. */
export function machineIdentity(): string {
  // A later read could fail for want of a descriptor.
  boot ||= readOr('', () => readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim())
  return `${hostname()} ${boot}`
}
