/**
 * Compares keyed actors with Restate's virtual objects, in rounds in which they take turns.
 *
 * Each caller adds one to a durable counter, and waits for the new count. Both sides sync to disk, have four partitions,
 * and run the handler in a Node process beside the server.
 */
import { connect } from '../../../src/client/index.ts';
import { showSpread, spread, table } from '../stats.ts';
import { treeCpuSeconds } from '../usage.ts';
import { startProgram } from './feed.ts';
import { type Counters, startRestate } from './restate.ts';

const WORKLOADS = [
  { title: 'One caller', callers: 1, keys: 1 },
  { title: '100 callers on 100 keys', callers: 100, keys: 100 },
  { title: '100 callers on one key', callers: 100, keys: 1 },
] as const;
const WARM_UPS = 2;

interface Run {
  readonly perSecond: number;
  readonly medianMs: number;
  readonly cpuMicros: number;
}

async function startCallboard(stack: AsyncDisposableStack): Promise<Counters> {
  const node = stack.adopt(await startProgram('counter', 1), (one) => one.dispose());
  const actors = stack.use(await connect({ server: node.server })).actors('counter');
  return { name: 'Callboard', pids: [node.pid], add: async (key) => Number((await actors.ask(key, '')).text()) };
}

let runsStarted = 0;

/** Uses new keys, and checks that the replies for each one are the numbers from 1, without a gap or a repeat. */
async function measure(side: Counters, { callers, keys }: (typeof WORKLOADS)[number], seconds: number): Promise<Run> {
  const prefix = `run-${++runsStarted}`;
  const replies = Array.from({ length: keys }, (): number[] => []);
  const times: number[] = [];
  const cpuBefore = treeCpuSeconds(side.pids);
  const start = performance.now();
  const call = async (_: unknown, caller: number): Promise<void> => {
    const key = caller % keys;
    for (let sentAt = performance.now(); sentAt < start + 1_000 * seconds; sentAt = performance.now()) {
      replies[key]?.push(await side.add(`${prefix}-${key}`));
      times.push(performance.now() - sentAt);
    }
  };
  await Promise.all(Array.from({ length: callers }, call));
  const perSecond = (1_000 * times.length) / (performance.now() - start);
  const cpuMicros = (1e6 * (treeCpuSeconds(side.pids) - cpuBefore)) / times.length;
  for (const [key, counts] of replies.entries())
    if (counts.sort((one, other) => one - other).some((count, index) => count !== index + 1))
      throw new Error(`the replies of ${side.name} for ${prefix}-${key} have a gap or a repeat`);
  return { perSecond, medianMs: spread(times).median, cpuMicros };
}

/** @param tools the folder of Restate, if it is to run too. */
export async function measureCallers(rounds: number, seconds: number, tools: string | undefined): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const sides = [await startCallboard(stack)];
  if (tools !== undefined) sides.push(await startRestate(tools, stack));
  const rows: string[][] = [];
  for (const workload of WORKLOADS) {
    const series = sides.map((side) => ({ side, runs: [] as Run[] }));
    for (let round = -WARM_UPS; round < rounds; round++)
      for (const { side, runs } of series) {
        const run = await measure(side, workload, seconds);
        if (round >= 0) runs.push(run);
      }
    for (const [index, { side, runs }] of series.entries()) {
      const show = (figure: keyof Run): string => showSpread(spread(runs.map((run) => run[figure])));
      const ratios = runs.map(({ perSecond }, round) => (series[0]?.runs[round]?.perSecond ?? 0) / perSecond);
      const ratio = index === 0 ? '' : showSpread(spread(ratios));
      rows.push([workload.title, side.name, show('perSecond'), show('medianMs'), show('cpuMicros'), ratio]);
    }
  }
  console.log(
    table(['Workload', 'Side', 'Calls/s', 'Median ms', 'CPU µs per call', "Ratio of Callboard's rate"], rows),
  );
}
