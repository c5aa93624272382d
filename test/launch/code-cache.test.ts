/** The compiled code that Node keeps for later jobs. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect } from 'chai'
import { codeCache } from '../../src/launcher/spawn.ts'
import { zmpirun } from '../support/zmpirun.ts'

describe('the cache of compiled code', () => {
  let directory: string
  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'zc-'))))
  afterEach(() => rmSync(directory, { recursive: true }))

  const run = async (env: Record<string, string | undefined>): Promise<string> => {
    const program = join(directory, 'program.mjs')
    writeFileSync(program, 'console.log(process.env.NODE_COMPILE_CACHE)')
    const own = { NODE_COMPILE_CACHE: undefined, NODE_V8_COVERAGE: undefined, XDG_CACHE_HOME: directory }
    const { stdout, stderr } = await zmpirun(['-n', '1', program], { env: { ...own, ...env } })
    expect(stderr).to.equal('')
    return stdout
  }

  it('is kept, and is no business of what the program starts @more', async () => {
    expect(await run({})).to.equal('undefined\n')
    expect(existsSync(join(directory, 'zmpi/code'))).to.equal(true)
  })

  it('leaves the program the one that the user has chosen @more', async () => {
    const chosen = join(directory, 'own')
    expect(await run({ NODE_COMPILE_CACHE: chosen })).to.equal(`${chosen}\n`)
    expect(existsSync(join(directory, 'zmpi/code'))).to.equal(false)
  })

  it('is left out where it cannot be written or would harm @more', async () => {
    writeFileSync(join(directory, 'file'), '')
    expect(await run({ XDG_CACHE_HOME: join(directory, 'file') })).to.equal('undefined\n')
    for (const name of ['NODE_V8_COVERAGE', 'NODE_DISABLE_COMPILE_CACHE'])
      expect(codeCache({ XDG_CACHE_HOME: directory, [name]: '1' })).to.equal(undefined)
  })
})
