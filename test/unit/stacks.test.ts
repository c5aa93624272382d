import { expect } from 'chai'
import { describeCallSite } from '../../src/p2p/operation.ts'
import { textOf } from '../../src/session/text.ts'
import { parseFrame } from '../../src/stacks.ts'

describe('a line of a stack', () => {
  const FILES = ['/project (1)/a.js', 'file:///project%20(1)/a.js', 'C:\\Program Files (x86)\\a.js', '/1) first/a.js']
  for (const file of FILES)
    it(`names the place in ${file}, for reports and for sessions`, () => {
      for (const frame of [`${file}:3:7`, `async ${file}:3:7 {`, `Object.<anonymous> (${file}:3:7)`]) {
        const stack = `    at ${frame}`
        expect(describeCallSite({ stack: `Error\n${stack}` }), frame).to.equal('a.js:3')
        expect(textOf(() => {}, stack).file, frame).to.equal(file.replaceAll(' ', '%20'))
      }
    })

  it('may have parentheses in the name of its function', () => {
    expect(parseFrame('  at sum (quick) (/p (1)/a.js:3:7)')).to.deep.equal({ file: '/p (1)/a.js', line: 3, column: 7 })
  })

  it('names no place of the program if it is one of eval or of a built-in function', () => {
    const stack = 'Error\n at eval (eval at f (/a.js:1:2), <anonymous>:1:1)\n at async Promise.all (index 0)'
    expect(describeCallSite({ stack })).to.equal(undefined)
  })
})
