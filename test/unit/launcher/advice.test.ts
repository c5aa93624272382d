import { expect } from 'chai'
import { fileURLToPath } from 'node:url'
import { adviceAfterExit, shortenStack } from '../../../src/launcher/advice.ts'

/** What Node prints of an uncaught exception. */
const EXCEPTIONS: readonly { name: string; printed: string; left: string; next: RegExp }[] = [
  {
    name: 'a collective that the others have left out',
    printed: `file:///opt/node_modules/zmpi/dist/lib/chunks/endpoint.js:1121
	const error = new MpiError(cause.code, message, {
	              ^

MpiError: reduce(source 1) at sum.ts:2 cannot complete: rank 1 has exited with code 0
    at waitText (file:///opt/node_modules/zmpi/dist/lib/chunks/endpoint.js:1121:16)
    at #deliver (file:///opt/node_modules/zmpi/dist/lib/chunks/control.js:146:115) {
  code: 'ERR_RANK_EXITED',
  rank: 0,
  operation: 'reduce'
}

Node.js v20.20.2`,
    left: 'MpiError [ERR_RANK_EXITED]: reduce(source 1) at sum.ts:2 cannot complete: rank 1 has exited with code 0',
    next: /^let every rank call reduce\(\): rank 1 has ended without it$/,
  },
  {
    name: 'a collective with a target that another rank has left out',
    printed: 'MpiError [ERR_RANK_EXITED]: gatherInto(source 1) at sum.ts:2 cannot complete: rank 1 has ended',
    left: 'MpiError [ERR_RANK_EXITED]: gatherInto(source 1) at sum.ts:2 cannot complete: rank 1 has ended',
    next: /^let every rank call gatherInto\(\): rank 1 has ended without it$/,
  },
  {
    name: 'a large send whose receiver has exited meanwhile',
    printed:
      'MpiError [ERR_RANK_EXITED]: send to rank 1 (tag 0) at sum.ts:2: rank 1 has exited with code 0, and may or may not have received it',
    left: 'MpiError [ERR_RANK_EXITED]: send to rank 1 (tag 0) at sum.ts:2: rank 1 has exited with code 0, and may or may not have received it',
    next: /^see whether rank 1 receives this message/,
  },
  {
    name: 'a collective without a rank that was allowed to fail',
    printed: 'MpiError [ERR_RANK_FAILED]: pool(source 2) at sum.ts:2 cannot complete: rank 2 has failed (was killed)',
    left: 'MpiError [ERR_RANK_FAILED]: pool(source 2) at sum.ts:2 cannot complete: rank 2 has failed (was killed)',
    next: /^see why rank 2 has failed: this call needs it$/,
  },
  {
    name: 'a wrong argument',
    printed: `file:///opt/node_modules/zmpi/dist/lib/chunks/program.js:1236
	return typeof value === "number" ? new RangeError(message) : new TypeError(message);
	                                   ^

RangeError: destination is 7; legal: a rank 0 … 1 or PROC_NULL
    at refuse (file:///opt/node_modules/zmpi/dist/lib/chunks/program.js:1236:37)
    at file:///home/anna/ring.ts:2:13
    at ModuleJob.run (node:internal/modules/esm/module_job:325:25)

Node.js v20.20.2`,
    left: `RangeError: destination is 7; legal: a rank 0 … 1 or PROC_NULL
    at file:///home/anna/ring.ts:2:13`,
    next: /^see \/home\/anna\/ring\.ts:2$/,
  },
  {
    name: 'a wrong argument, where Node reads source maps',
    printed: `/home/anna/node_modules/zmpi/src/comm/arguments.ts:134
  return typeof value === 'number' ? new RangeError(message) : new TypeError(message)
                                     ^


RangeError: destination is 7; legal: a rank 0 … 1 or PROC_NULL
    at refuse (/home/anna/node_modules/zmpi/src/comm/arguments.ts:134:38)
    at <anonymous> (/home/anna/ring.ts:3:7)

Node.js v20.20.2`,
    left: `RangeError: destination is 7; legal: a rank 0 … 1 or PROC_NULL
    at <anonymous> (/home/anna/ring.ts:3:7)`,
    next: /^see \/home\/anna\/ring\.ts:3$/,
  },
  {
    name: 'an error within an installed package',
    printed: `Error: no such table
    at Database.query (/home/anna/node_modules/db/index.js:7:9)
    at async load (file:///home/anna/my work/ring.ts:3:7)`,
    left: `Error: no such table
    at Database.query (/home/anna/node_modules/db/index.js:7:9)
    at async load (file:///home/anna/my work/ring.ts:3:7)`,
    next: /^see \/home\/anna\/my work\/ring\.ts:3$/,
  },
  {
    name: 'an error that is in an installed package alone',
    printed: `Error: connection lost
    at Socket.<anonymous> (/home/anna/node_modules/@any/db/index.js:7:9)
    at Socket.emit (node:events:519:28)`,
    left: `Error: connection lost
    at Socket.<anonymous> (/home/anna/node_modules/@any/db/index.js:7:9)`,
    next: /^it comes from the package @any\/db,/,
  },
  {
    name: 'an error of zmpi itself, below which are only frames of Node',
    printed: `Error: wrong
    at file:///home/anna/node_modules/zmpi/dist/lib/tasks/worker.js:9:42
    at ModuleJob.run (node:internal/modules/esm/module_job:325:25)
    at async node:internal/modules/run_main:117:5`,
    left: `Error: wrong
    at file:///home/anna/node_modules/zmpi/dist/lib/tasks/worker.js:9:42
    at ModuleJob.run (node:internal/modules/esm/module_job:325:25)
    at async node:internal/modules/run_main:117:5`,
    next: /^it comes from the package zmpi,/,
  },
  {
    name: 'TypeScript in an installed package',
    printed: `Error [ERR_UNSUPPORTED_NODE_MODULES_TYPE_STRIPPING]: Stripping types is currently unsupported for files under node_modules, for "file:///home/anna/node_modules/shapes/index.ts"
    at load (node:internal/modules/esm/load:97:17)`,
    left: `Error [ERR_UNSUPPORTED_NODE_MODULES_TYPE_STRIPPING]: Stripping types is currently unsupported for files under node_modules, for "file:///home/anna/node_modules/shapes/index.ts"`,
    next: /^the package shapes is TypeScript.*zmpirun -n 2 node --import tsx program\.ts$/,
  },
  {
    name: 'an error on Windows',
    printed: `Error: boom
    at run (C:\\Users\\anna\\ring.cjs:3:7)`,
    left: `Error: boom
    at run (C:\\Users\\anna\\ring.cjs:3:7)`,
    next: /^see C:\\Users\\anna\\ring\.cjs:3$/,
  },
  {
    name: 'a job of one rank',
    printed: `RangeError: destination is 1; legal: a rank 0 … 0 or PROC_NULL
    at file:///home/anna/ring.ts:2:13`,
    left: `RangeError: destination is 1; legal: a rank 0 … 0 or PROC_NULL
    at file:///home/anna/ring.ts:2:13`,
    next: /one rank only: to start more, write zmpirun -n 4$/,
  },
  {
    name: 'await outside of functions in CommonJS',
    printed: `/home/anna/ring.js:2
console.log(await world.receive(0))
            ^^^^^

SyntaxError: missing ) after argument list
    at wrapSafe (node:internal/modules/cjs/loader:1464:18)`,
    left: `/home/anna/ring.js:2
console.log(await world.receive(0))
            ^^^^^

SyntaxError: missing ) after argument list`,
    next: /^in a CommonJS file, await stands only in async functions: call the program \.mjs/,
  },
  {
    name: 'a parenthesis that is missing in a line with await',
    printed: `/home/anna/ring.js:2
console.log(await world.receive(0)
                                ^

SyntaxError: missing ) after argument list`,
    left: `/home/anna/ring.js:2
console.log(await world.receive(0)
                                ^

SyntaxError: missing ) after argument list`,
    next: /^see \/home\/anna\/ring\.js:2$/,
  },
  {
    name: 'await in a function without async',
    printed: `file:///home/anna/ring.mjs:2
const all = [1, 2].map((rank) => await world.receive(rank))
                                 ^^^^^

SyntaxError: Unexpected reserved word
    at ModuleLoader.moduleStrategy (node:internal/modules/esm/translators:152:18)`,
    left: `file:///home/anna/ring.mjs:2
const all = [1, 2].map((rank) => await world.receive(rank))
                                 ^^^^^

SyntaxError: Unexpected reserved word`,
    next: /^write async before the function/,
  },
  {
    name: 'a name of mpi4py in an import',
    printed: `file:///home/anna/ring.mjs:1
import { MPI } from 'zmpi'
         ^^^
SyntaxError: The requested module 'zmpi' does not provide an export named 'MPI'`,
    left: `file:///home/anna/ring.mjs:1
import { MPI } from 'zmpi'
         ^^^
SyntaxError: The requested module 'zmpi' does not provide an export named 'MPI'`,
    next: /import \{ world, Op \} from 'zmpi'$/,
  },
  ...(
    [
      [
        'the ranks of world disagree on its collective number 1: rank 0: reduce(number, Op.sum, root 0) at a.ts:2',
        /^let all ranks call the same collectives/,
      ],
      ['value.f is a function: a message carries primitives', /^leave it out/],
      ['value[0] is an instance of Point: a message carries primitives', /^send its data as a plain object/],
      ['scatter: 5 values for 2 ranks; there must be one for each rank', /a typed array may have any length/],
      ['receive(source 0, tag any) at a.ts:2 timed out after 500 ms', /^see a\.ts:2$/],
      ['receiveInto at a.ts:3 from rank 0 (tag 0): the message is a Float32Array', /^see a\.ts:3$/],
      ["The requested module 'zmpi' does not provide an export named 'pool'", /import \{ pool \} from 'zmpi\/pool'$/],
      [
        "The requested module 'zmpi/pool' does not provide an export named 'Pool'",
        /import \{ pool \} from 'zmpi\/pool'$/,
      ],
      [
        "The requested module 'zmpi/files' does not provide an export named 'default'",
        /\{ lines, rows \} from 'zmpi\/files'$/,
      ],
      ["The requested module 'zmpi/pool' does not provide an export named 'world'", /import \{ world \} from 'zmpi'$/],
      [
        `Package subpath './tasks' is not defined by "exports" in /home/anna/node_modules/zmpi/package.json`,
        /^zmpi has these modules: zmpi, zmpi\/pool, /,
      ],
    ] as const
  ).map(([message, next]) => ({ name: message, printed: `MpiError: ${message}`, left: `MpiError: ${message}`, next })),
  ...(
    [
      ['comm.bcast', /^zmpi calls this comm\.broadcast; docs\/mpi\.md lists all calls$/],
      ['world.rank', /^rank is a number: write world\.rank$/],
      ['shape.area', /^see \/home\/anna\/ring\.mjs:3$/],
    ] as const
  ).map(([call, next]) => {
    const left = `TypeError: ${call} is not a function\n    at file:///home/anna/ring.mjs:3:24`
    return { name: `the call ${call}()`, printed: left, left, next }
  }),
  {
    name: 'a file that is not there',
    printed: `node:internal/process/esm_loader:97
    internalBinding('errors').triggerUncaughtException(
                              ^

Error: ENOENT: no such file or directory, open 'data.csv'
    at async open (node:internal/fs/promises:637:25)
    at async sizeOf (file:///opt/node_modules/zmpi/dist/lib/api/files.js:14:16) {
  errno: -2,
  code: 'ENOENT',
  syscall: 'open',
  path: 'data.csv'
}`,
    left: `Error: ENOENT: no such file or directory, open 'data.csv'`,
    next: /^a relative path starts from the directory in which zmpirun was called, or from that of --wdir$/,
  },
  {
    name: 'an error of zmpi in a worker thread',
    printed: `node:events:498
      throw er; // Unhandled 'error' event
      ^

Error [MpiError]: a worker thread of rank 0 cannot communicate: its main thread can
    at workerRefusal (file:///opt/node_modules/zmpi/dist/lib/chunks/communication.js:3633:9)
Emitted 'error' event on Worker instance at:
    at [kOnErrorMessage] (node:internal/worker:333:10) {
  code: 'ERR_LAUNCH',
  rank: 0
}`,
    left: `Error [MpiError]: a worker thread of rank 0 cannot communicate: its main thread can
Emitted 'error' event on Worker instance at:`,
    next: /^the error names no line/,
  },
  {
    name: 'an error with properties, in a line that awaits',
    printed: `Error: the table is empty
    at load (file:///opt/node_modules/tables/index.js:3:9)
    at async file:///home/ada/sim.mjs:2:26 {
  table: 'rates'
}`,
    left: `Error: the table is empty
    at load (file:///opt/node_modules/tables/index.js:3:9)
    at async file:///home/ada/sim.mjs:2:26 {
  table: 'rates'
}`,
    next: /^see \/home\/ada\/sim.mjs:2$/,
  },
  {
    name: 'a promise that is sent',
    printed: `TypeError: value is an instance of Promise: a message carries primitives, plain objects`,
    left: `TypeError: value is an instance of Promise: a message carries primitives, plain objects`,
    next: /^write await before the call that makes this value$/,
  },
  {
    name: 'a task that ends its rank',
    printed: `MpiError: rank 2 exited with code 3 while it ran the task count {
  code: 'ERR_RANK_FAILED'
}`,
    left: `MpiError: rank 2 exited with code 3 while it ran the task count {
  code: 'ERR_RANK_FAILED'
}`,
    next: /^rank 2 called process\.exit in count/,
  },
  {
    name: 'a program that a compiler has written into dist/src',
    printed: `file:///home/anna/dist/src/main.js:3
throw new Error('here')
      ^

Error: here
    at file:///home/anna/dist/src/main.js:3:7

Node.js v20.20.2`,
    left: `file:///home/anna/dist/src/main.js:3
throw new Error('here')
      ^

Error: here
    at file:///home/anna/dist/src/main.js:3:7`,
    next: /^see \/home\/anna\/dist\/src\/main\.js:3$/,
  },
  {
    name: 'a program whose URL is not its path',
    printed: `Error: here
    at file:///home/anna/50%25%20done/ring.mjs:3:7`,
    left: `Error: here
    at file:///home/anna/50%25%20done/ring.mjs:3:7`,
    next: /^see \/home\/anna\/50% done\/ring\.mjs:3$/,
  },
  {
    name: 'a communicator without await',
    printed: `file:///home/anna/heat.ts:3
const [above, below] = await grid.exchange([first, last])
                                  ^

TypeError: grid.exchange is not a function
    at file:///home/anna/heat.ts:3:35

Node.js v20.20.2`,
    left: `file:///home/anna/heat.ts:3
const [above, below] = await grid.exchange([first, last])
                                  ^

TypeError: grid.exchange is not a function
    at file:///home/anna/heat.ts:3:35`,
    next: /^grid may be a promise: write await before the call that makes it/,
  },
  {
    name: 'an import without extension',
    printed: `
node:internal/modules/run_main:123
    triggerUncaughtException(
    ^
Error [ERR_MODULE_NOT_FOUND]: Cannot find module '/home/anna/helper' imported from /home/anna/ring.ts
    at finalizeResolution (node:internal/modules/esm/resolve:283:11) {
  code: 'ERR_MODULE_NOT_FOUND',
  url: 'file:///home/anna/helper'
}

Node.js v20.20.2`,
    left: `Error [ERR_MODULE_NOT_FOUND]: Cannot find module '/home/anna/helper' imported from /home/anna/ring.ts`,
    next: /with its extension: correct that of \/home\/anna\/(my work\/)?helper in \/home\/anna\/(my work\/)?ring\.ts$/,
  },
  {
    name: 'an import without extension in a folder with a space',
    printed: `Error [ERR_MODULE_NOT_FOUND]: Cannot find module '/home/anna/my work/helper' imported from /home/anna/my work/ring.ts
    at finalizeResolution (node:internal/modules/esm/resolve:283:11)`,
    left: `Error [ERR_MODULE_NOT_FOUND]: Cannot find module '/home/anna/my work/helper' imported from /home/anna/my work/ring.ts`,
    next: /with its extension: correct that of \/home\/anna\/(my work\/)?helper in \/home\/anna\/(my work\/)?ring\.ts$/,
  },
  {
    name: 'a rank that starts while zmpi is installed again',
    printed: `Error [ERR_MODULE_NOT_FOUND]: Cannot find module '/srv/node_modules/zmpi/dist/lib/bootstrap/preload.js' imported from /srv/
    at finalizeResolution (node:internal/modules/esm/resolve:283:11)`,
    left: `Error [ERR_MODULE_NOT_FOUND]: Cannot find module '/srv/node_modules/zmpi/dist/lib/bootstrap/preload.js' imported from /srv/`,
    next: /^files of \/srv\/node_modules\/zmpi are missing, as during npm ci/,
  },
  {
    name: 'an ES module called .cts',
    printed: `/home/anna/ring.cts:1
import { world } from 'zmpi'
^^^^^^

SyntaxError: Cannot use import statement outside a module
    at wrapSafe (node:internal/modules/cjs/loader:1464:18)
    at .cts (file:///opt/node_modules/zmpi/dist/lib/typescript/loader.js:19:20)

Node.js v20.20.2`,
    left: `/home/anna/ring.cts:1
import { world } from 'zmpi'
^^^^^^

SyntaxError: Cannot use import statement outside a module`,
    next: /or call it \.mjs or \.mts$/,
  },
  {
    name: 'a JSON import',
    printed: `TypeError [ERR_IMPORT_ATTRIBUTE_MISSING]: Module "file:///home/anna/data.json" needs an import attribute of "type: json"`,
    left: `TypeError [ERR_IMPORT_ATTRIBUTE_MISSING]: Module "file:///home/anna/data.json" needs an import attribute of "type: json"`,
    next: /import data from '\.\/data\.json' with \{ type: 'json' \}$/,
  },
  {
    name: 'a decorator',
    printed: `file:///home/anna/a.ts:2
@injectable class A {}
^

SyntaxError: Invalid or unexpected token
    at compileSourceTextModule (node:internal/modules/esm/utils:346:16)`,
    left: `file:///home/anna/a.ts:2
@injectable class A {}
^

SyntaxError: Invalid or unexpected token`,
    next: /node --import tsx program\.ts$/,
  },
  {
    name: 'a variable with a wrong value',
    printed: `RangeError: ZMPI_ALGORITHM: no algorithm for allreduce is called "rong"; there is ring, tree
    at pick (file:///opt/node_modules/zmpi/dist/lib/chunks/program.js:739:30)`,
    left: `RangeError: ZMPI_ALGORITHM: no algorithm for allreduce is called "rong"; there is ring, tree`,
    next: /^correct the variable ZMPI_ALGORITHM, or unset it$/,
  },
  {
    name: 'a socket of zmpi that the permission model refuses',
    printed: `Error: Access to this API has been restricted. Use --allow-net to manage permissions.
    at new Socket (node:net:707:24)
    at connect (file:///opt/node_modules/zmpi/dist/lib/chunks/communication.js:3971:28)`,
    left: 'Error: Access to this API has been restricted. Use --allow-net to manage permissions.',
    next: /^give Node --allow-net; /,
  },
  {
    name: 'a text that is thrown',
    printed: `
node:internal/modules/run_main:123
    triggerUncaughtException(
    ^
text
(Use \`node --trace-uncaught ...\` to show where the exception was thrown)

Node.js v20.20.2`,
    left: `text
(Use \`node --trace-uncaught ...\` to show where the exception was thrown)`,
    next: /throw new Error/,
  },
]

