/**
 * Usage: `npm run simulate:jobs -- [--from SEED] [--seeds COUNT]`.
 *
 * The simulation mixes all calls of the jobs API with killed and replaced workers, faults of nodes, and jobs that
 * arrive as records of other protocols. It checks that each job ends in exactly one state, that the ids of unfinished
 * jobs are unique except during a `replace`, and that no job fails before it has used all its attempts.
 */

import { parseArgs } from 'node:util';
import { showHelp } from '../usage.ts';
import { runModel } from './model.ts';

const { values } = parseArgs({
  options: {
    from: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '200' },
    help: { type: 'boolean' },
  },
});
if (values.help) showHelp('Usage: npm run simulate:jobs -- [--from SEED] [--seeds N]');
const totals: Record<string, number> = {};
let failures = 0;
for (let seed = Number(values.from); seed < Number(values.from) + Number(values.seeds); seed++) {
  const startMs = performance.now();
  const { violations, marks } = await runModel(seed);
  console.log(`seed ${seed}: ${Math.round(performance.now() - startMs)} ms`);
  for (const [name, count] of Object.entries(marks)) totals[name] = (totals[name] ?? 0) + count;
  if (violations.length === 0) continue;
  failures++;
  console.log(`${violations.slice(0, 5).join('\n')}\nnpm run simulate:jobs -- --from ${seed} --seeds 1\n`);
}
console.log(`${Number(values.seeds) - failures} of ${values.seeds} seeds passed`, totals);
process.exitCode = failures > 0 ? 1 : 0;
