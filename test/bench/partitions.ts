/**
 * Measures a node with very many partitions. Usage: `npm run bench -- partitions sparse|read|retention [--minutes N] [--memory SIZE]`.
 * `retention` exits with 1 if a figure keeps growing.
 *
 * Each load writes 1 KiB records to the partitions in turn:
 * - `read` restarts the node, and reads 51 of 1,000 partitions of 300 records from their start, with the files in the page
 *   cache.
 * - `retention` writes 1,000 records/s to 10,000 partitions for 30 minutes, with `retentionMs` and `segmentMs` of three
 *   minutes.
 * - `sparse` writes to each of 100,000 partitions once a minute. It needs a `memory` of 4 GiB.
 */
import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { type Client, connect, type TopicChange } from '../../src/client/index.ts';
import { TestNode } from '../support/node.ts';
import { packsOf } from '../support/packs.ts';
import { memoryMib } from './usage.ts';

const { values, positionals } = parseArgs({
  options: { minutes: { type: 'string' }, memory: { type: 'string', default: '4GiB' } },
  allowPositionals: true,
});
const VALUE = Buffer.alloc(1024, 'x');
const SAMPLE_MS = 10_000;
const IN_FLIGHT_MAX = 2_000;
/** Allowed growth of a figure's peak from the middle third of a run to the last. */
const GROWTH_MAX = 1.1;

interface Sample {
  readonly rssMib: number;
  readonly files: number;
  readonly diskMib: number;
  readonly packs: number;
}

/** @param topics of ten partitions each. */
async function withNode<T>(
  flags: readonly string[],
  topics: number,
  settings: TopicChange['settings'],
  use: (node: TestNode, client: Client) => Promise<T>,
): Promise<T> {
  const node = await TestNode.start({ shards: 1, flags: ['--log-level=warn', ...flags] });
  try {
    await using client = await connect({ server: node.server });
    const create = (index: number) =>
      client.admin().createTopic(`t${index}`, { partitions: 10, ...(settings && { settings }) });
    for (let at = 0; at < topics; at += 50)
      await Promise.all(Array.from({ length: 50 }, (_, index) => create(at + index)));
    return await use(node, client);
  } finally {
    process.stderr.write(
      node.output
        .split('\n')
        .filter((line) => line.includes('"level"'))
        .slice(0, 10)
        .join('\n'),
    );
    await node.dispose();
  }
}

/** Writes to the partitions in turn, and no faster than `perSecond`. Returns the rate that it reached. */
async function write(client: Client, partitions: number, records: number, perSecond: number): Promise<number> {
  const producer = client.producer();
  const begin = performance.now();
  const step = Math.min(IN_FLIGHT_MAX, Math.ceil(perSecond / 10));
  for (let sent = 0; sent < records; sent += step) {
    await pause(Math.max(0, begin + (1_000 * sent) / perSecond - performance.now()));
    const send = (at: number) => producer.send({ topic: `t${Math.floor(at / 10)}`, partition: at % 10, value: VALUE });
    await Promise.all(Array.from({ length: step }, (_, index) => send((sent + index) % partitions)));
  }
  await producer.close();
  return Math.round((1_000 * records) / (performance.now() - begin));
}

function diskMibOf(folder: string): number {
  // Files that vanish meanwhile make du fail, but it still prints the total.
  return Number.parseInt(execFileSync('sh', ['-c', 'du -sm "$0" 2>/dev/null; true', folder], { encoding: 'utf8' }), 10);
}

async function sampled(node: TestNode, load: Promise<number>): Promise<Sample[]> {
  const samples: Sample[] = [];
  const timer = setInterval(() => {
    const [rssMib, files] = [Math.round(memoryMib(node.pid, 'VmRSS')), readdirSync(`/proc/${node.pid}/fd`).length];
    samples.push({ rssMib, files, diskMib: diskMibOf(node.data), packs: packsOf(node.data).length });
    if (samples.length % 6 === 0) console.log(`minute ${samples.length / 6}:`, JSON.stringify(samples.at(-1)));
  }, SAMPLE_MS);
  console.log(`${await load.finally(() => clearInterval(timer))} records/s`);
  return samples;
}

function peaks(samples: readonly Sample[]): Sample {
  const of = (key: keyof Sample): number => Math.max(...samples.map((sample) => sample[key]));
  return { rssMib: of('rssMib'), files: of('files'), diskMib: of('diskMib'), packs: of('packs') };
}

async function sparse(minutes: number): Promise<void> {
  const partitions = 100_000;
  const samples = await withNode([`--memory=${values.memory}`], partitions / 10, undefined, (node, client) =>
    sampled(node, write(client, partitions, minutes * partitions, partitions / 60)),
  );
  console.log('peaks:', JSON.stringify(peaks(samples)));
}

async function retention(minutes: number): Promise<void> {
  const [partitions, perSecond] = [10_000, 1_000];
  const samples = await withNode([], partitions / 10, { retentionMs: 180_000, segmentMs: 180_000 }, (node, client) =>
    sampled(node, write(client, partitions, minutes * 60 * perSecond, perSecond)),
  );
  const third = Math.floor(samples.length / 3);
  const [before, after] = [peaks(samples.slice(third, 2 * third)), peaks(samples.slice(2 * third))];
  console.log(
    `peaks of the middle third: ${JSON.stringify(before)}\npeaks of the last third: ${JSON.stringify(after)}`,
  );
  const grown = (['rssMib', 'diskMib', 'packs'] as const).filter((key) => after[key] > GROWTH_MAX * before[key] + 1);
  if (grown.length === 0) return;
  console.log(`still growing: ${grown.join(', ')}`);
  process.exitCode = 1;
}

/** The median time to read a whole partition that has just started, so that none of it is cached. */
function readMs(flags: readonly string[]): Promise<number> {
  const [partitions, each] = [1_000, 300];
  return withNode(flags, partitions / 10, undefined, async (node, client) => {
    await write(client, partitions, each * partitions, Number.MAX_SAFE_INTEGER);
    await node.stop();
    await node.startAgain();
    const times: number[] = [];
    for (let index = 0; index < 51; index++) {
      await client.admin().describeTopic(`t${index}`);
      const begin = performance.now();
      for await (const { offset } of client.reader({ topic: `t${index}`, partitions: [0] }))
        if (offset === each - 1) break;
      times.push(performance.now() - begin);
    }
    return times.sort((a, b) => a - b)[times.length >> 1] as number;
  });
}

async function read(): Promise<void> {
  const [packed, plain] = [await readMs([]), await readMs(['--disk-pack-partitions-min=0'])];
  console.log(
    `from packs ${packed.toFixed(1)} ms, from a segment ${plain.toFixed(1)} ms: ${(plain / packed).toFixed(2)} x`,
  );
}

const [load] = positionals;
if (load === 'sparse') await sparse(Number(values.minutes ?? 12));
else if (load === 'retention') await retention(Number(values.minutes ?? 30));
else if (load === 'read') await read();
else throw new Error('name a load: sparse, read or retention');
