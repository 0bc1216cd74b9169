/**
 * `npm run simulate:scale`: runs the growth of a large cluster. Simulated time stands still while a shard computes, so
 * this also measures the CPU time of each turn. A real shard sends no heartbeat during one.
 */
import { parseArgs } from 'node:util';
import { GCProfiler } from 'node:v8';
import { checkCounts, orRefuse } from '../usage.ts';
import { Growth } from './growth.ts';

/** Half of the default `cluster.failureTimeoutMs`. */
const TURN_MS_MAX = 500;
const NOTED_MS = 5;

const { values } = orRefuse(() =>
  parseArgs({
    options: { nodes: { type: 'string', default: '30' }, partitions: { type: 'string', default: '100000' } },
  }),
);
checkCounts(values);

const growth = new Growth(Number(values.nodes), Number(values.partitions));
const { clock } = growth.cluster.world;
let longestTurnMs = 0;

/** Leaves out turns with a full garbage collection, because this heap holds all the nodes. */
function measure(run: () => void): void {
  const before = process.threadCpuUsage();
  run();
  const ms = process.threadCpuUsage(before).user / 1_000;
  if (ms < NOTED_MS) return;
  const { statistics } = collections.stop();
  collections.start();
  if (!statistics.some(({ gcType }) => gcType === 'MarkSweepCompact')) longestTurnMs = Math.max(longestTurnMs, ms);
}

const collections = new GCProfiler();
collections.start();
const schedule = clock.after.bind(clock);
clock.after = (ms, run) => schedule(ms, () => measure(run));

for (const [name, step] of Object.entries(growth.steps)) {
  const start = clock.monotonic();
  const result = step();
  const seconds = ((clock.monotonic() - start) / 1_000).toFixed(1);
  const turnMs = Math.round(longestTurnMs);
  longestTurnMs = 0;
  console.log(`${name}: ${seconds} simulated s, longest turn ${turnMs} ms; ${result}`);
  if (turnMs > TURN_MS_MAX) process.exitCode = 1;
}
console.log(process.exitCode ? `FAILED: a turn took over ${TURN_MS_MAX} ms` : 'passed');
