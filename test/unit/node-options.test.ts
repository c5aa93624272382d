import { mock } from 'node:test'
import { expect } from 'chai'
import { compilerOptions, warnOfSecurityOptions } from '../../src/node-options.ts'
import { quoteForNodeOptions } from '../../src/text.ts'

describe('the compilers in NODE_OPTIONS', () => {
  const importing = (module: string): string[] => compilerOptions(quoteForNodeOptions(`--import=${module}`))

  for (const module of [
    'tsx',
    'ts-node-maintained/register/esm',
    '@swc-node/register/esm-register',
    './register-ts-node.mjs',
    './tools/swc/register.mjs',
    'file:///home/ann/app/node_modules/.pnpm/tsx@4.21.0/node_modules/tsx/dist/loader.mjs',
    '/home/ann/app/node_modules/esbuild-runner/register.js',
    'C:\\My Projects\\app\\node_modules\\tsx\\dist\\preflight.cjs',
    '/usr/share/nodejs/esbuild-register/register.js',
    'data:text/javascript,import { register } from "node:module"; register("ts-node/esm", "file:///app/")',
  ])
    it(`include ${module}`, () => expect(importing(module)).to.deep.equal([`--import=${module}`]))

  for (const module of [
    'dotenv/config',
    '../swc-demo/instrument.mjs',
    'file:///home/ann/esbuild-plugins/instrument.mjs',
    '/home/ann/my-tsx-app/node_modules/dotenv/config.js',
    'C:\\Users\\ann\\ts-node test\\instrument.cjs',
  ])
    it(`do not include ${module}`, () => expect(importing(module)).to.deep.equal([]))

  it('are found in each spelling, and only in options that preload a module', () => {
    const text = '-C swc -r "/my app/ts-node/register"  --cpu-prof-dir=/esbuild --loader="tsx" --import ./first.mjs'
    expect(compilerOptions(text)).to.deep.equal(['--require=/my app/ts-node/register', '--loader=tsx'])
    expect(compilerOptions(undefined)).to.deep.equal([])
  })
})

describe('the warning of options for security', () => {
  afterEach(() => mock.reset())

  function warningsFor(option: string): unknown[] {
    mock.property(process, 'execArgv', [option])
    const emitWarning = mock.method(process, 'emitWarning', () => {})
    warnOfSecurityOptions('startPool', undefined)
    return emitWarning.mock.calls.map((call) => call.arguments[0])
  }

  // The warning names only options that this Node knows, so a test also fails if Node drops one.
  for (const option of `--disable-proto=delete --disable-sigusr1 --disallow-code-generation-from-strings --frozen-intrinsics
    --jitless --no-addons --zero-fill-buffers --enable-fips --force-fips --openssl-config=own.cnf --openssl-shared-config
    --openssl-legacy-provider --tls-min-v1.3 --tls-max-v1.2 --use-system-ca --use-openssl-ca --use-env-proxy
    --dns-result-order=ipv4first --no-network-family-autoselection`.split(/\s+/))
    it(`names ${option}`, () => expect(warningsFor(option).join()).to.include(`this program's ${option};`))

  it('does not come for another option', () => expect(warningsFor('--max-old-space-size=500')).to.deep.equal([]))
})
