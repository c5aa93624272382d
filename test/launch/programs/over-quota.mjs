// Writes the files that its argument names, for quota.cjs.
import { writeArray } from 'zmpi/files'
import { resume } from 'zmpi/resume'

if (process.argv[2] === 'array') await writeArray('field.npy', new Float64Array(10))
if (process.argv[2] === 'resume') {
  const { state, steps } = await resume(() => ({ sum: 0 }))
  for await (const step of steps(2)) state.sum += step
}
