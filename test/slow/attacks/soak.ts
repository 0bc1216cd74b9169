/**
 * Soak test: `npm run test:long -- soak --minutes 60` runs a real node under mixed load and samples its heap, RSS and file
 * descriptors. After a warm-up of one third of the run these must be flat. RSS must stay under the memory setting, and
 * a canary client must be served throughout. The node uses the compile cache, as `callboard start` does.
 * With `--names` it runs soak-names.ts instead.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { enableCompileCache } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { MIB } from '../../../src/model/limits.ts';
import { Canary } from '../../support/attacks/target.ts';
import { freePort } from '../../support/node.ts';
import { KafkaSoak } from './soak-kafka.ts';
import { SoakLoad } from './soak-load.ts';
import { soakNames } from './soak-names.ts';

const HELP = `Usage: npm run test:long -- soak [options]
A node under a mixed load; its memory and descriptors must be flat in the last third of the time.

  --minutes N   how long (default 5)
  --memory MIB  the node's memory setting (default 384)

With --names, things of every kind are created and deleted under new names instead. Heaps, charged memory, descriptors,
actors, metric series and files must be flat in the last third, and no name may be left at the end. Needs three minutes or more.

  --nodes N     the size of the cluster (default 1)
  --shards N    of each node (default 1)
  --rate N      cycles of each kind per minute (default 4)`;

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '5' },
    memory: { type: 'string', default: '384' },
    names: { type: 'boolean', default: false },
    nodes: { type: 'string', default: '1' },
    shards: { type: 'string', default: '1' },
    rate: { type: 'string', default: '4' },
    help: { type: 'boolean', default: false },
  },
});
const SAMPLE_MS = 5_000;
/** Allowed growth between two periods, since the load is random. */
const MARGIN = { heapMib: 12, rssMib: 24, descriptors: 24 };

interface Sample {
  readonly heapMib: number;
  readonly rssMib: number;
  readonly descriptors: number;
}

/** @param lost rejects if the node exits unexpectedly. */
async function sample(child: ChildProcess, lost: Promise<never>): Promise<Sample> {
  const response = once(child, 'message');
  child.send('heap');
  const [{ heap }] = (await Promise.race([response, lost])) as [{ heap: number }];
  const rssKib = Number(/^VmRSS:\s+(\d+) kB/m.exec(readFileSync(`/proc/${child.pid}/status`, 'utf8'))?.[1]);
  return { heapMib: heap / MIB, rssMib: rssKib / 1_024, descriptors: readdirSync(`/proc/${child.pid}/fd`).length };
}

const least = (samples: readonly Sample[], of: keyof Sample): number => Math.min(...samples.map((one) => one[of]));
const mean = (samples: readonly Sample[], of: keyof Sample): number =>
  samples.reduce((sum, one) => sum + one[of], 0) / samples.length;

/** Compares the last third of the samples with the middle third. Uses the heap's minimum, to exclude garbage. */
function findGrowth(samples: readonly Sample[], memoryMib: number): string[] {
  const third = Math.floor(samples.length / 3);
  const [before, after] = [samples.slice(third, 2 * third), samples.slice(2 * third)];
  const peak = Math.max(...samples.map(({ rssMib }) => rssMib));
  const wrong: string[] = [];
  const compare = (what: string, from: number, to: number, margin: number): void => {
    console.log(`${what}: ${from.toFixed(0)} before, ${to.toFixed(0)} in the last third`);
    if (to > from + margin) wrong.push(`${what} rose from ${from.toFixed(0)} to ${to.toFixed(0)}`);
  };
  compare('minimum heap, MiB', least(before, 'heapMib'), least(after, 'heapMib'), MARGIN.heapMib);
  compare('mean resident memory, MiB', mean(before, 'rssMib'), mean(after, 'rssMib'), MARGIN.rssMib);
  compare('mean descriptors', mean(before, 'descriptors'), mean(after, 'descriptors'), MARGIN.descriptors);
  console.log(`highest resident memory: ${peak.toFixed(0)} MiB of ${memoryMib}`);
  if (peak > memoryMib) wrong.push(`${peak.toFixed(0)} MiB were resident`);
  return wrong;
}

async function soak(minutes: number, memoryMib: number): Promise<string[]> {
  const data = await mkdtemp(join(tmpdir(), 'callboard-soak-'));
  const port = await freePort();
  const kafkaPort = await freePort();
  const settings = {
    data,
    shards: 2,
    memory: memoryMib * MIB,
    'native.port': port,
    'admin.port': 0,
    'kafka.port': kafkaPort,
    'log.level': 'error',
  };
  const child = fork(fileURLToPath(new URL('./soak-node.ts', import.meta.url)), [JSON.stringify(settings)], {
    execArgv: [],
    env: { ...process.env, NODE_COMPILE_CACHE: enableCompileCache().directory },
  });
  const exit = once(child, 'exit') as Promise<[number | null]>;
  const lost = exit.then(([code]): never => {
    throw new Error(`the node ended with ${code}`);
  });
  // The normal exit also rejects this promise, when nothing awaits it.
  lost.catch(() => undefined);
  try {
    await Promise.race([once(child, 'message'), lost]);
    const canary = await Canary.start(`127.0.0.1:${port}`);
    const load = new SoakLoad(port);
    const kafka = new KafkaSoak(kafkaPort);
    await load.begin();
    await kafka.begin();
    const samples: Sample[] = [];
    const wrong: string[] = [];
    for (const end = Date.now() + minutes * 60_000; Date.now() < end && canary.failure === null; ) {
      await pause(SAMPLE_MS);
      const one = await sample(child, lost);
      samples.push(one);
      console.log(
        `${samples.length * (SAMPLE_MS / 1_000)} s: heap ${one.heapMib.toFixed(0)}, resident ${one.rssMib.toFixed(0)} MiB, ` +
          `${one.descriptors} descriptors; canary rounds ${canary.rounds}, slowest ${canary.slowestMs.toFixed(0)} ms; ${JSON.stringify(load.counts)}, by Kafka's protocol ${JSON.stringify(kafka.counts)}, refused ${load.rounds.refused + kafka.rounds.refused} ${kafka.rounds.refusal || load.rounds.refusal}`,
      );
    }
    if (canary.failure !== null) wrong.push(`the canary client failed: ${canary.failure.message}`);
    await Promise.all([load.stop(), kafka.rounds.stop()]);
    await canary.stop();
    wrong.push(...findGrowth(samples, memoryMib));
    child.send('stop');
    const [code] = await exit;
    if (code !== 0) wrong.push(`the node ended with ${code}`);
    return wrong;
  } finally {
    child.kill('SIGKILL');
    await rm(data, { recursive: true, force: true });
  }
}

if (values.help) console.log(HELP);
else {
  const [minutes, nodes, shards, rate] = [values.minutes, values.nodes, values.shards, values.rate].map(Number) as [
    number,
    number,
    number,
    number,
  ];
  const wrong = values.names
    ? await soakNames({ minutes, nodes, shards, rate })
    : await soak(minutes, Number(values.memory));
  console.log(wrong.length === 0 ? 'flat' : wrong.join('\n'));
  // The clients of a cycle that has timed out may still be open.
  process.exit(wrong.length === 0 ? 0 : 1);
}
