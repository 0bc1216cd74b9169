/**
 * What the admin server costs: idle memory with alerts, throughput with an open portal, and response times with many topics.
 * `--against CHECKOUT` instead compares start-up and idle memory with another version.
 */

import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { mapConcurrently } from '../../src/admin/broker.ts';
import { type Client, connect } from '../../src/client/index.ts';
import { flagName, type Settings } from '../../src/settings/settings.ts';
import { freePorts } from '../../src/testing/free-ports.ts';
import { apiClient } from '../support/http.ts';
import { root } from '../support/source.ts';
import { compareFootprint } from './compare-footprint.ts';

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    topics: { type: 'string', default: '10000' },
    against: { type: 'string' },
  },
});
if (values.against !== undefined) {
  await compareFootprint(values.against, Number(values.rounds));
  process.exit();
}

/** The portal's overview page polls at this interval. */
const POLL_MS = 2_000;
const BATCH = Array(1_000).fill({ topic: 'load', value: Buffer.alloc(100) });

await using cleanup = new AsyncDisposableStack();
const residentMib = ({ pid }: { pid: number }): number =>
  Math.round(Number(execFileSync('ps', ['-o', 'rss=', '-p', String(pid)])) / 1_024);

async function timed(work: () => Promise<unknown>): Promise<number> {
  const startedAt = performance.now();
  await work();
  return Math.round(performance.now() - startedAt);
}

async function start(title: string, settings: Partial<Settings>) {
  const { path: data } = cleanup.use(await mkdtempDisposable(join(tmpdir(), 'callboard-bench-')));
  const [native, admin] = [await freePorts(), await freePorts()];
  const flags = Object.entries({
    data,
    'native.port': native,
    'admin.port': admin,
    'kafka.port': 0,
    'log.level': 'warn',
    ...settings,
  }).map(([key, value]) => `${flagName(key)}=${value}`);
  const child = spawn(process.execPath, [join(root, 'bin', 'callboard.js'), 'start', '--json', ...flags], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exited = once(child, 'exit');
  const kill = async (): Promise<void> => {
    child.kill('SIGKILL');
    await exited;
  };
  cleanup.defer(kill);
  await once(child.stdout, 'data');
  const node = { pid: Number(child.pid), server: `127.0.0.1:${native}`, adminUrl: `http://127.0.0.1:${admin}`, kill };
  await setTimeout(3_000);
  console.log(`idle memory ${title}: ${residentMib(node)} MiB`);
  return node;
}

async function messagesPerSecond(client: Client): Promise<number> {
  await using producer = client.producer();
  const endsAt = performance.now() + POLL_MS;
  let sent = 0;
  const send = async (): Promise<void> => {
    for (; performance.now() < endsAt; sent += BATCH.length) await producer.sendBatch(BATCH);
  };
  const ms = await timed(() => Promise.all(Array.from({ length: 8 }, send)));
  return (1_000 * sent) / ms;
}

await (await start('while filling the compile cache', { 'alerts.intervalMs': 1_000 })).kill();
await (await start('without alerts', { 'alerts.enabled': false })).kill();
await (await start('with alerts', { 'alerts.intervalMs': 1_000 })).kill();
const node = await start('before the first API request', {});
const api = apiClient(node.adminUrl);
const poll = () => Promise.all(['overview', 'alerts', 'login'].map((path) => api(`GET /${path}`)));
console.log(`first API request: ${await timed(poll)} ms, then ${residentMib(node)} MiB`);

const client = cleanup.use(await connect({ server: node.server }));
await messagesPerSecond(client);
const rounds = Number(values.rounds);
const rates = { closed: 0, open: 0 };
for (let round = 0; round < rounds; round++)
  for (const portal of round % 2 ? (['open', 'closed'] as const) : (['closed', 'open'] as const)) {
    const [rate] = await Promise.all([messagesPerSecond(client), portal === 'open' && poll()]);
    rates[portal] += Math.round(rate / rounds);
  }
console.log(
  `messages/s: ${rates.closed} alone, ${rates.open} with the portal's requests (${((100 * rates.open) / rates.closed).toFixed(1)} %)`,
);

await mapConcurrently([...Array(Number(values.topics)).keys()], (index) =>
  client.admin().createTopic(`topic-${index}`, { partitions: 1 }),
);
for (const path of ['overview', 'topics', 'topics?search=99', 'cluster/tree'])
  console.log(`${path} with ${values.topics} topics: ${await timed(() => api(`GET /${path}`))} ms`);
