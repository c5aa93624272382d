// Rank 2 ends without the barrier that the others call. They catch the error and go on without it.
import { world, type MpiError } from 'zmpi'

const others = await world.split(world.rank === 2 ? undefined : 0)
if (others !== undefined) {
  const outcome = await world.barrier().catch(({ code, peer }: MpiError) => `${code} of rank ${peer}; `)
  const all = await others.gather(outcome)
  if (all !== undefined) console.log(all.join(''))
}
