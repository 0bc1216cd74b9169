/**
 * `npm run simulate:scale`: runs the growth of a large cluster. Simulated time stands still while a shard computes, so
 * this also measures the CPU time of each actor's turns. A real shard sends no heartbeat during one.
 *
 * To try eight shards, pass `--shards 8 --partitions 10000`, which needs 2 GiB. With 100,000 partitions, such a run
 * exceeds 7 GiB, because the simulation keeps the metadata of all 240 shards in one heap.
 *
 * The run fails if an actor uses more than 500 ms of CPU time at a stretch, because a real shard would send no
 * heartbeat meanwhile.
 */

import { parseArgs } from 'node:util';
import { GCProfiler } from 'node:v8';
import { Cell } from '../../../runtime/kernel/cell.ts';
import { checkCounts, orRefuse, showHelp } from '../usage.ts';
import { Growth } from './growth.ts';

/** Half of the default `cluster.failureTimeoutMs`. */
const TURN_MS_MAX = 500;
const NOTED_MS = 5;

const { values } = orRefuse(() =>
  parseArgs({
    options: {
      nodes: { type: 'string', default: '30' },
      partitions: { type: 'string', default: '100000' },
      shards: { type: 'string' },
      help: { type: 'boolean' },
    },
  }),
);
const { help, ...counts } = values;
if (help) showHelp('Usage: npm run simulate:scale -- [--nodes N] [--partitions N] [--shards N]');
checkCounts(counts);

const growth = new Growth(Number(values.nodes), Number(values.partitions), Number(values.shards ?? 0));
const { clock } = growth.cluster.world;
const collections = new GCProfiler();
collections.start();
let longest = { ms: 0, actor: '' };

/**
 * A real shard yields between two actors. Turns with a full garbage collection are left out, because this heap holds all
 * the nodes. The npm script turns off incremental marking, which would spread such a collection over other turns.
 */
const { run } = Cell.prototype;
Cell.prototype.run = function (messagesMax) {
  const before = process.threadCpuUsage();
  const handled = run.call(this, messagesMax);
  const ms = Math.round(process.threadCpuUsage(before).user / 1_000);
  if (ms >= NOTED_MS) {
    const { statistics } = collections.stop();
    collections.start();
    if (ms > longest.ms && !statistics.some(({ gcType }) => gcType === 'MarkSweepCompact'))
      longest = { ms, actor: this.name };
  }
  return handled;
};

for (const [name, step] of Object.entries(growth.steps)) {
  const start = clock.monotonic();
  const result = step();
  const seconds = ((clock.monotonic() - start) / 1_000).toFixed(1);
  console.log(`${name}: ${seconds} simulated s, longest turn ${longest.ms} ms (${longest.actor}); ${result}`);
  if (longest.ms > TURN_MS_MAX) process.exitCode = 1;
  longest = { ms: 0, actor: '' };
}
console.log(process.exitCode ? `FAILED: a turn took over ${TURN_MS_MAX} ms` : 'passed');
