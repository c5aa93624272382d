/**
 * The first file of an agent. It imports nothing itself, because a Node that is too old fails at the imports of zmpi, with an error
 * that does not name the cause.
 */

if (Number.parseInt(process.versions.node) >= 26) void import('./remote/agent-process.ts').then(({ run }) => run())
else {
  process.stderr.write(`zmpi on ${process.argv[2]}: has Node v${process.versions.node}, zmpi needs 26 or later\n`)
  process.exitCode = 1
}
