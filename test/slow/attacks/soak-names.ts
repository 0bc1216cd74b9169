/**
 * The soak of new names: things of every kind come and go at a steady rate, so the number of live ones stays the same.
 * What the nodes hold must be flat in the last third of the run, and no name may be left after a rest.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { FIRST_USER_PARTITION } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import {
  Churn,
  COSTLY_KINDS,
  chargesIn,
  createFiles,
  type Files,
  LISTENERS,
  type Ports,
  settingsFor,
} from '../../support/aging/kinds.ts';
import { until } from '../../support/until.ts';

export interface NamesOptions {
  readonly minutes: number;
  readonly nodes: number;
  readonly shards: number;
  /** Cycles of each kind per minute. */
  readonly rate: number;
}

interface SoakNode {
  readonly child: ChildProcess;
  readonly ports: Ports;
  readonly data: string;
}

/** By name of the figure. */
type Sample = Record<string, number>;

const EXPIRY_MS = 20_000;
const CYCLE_MS_MAX = 120_000;
/** The controller commits one change at a time. On a busy machine the rate falls, instead of changes being refused. */
const RUNNING_MAX = 5;
const REST_MS_MAX = 150_000;
/** A busy machine makes a few cycles time out. */
const FAILED_SHARE_MAX = 0.01;
const COSTLY_INTERVAL_MS = 120_000;
const PREFIX = 'gone-';
/** A user without an account keeps its series for ten minutes, and longer while its shard has fewer than 100 totals. */
const TOKEN_USER = `${PREFIX}token-`;
/** How much a figure's minimum may rise from the middle third to the last. Bounded caches and histories fill the heaps for long. */
const MARGINS: Readonly<Record<string, number>> = {
  'heap MiB': 4,
  'charged KiB': 400,
  descriptors: 20,
  actors: 20,
  series: 40,
  files: 40,
};

async function startNodes(
  folder: string,
  files: Files,
  { nodes, shards }: NamesOptions,
  cleanup: AsyncDisposableStack,
) {
  const members: number[] = [];
  while (members.length < nodes) members.push(await freePorts(shards));
  const started: SoakNode[] = [];
  const listening: Promise<unknown>[] = [];
  for (const member of members) {
    const first = await freePorts(LISTENERS.length + 1);
    const ports = Object.fromEntries([...LISTENERS, 'management'].map((name, at) => [name, first + at])) as Ports;
    const data = join(folder, `node-${started.length + 1}`);
    const settings = {
      data,
      shards,
      'log.level': 'error',
      ...Object.fromEntries(LISTENERS.map((name) => [`${name}.port`, ports[name]])),
      'amqp.managementPort': ports.management,
      ...settingsFor(EXPIRY_MS, files),
      'transactions.idRetentionMs': 60_000,
      ...(nodes > 1 && {
        'cluster.port': member,
        'cluster.advertised': `127.0.0.1:${member}`,
        'cluster.join': members.map((port) => `127.0.0.1:${port}`).join(),
        'cluster.token': 'a-token-for-the-nodes-of-a-soak',
        'cluster.failureTimeoutMs': 20_000,
      }),
    };
    const child = fork(join(import.meta.dirname, 'soak-node.ts'), [JSON.stringify(settings), files.connectors], {
      execArgv: ['--expose-gc', '--import', new URL('soak-probe.ts', import.meta.url).href],
    });
    const exited = once(child, 'exit');
    listening.push(once(child, 'message', { signal: AbortSignal.timeout(180_000) }));
    cleanup.defer(async () => {
      child.kill('SIGKILL');
      await exited;
    });
    started.push({ child, ports, data });
  }
  await Promise.all(listening);
  const isReady = async ({ ports }: SoakNode) =>
    (await fetch(`http://127.0.0.1:${ports.admin}/health/ready`).catch(() => null))?.ok;
  for (const node of started) await until(() => isReady(node), { timeoutMs: 180_000 });
  return started;
}

/** The broker's own logs are a fixed number, and get their files one by one over a long time. */
const isOwnLog = (path: string): boolean => Number(/^partitions\/(\d+)/.exec(path)?.[1]) < FIRST_USER_PARTITION;

/** A folder may be deleted while it is listed. */
function countFiles(folder: string): number {
  try {
    return readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((path) => !isOwnLog(path)).length;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).path === folder) throw error;
    return countFiles(folder);
  }
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0);

async function sample(nodes: readonly SoakNode[], churn: Churn): Promise<Sample[]> {
  const [metrics, trees] = [await churn.metrics(), await churn.root.admin().clusterTree()];
  const samples: Sample[] = [];
  for (const [index, { child, data }] of nodes.entries()) {
    const response = once(child, 'message', { signal: AbortSignal.timeout(60_000) });
    child.send('collect');
    const [heaps] = (await response) as [number[]];
    const own = metrics[index] as Map<string, number>;
    // Producer ids last for a day, and are given up when memory is short. The others are caches.
    const { producers: _, records: __, ...charges } = chargesIn(own);
    const shards = trees.find(({ node }) => node === index + 1)?.shards ?? [];
    samples.push({
      ...Object.fromEntries(heaps.map((bytes, at) => [`heap MiB, ${at ? `shard ${at - 1}` : 'main'}`, bytes / MIB])),
      'charged KiB': sum(Object.values(charges)) / 1_024,
      descriptors: readdirSync(`/proc/${child.pid}/fd`).length,
      actors: sum(shards.flatMap(({ kinds }) => kinds.map(({ count }) => count))),
      series: [...own.keys()].filter((series) => !series.includes(TOKEN_USER)).length,
      'series of token users': [...own.keys()].filter((series) => series.includes(TOKEN_USER)).length,
      files: countFiles(data),
    });
  }
  return samples;
}