describe('what is said of an uncaught exception', () => {
  for (const { name, printed, left, next } of EXCEPTIONS)
    it(`is only the program's own part, and what to do: ${name}`, () => {
      const lines = shortenStack(printed.split('\n'))
      expect(lines.join('\n')).to.equal(left)
      expect(adviceAfterExit(1, lines, true, 'node ring.ts')).to.match(next)
    })

  it('keeps all of a defect of zmpi, and properties that the program has set', () => {
    const defect = ['TypeError: x is undefined', '    at f (file:///opt/zmpi/dist/lib/chunks/endpoint.js:1:2)']
    expect(shortenStack(defect)).to.deep.equal(defect)
    const own = ['Error: late', '    at /home/anna/a.js:1:2 {', '  deadline: 7', '}']
    expect(shortenStack(own)).to.deep.equal(own)
  })

  it('keeps the brace that opens the properties of an error, if it leaves out the frame before it', () => {
    const lines = ['Error: late', '    at /home/anna/a.js:1:2', '    at node:internal/main:1:1 {', '  deadline: 7', '}']
    expect(shortenStack(lines)).to.deep.equal(['Error: late', '    at /home/anna/a.js:1:2 {', '  deadline: 7', '}'])
  })

  it('leaves out the lines of zmpi’s own sources, wherever it is installed', () => {
    const source = fileURLToPath(new URL('../../../../src/tasks/shared.ts', import.meta.url))
    const lines = ['RangeError: start is 5', `    at counter (${source}:51:9)`, '    at /home/anna/a.ts:3:7']
    expect(shortenStack(lines)).to.deep.equal([lines[0], lines[2]])
  })

  it('looks for the exit of a program that has printed no error', () => {
    expect(adviceAfterExit(3, [], false, '/usr/bin/node a.mjs')).to.include('process.exit(3)')
  })

  it('has a hint for a promise that nothing settles, whether Node has printed the line or not', () => {
    for (const lines of [[], ['await new Promise(() => {})', '^']])
      expect(adviceAfterExit(13, lines, false, 'node a.mjs')).to.include('awaits a promise that nothing will settle')
    expect(adviceAfterExit(13, [], false, './simulation')).to.include('--output DIR')
  })

  for (const [text, next] of [
    [
      "Error [ERR_MODULE_NOT_FOUND]: Cannot find package '@/lib' imported from /home/anna/ring.ts",
      /^this is an alias of tsconfig\.json, .*: npm install tsx, then zmpirun -n 2 node --import tsx program\.ts$/,
    ],
    ["Error [ERR_MODULE_NOT_FOUND]: Cannot find package '@anna/lib' imported from /a.ts", /: npm install @anna\/lib$/],
    [
      "Directory import '/home/anna/lib/' is not supported resolving ES modules imported from /home/anna/src/ring.ts",
      /^an import names a file: is it '\.\.\/lib\/index\.ts'\?$/,
    ],
    [
      "Directory import '/home/anna/lib' is not supported resolving ES modules imported from /home/anna/ring.mjs",
      /is it '\.\/lib\/index\.js'\?$/,
    ],
    ['ReferenceError: __dirname is not defined in ES module scope', /write import\.meta\.dirname$/],
    ['ReferenceError: require is not defined in ES module scope', /write import { world } from 'zmpi'/],
    ["SyntaxError: The requested module './s.ts' does not provide an export named 'S'", /export type { S }$/],
    [
      "SyntaxError: Named export 'S' not found. The requested module './s.ts' is a CommonJS module",
      /import type { S }/,
    ],
    ['ReferenceError: __filename is not defined', /write import\.meta\.filename$/],
    ['TypeError: MPI.Init is not a function', /^ranks need no Init\(\): leave it out$/],
    ['ReferenceError: MPI is not defined', /import { world } from 'zmpi'/],
    [
      "MPI.COMM_WORLD.Get_rank()\n\nTypeError: Cannot read properties of undefined (reading 'Get_rank')",
      /^zmpi has no MPI object/,
    ],
  ] as const)
    it(`has a next step for ${text}`, () => {
      expect(adviceAfterExit(1, [text], true, 'node ring.ts')).to.match(next)
    })

  for (const [node, file] of [
    ["'/opt/my tools/node'", "'/my work/a.mjs'"],
    [String.raw`"C:\Program Files\nodejs\node.exe"`, String.raw`"C:\my work\a.mjs"`],
    [String.raw`C:\nodejs\node.exe`, 'a.mjs'],
  ])
    it(`knows that ${node} is Node`, () => {
      const command = `${node} ${file}`
      expect(adviceAfterExit(13, [], false, command)).to.include('a promise that nothing will settle')
      expect(adviceAfterExit(3, [], false, command)).to.include('process.exit(3)')
      const typed = ['TypeError [ERR_UNKNOWN_FILE_EXTENSION]: Unknown file extension ".ts" for b.ts']
      expect(adviceAfterExit(1, typed, true, command)).to.include('has seen no TypeScript')
    })

  it('lets Node run a program that fails under Deno', () => {
    const printed = ['error: Uncaught (in promise) MpiError: Deno cannot run zmpi: let Node run this program']
    expect(adviceAfterExit(1, printed, false, 'deno run -A ring.ts')).to.match(
      /let Node run .*: zmpirun -n 2 program\.ts$/,
    )
    expect(adviceAfterExit(1, ['error: Uncaught Error: own'], false, 'deno run -A ring.ts')).to.match(/^--output/)
  })
})
