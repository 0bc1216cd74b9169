/**
 * `npm run bench -- scale`: what a message costs on many shards or nodes. The method is in
 * docs/contributing/benchmarks.md.
 *
 * When two cluster sizes are compared, the same clients form smaller batches on more nodes, and each batch costs a durable
 * write and a frame for each peer. More processes also crowd the cores more, and that comparison has no control.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { installSenders, type Tools } from '../kafka/tools.ts';
import type { Site } from '../small/servers.ts';
import { short, showSpread, spread, table } from '../stats.ts';
import { WORKLOADS, type Workload } from './loads.ts';
import { type Cost, Setup } from './setup.ts';

const HELP = `Usage: npm run bench -- scale [options]
Compares one node of many shards with one of a single shard, and with a control: as many unconnected nodes of one shard,
which share the clients. With --nodes, it compares clusters of those sizes instead. Needs Linux and Go.

  --only NAME     run only this workload; may be given several times
  --shards N      shards of the large node, and nodes of the control (default 7); or of each node of a cluster (default 1)
  --nodes N       measure a cluster of N nodes; may be given several times, and the first is the baseline
  --against ROOT  also measure the large node, or the first cluster, of another checkout
  --runs N        counted runs of each side (default 3)
  --seconds N     length of a run (default 5)
  --warm N        seconds of warm-up for each side (default 24)

${Object.entries(WORKLOADS)
  .map(([name, { about }]) => `  ${name.padEnd(16)} ${about}`)
  .join('\n')}`;

const { values } = parseArgs({
  options: {
    only: { type: 'string', multiple: true },
    shards: { type: 'string' },
    nodes: { type: 'string', multiple: true, default: [] },
    against: { type: 'string' },
    runs: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '5' },
    warm: { type: 'string', default: '24' },
    help: { type: 'boolean' },
  },
});

const isCluster = values.nodes.length > 0;

function positive(name: 'shards' | 'nodes' | 'runs' | 'seconds' | 'warm', value: unknown = values[name]): number {
  if (!(Number(value) > 0)) throw new Error(`--${name} must be above 0; got ${value}`);
  return Number(value);
}

type Plan = readonly [title: string, nodes: number, shards: number, checkout?: string];

function plans(): Plan[] {
  const shards = positive('shards', values.shards ?? (isCluster ? 1 : 7));
  const sizes = values.nodes.map((count) => positive('nodes', count));
  const own: Plan[] = isCluster
    ? sizes.map((nodes) => [`${nodes} nodes`, nodes, shards])
    : [
        ['1 shard', 1, 1],
        ['control', shards, 1],
        [`${shards} shards`, 1, shards],
      ];
  const { against } = values;
  return against === undefined ? own : [...own, [against, sizes[0] ?? 1, shards, resolve(against)]];
}

const COLUMNS = [
  'Workload',
  'Side',
  'Messages/s',
  'CPU µs per message',
  isCluster ? 'Against the first' : 'Against the control',
  'Busiest thread, µs',
  isCluster ? 'Against the first' : 'Against one shard',
  'Actor messages',
  'Between shards',
  'Decoded',
  'Matched',
];

async function rowsOf(name: string, site: Site): Promise<string[][]> {
  const warm = positive('warm');
  await using cleanup = new AsyncDisposableStack();
  const sides: { title: string; setup: Setup; counts: number[]; costs: Cost[] }[] = [];
  for (const [title, ...plan] of plans()) {
    const setup = cleanup.use(new Setup());
    await setup[isCluster ? 'startCluster' : 'start'](WORKLOADS[name] as Workload, site, ...plan);
    // In two parts, because closing connections makes the compiler discard some of its code.
    await setup.measure(warm / 2);
    sides.push({ title, setup, counts: await setup.count(warm / 2), costs: [] });
  }
  // A side that has been idle during the others' warm-up is slow in its next run.
  for (const { setup } of sides.slice(0, -1)) await setup.measure(positive('seconds'));
  for (let round = 0; round < positive('runs'); round++)
    for (const { setup, costs } of sides) costs.push(await setup.measure(positive('seconds')));
  const show = (costs: readonly Cost[], figure: keyof Cost, base?: readonly Cost[]): string =>
    showSpread(spread(costs.map((cost, round) => cost[figure] / (base?.[round]?.[figure] ?? 1))));
  const [single, control] = sides.map(({ costs }) => costs);
  return sides.map(({ title, costs, counts }) => [
    name,
    title,
    show(costs, 'rate'),
    show(costs, 'cpu'),
    show(costs, 'cpu', isCluster ? single : control),
    show(costs, 'busiest'),
    show(costs, 'busiest', single),
    ...counts.map(short),
  ]);
}

if (values.help) console.log(HELP);
else {
  const names = Object.keys(WORKLOADS).filter((name) => !isCluster || WORKLOADS[name]?.inCluster);
  const { only = names } = values;
  const unknown = only.find((name) => !names.includes(name));
  if (unknown !== undefined) throw new Error(`--only takes ${names.join(', ')}; got ${unknown}`);
  const below = mkdtempSync(join(tmpdir(), 'bench-scale-'));
  process.once('exit', () => rmSync(below, { recursive: true, force: true, maxRetries: 5, retryDelay: 100 }));
  const needsSenders = only.some((name) => name.startsWith('kafka'));
  const tools = (
    needsSenders ? { senders: installSenders(join(homedir(), '.cache', 'callboard-bench')) } : {}
  ) as Tools;
  console.log(table(COLUMNS, []));
  for (const name of only)
    for (const row of await rowsOf(name, { tools, below })) console.log(`| ${row.join(' | ')} |`);
}
