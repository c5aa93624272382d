import { expect } from 'chai'
import { spawnSync } from 'node:child_process'
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { OPERATIONS } from '../../../src/collectives/signature.ts'
import { CallSites, captureCallSite, describeCallSite } from '../../../src/p2p/operation.ts'

const scope = { name: 'world', rank: 0, processes: [0, 1, 2], rankOf: (process: number) => process }

describe('a call site', () => {
  it('is the place in the user’s program, also where zmpi lies in a path with spaces', () => {
    const place = mkdtempSync(join(tmpdir(), 'with a space '))
    try {
      for (const folder of ['dist/src', 'src'])
        cpSync(fileURLToPath(new URL(`../../../../${folder}`, import.meta.url)), join(place, folder), {
          recursive: true,
        })
      writeFileSync(
        join(place, 'my program.mjs'),
        `import { captureCallSite, describeCallSite } from './dist/src/p2p/operation.js'
        process.stdout.write(String(describeCallSite(captureCallSite())))`,
      )
      const words = ['--enable-source-maps', join(place, 'my program.mjs')]
      const { stdout, stderr } = spawnSync(process.execPath, words, { encoding: 'utf8' })
      expect([stdout, stderr]).to.deep.equal(['my program.mjs:2', ''])
    } finally {
      rmSync(place, { recursive: true })
    }
  })
  for (const [way, prepare, expected] of [
    ['keeps them as objects', (_: unknown, sites: unknown) => sites, /^call-site\.test\.[jt]s:\d+$/],
    ['makes a number of them', () => 7, /^undefined$/],
    [
      'fails to read them',
      () => {
        throw new Error('no stack')
      },
      /^undefined$/,
    ],
  ] as const)
    it(`is read without an error in a program that ${way}`, () => {
      const before = Object.getOwnPropertyDescriptor(Error, 'prepareStackTrace')
      Error.prepareStackTrace = prepare
      try {
        expect(String(describeCallSite(captureCallSite()))).to.match(expected)
      } finally {
        if (before === undefined) Reflect.deleteProperty(Error, 'prepareStackTrace')
        else Object.defineProperty(Error, 'prepareStackTrace', before)
      }
    })
  it('is noted of the first call of each operation, however many others were called just before', () => {
    const sites = new CallSites(new Map())
    for (let i = 0; i < 20; i++) sites.capture('of these a few', 0, 0)
    expect(sites.capture('of these a few', 0, 0)).to.equal(undefined)
    for (const operation of [...OPERATIONS, 'send', 'receive', 'probe']) {
      expect(sites.capture(operation, 0, 0), operation).not.to.equal(undefined)
      expect(sites.capture(operation, 0, 0), operation).to.equal(undefined)
    }
  })

  it('is that of a call like it where none was noted, if need be with another tag', () => {
    const sites = new CallSites(new Map())
    const waiting = { operation: 'receive', source: 1, context: 0, site: undefined, scope }
    sites.capture('receive', 1, 5)
    for (const tag of [5, 6])
      expect(sites.of({ ...waiting, tag })).to.match(/^call-site\.test\.[jt]s:\d+, like the one before$/)
    expect(sites.of({ ...waiting, source: 2, tag: 5 })).to.equal(undefined)
  })
})

describe('a file with % in its name', () => {
  for (const place of ['/work/top5%.cjs', 'file:///work/top5%25.cjs'])
    it(`is named as its author wrote it, from ${place}`, () => {
      expect(describeCallSite({ stack: `Error\n    at ${place}:3:1` })).to.equal('top5%.cjs:3')
    })
})