const textOf = (samples: readonly Sample[]): string =>
  Object.keys(samples[0] ?? {})
    .map((name) => `${name} ${samples.map((one) => one[name]?.toFixed(Number(name.startsWith('heap')))).join('/')}`)
    .join('; ');

/** Minimums leave out the things that are alive at the moment of a sample. */
function findGrowth(history: readonly Sample[][], { shards, rate }: NamesOptions): string[] {
  const third = Math.max(1, Math.floor(history.length / 3));
  const [middle, last] = [history.slice(-2 * third, -third), history.slice(-third)];
  return (history[0] ?? []).flatMap((figures, node) =>
    Object.keys(figures).flatMap((name) => {
      const [from = 0, to = 0] = [middle, last].map((part) => Math.min(...part.map((one) => one[node]?.[name] ?? 0)));
      const margin = MARGINS[name.split(',')[0] as string];
      const allowed = margin === undefined ? 2 * (100 * shards + 11 * rate) : from + margin;
      return to > allowed ? `node ${node + 1}: ${name} rose from ${from.toFixed(0)} to ${to.toFixed(0)}` : [];
    }),
  );
}

async function namesLeft(churn: Churn): Promise<string[]> {
  const admin = churn.root.admin();
  const lists = [
    await admin.listTopics(),
    await admin.listGroups(),
    await admin.queues.list(),
    await admin.undo.list(),
  ];
  const series = (await churn.metrics()).map((metrics) => [...metrics.keys()]);
  const names = new Set(JSON.stringify([lists, series]).match(new RegExp(`${PREFIX}[\\w-]+`, 'g')));
  return [...names].filter((name) => !name.startsWith(TOKEN_USER));
}

/** Returns what is wrong. */
export async function soakNames(options: NamesOptions): Promise<string[]> {
  await using cleanup = new AsyncDisposableStack();
  const folder = cleanup.use(await mkdtempDisposable(join(tmpdir(), 'callboard-soak-')));
  const files = createFiles(folder.path);
  const nodes = await startNodes(folder.path, files, options, cleanup);
  const churn = await Churn.start(
    nodes.map(({ ports }) => ports),
    files,
  );
  cleanup.defer(() => churn.root.close({ signal: AbortSignal.timeout(5_000) }).catch(() => undefined));

  /** A cycle that fails may leave its things behind. */
  const failed = new Set<string>();
  let cycles = 0;
  let running = 0;
  async function cycle(kind: string): Promise<void> {
    while (running >= RUNNING_MAX) await pause(50);
    running++;
    const name = `${PREFIX}${kind}-${cycles++}`;
    const late = pause(CYCLE_MS_MAX, undefined, { ref: false }).then(() => Promise.reject(new Error('timed out')));
    await Promise.race([churn.kinds[kind]?.(name), late]).catch((error: Error) => {
      failed.add(name);
      console.log(`${name} failed: ${error.message}`);
    });
    running--;
  }

  // The first cycle of each kind loads its code, and creates the broker's own topics.
  for (const kind of Object.keys(churn.kinds)) await cycle(kind);
  const start = performance.now();
  const end = start + options.minutes * 60_000;
  const intervalMs = 60_000 / options.rate;
  const churning = Object.keys(churn.kinds).map(async (kind, index, { length }) => {
    const pauseMs = COSTLY_KINDS.includes(kind) ? COSTLY_INTERVAL_MS : intervalMs;
    await pause((pauseMs * index) / length);
    while (performance.now() < end)
      await Promise.all([cycle(kind), pause(Math.max(0, Math.min(pauseMs, end - performance.now())))]);
  });
  const history: Sample[][] = [];
  for (let minute = 1; minute <= options.minutes; minute++) {
    await pause(Math.max(0, start + minute * 60_000 - performance.now()));
    history.push(await sample(nodes, churn));
    console.log(`${minute} min, ${cycles} cycles: ${textOf(history.at(-1) as Sample[])}`);
  }
  await Promise.all(churning);

  const unexplained = async (): Promise<string[]> => (await namesLeft(churn)).filter((name) => !failed.has(name));
  for (
    const restEnd = performance.now() + REST_MS_MAX;
    performance.now() < restEnd && (await unexplained()).length > 0;
  )
    await pause(5_000);
  console.log(`after the rest: ${textOf(await sample(nodes, churn))}`);
  const left = await unexplained();
  return [
    ...findGrowth(history, options),
    ...(left.length > 0 ? [`${left.length} names are left, such as ${left.slice(0, 10).join(', ')}`] : []),
    ...(failed.size > FAILED_SHARE_MAX * cycles ? [`${failed.size} of ${cycles} cycles have failed`] : []),
  ];
}
