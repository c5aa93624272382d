// Has enough free descriptors to load zmpi, but not to start a process.
const { closeSync, openSync } = require('node:fs')

process.stderr.write('')
const taken = []
try {
  for (;;) taken.push(openSync('/dev/null'))
} catch {
  for (const descriptor of taken.slice(-2)) closeSync(descriptor)
}
void require('zmpi').world.barrier()
