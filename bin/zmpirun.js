#!/usr/bin/env node

// Bun and Deno get another message from the launcher.
const { node, bun, deno } = process.versions
if (Number.parseInt(node) < 26 && !bun && !deno) refuse(`Node v${node} is too old: install Node 26 or later`)
// An import of `node:fs` would load more.
const { existsSync } = process.getBuiltinModule('node:fs')
const isBuilt = existsSync(new URL('../dist/lib/launcher/main.js', import.meta.url))
const { main } = await (isBuilt ? import('../dist/lib/launcher/main.js') : import(findLauncher()))
await main()

/** scp, zip and HTCondor turn the link `node_modules/.bin/zmpirun` into a copy of this file, which lies outside its package. */
function findLauncher() {
  let root
  try {
    root = new URL('.', import.meta.resolve('zmpi/package.json'))
  } catch {
    refuse(`${import.meta.filename} is a copy without its package: copy all of node_modules, or run npm ci there`)
  }
  const launcher = new URL('dist/lib/launcher/main.js', root)
  const directory = process.getBuiltinModule('node:url').fileURLToPath(root)
  if (!existsSync(launcher)) refuse(`this copy of zmpi is not built: run npm install in ${directory}`)
  return launcher.href
}

function refuse(reason) {
  process.stderr.write(`zmpirun: ${reason}\n`)
  process.exit(2)
}
