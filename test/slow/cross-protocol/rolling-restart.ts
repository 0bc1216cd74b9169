/**
 * `npm run test:long -- rolling`: restarts or upgrades three nodes in turn, while all five protocols produce, consume and hold
 * jobs. The clients of the nodes that stay must notice nothing but a pause.
 *
 * An MQTT, AMQP or RocketMQ client of the restarting node may see errors, pauses, repeats and reordering, but no loss. Its
 * retries may also store a message twice or late, which other consumers then see. A RocketMQ consumer whose
 * acknowledgement failed during its node's restart may get that message once more later.
 *
 * With `--from CHECKOUT`, the run begins as an upgrade from the previous release in that checkout, which is followed by a
 * rebalance. `TEST_SHARDS=3` gives each node three shards.
 *
 * The run fails if a message is lost, repeated or reordered, or if a client sees an error or a pause of more than 15 s.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { loadavg } from 'node:os';
import { join, resolve } from 'node:path';
import { Command } from 'commander';
import { leadershipsReturned, restartInTurn } from '../../../src/testing/chaos/rolling-restart.ts';
import { CLIENTS } from '../../support/cross-protocol/clients.ts';
import { PROTOCOLS, type Protocol, startSecureCluster } from '../../support/cross-protocol/cluster.ts';
import { librdkafka } from '../../support/cross-protocol/librdkafka.ts';
import { Load } from '../../support/cross-protocol/load.ts';
import { upTo } from '../../support/cross-protocol/options.ts';
import { Workers } from '../../support/cross-protocol/workers.ts';
import { until } from '../../support/until.ts';

const PAUSE_TARGET_MS = 1_000;
/** A longer pause fails the run on any machine. It is below the clients' timeout, which is also RocketMQ's lease. */
const PAUSE_MS_MAX = 15_000;
const CLIENT_TIMEOUT_MS = 20_000;
/** These clients move to another node by themselves, so they are not excused even when their own restarts. */
const ROAMING: readonly Protocol[] = ['native', 'kafka'];

const options = new Command('npm run test:long -- rolling')
  .option('--rounds <n>', 'how often each node restarts', upTo(100), 1)
  .option('--rate <n>', 'messages per second; each is delivered to 15 clients', upTo(1_000), 60)
  .option('--from <checkout>', 'first upgrades from the release there, and rebalances', (path) => resolve(path))
  .option('--failure-timeout-ms <n>', 'that of the nodes, for a busy machine', upTo(60_000))
  .option('--logs <folder>', 'saves the logs of the nodes and the errors of the clients')
  .parse()
  .opts<{ rounds: number; rate: number; from?: string; failureTimeoutMs?: number; logs?: string }>();
execFileSync('python3', ['-c', 'import confluent_kafka']);
if (options.logs !== undefined) mkdirSync(options.logs, { recursive: true });

const { cluster, admin } = await startSecureCluster(
  options.failureTimeoutMs === undefined ? {} : { 'cluster.failureTimeoutMs': options.failureTimeoutMs },
  options.from,
);
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void exit(['interrupted']));
process.once('uncaughtException', (error) => void exit([String(error.stack)]));
const clients = { ...CLIENTS, kafka: librdkafka };
const load = new Load(cluster.nodes, { clients, timeoutMs: CLIENT_TIMEOUT_MS, isStrict: true });
const workers = new Workers(cluster.nodes, admin);
const failures: string[] = [];
const pauses: Record<string, Record<string, string>> = {};
const longestMs = new Map<Protocol, number>();

async function step(title: string, change: () => Promise<void>, target?: number): Promise<void> {
  if (failures.length > 0) return;
  for (const peer of [...load.peers, ...workers.peers]) {
    peer.isExcused = peer.node.id === target && !ROAMING.includes(peer.protocol);
    peer.slowest = { ackMs: 0, deliveryMs: 0 };
  }
  const stalled = await workers.holdJobsDuring(async () => {
    console.log(`${new Date().toISOString()} ${title}`);
    await change();
    failures.push(...(await load.progress()));
  });
  failures.push(...stalled);
  pauses[title] = {};
  for (const protocol of PROTOCOLS) {
    const staying = load.peers.filter((peer) => peer.protocol === protocol && peer.node.id !== target);
    const waits = (['ackMs', 'deliveryMs'] as const).map((wait) =>
      Math.round(Math.max(...staying.map(({ slowest }) => slowest[wait]))),
    );
    pauses[title][protocol] = waits.join(' / ');
    longestMs.set(protocol, Math.max(longestMs.get(protocol) ?? 0, ...waits));
  }
  console.log(`  load average ${loadavg()[0]?.toFixed(1)}, pauses in ms: ${JSON.stringify(pauses[title])}`);
}

async function rebalance(): Promise<void> {
  console.log(`  ${(await admin.admin().rebalance()).length} partitions move`);
  const isDone = async () => (await admin.admin().describeCluster()).moves.length === 0;
  await until('the moves', isDone, { timeoutMs: 120_000 });
}

async function run(): Promise<string[]> {
  await workers.start(clients, CLIENT_TIMEOUT_MS);
  await load.start(options.rate);
  failures.push(...(await load.progress()), ...(await load.progress()));
  await step('no change', async () => {});
  longestMs.clear();
  if (options.from !== undefined) {
    for (const node of cluster.nodes) {
      node.checkout = undefined;
      await step(`upgrade of node ${node.id}`, () => restartInTurn(cluster, node.id), node.id);
    }
    await step('leaderships move back after the upgrade', () => leadershipsReturned(admin));
    await step('rebalance', rebalance);
  }
  for (let round = 1; round <= options.rounds; round++)
    for (const { id } of cluster.nodes)
      await step(`restart ${round} of node ${id}`, () => restartInTurn(cluster, id), id);
  await step('leaderships move back', () => leadershipsReturned(admin));
  failures.push(...(await load.finish(admin)), ...workers.peers.flatMap((peer) => peer.failures()));
  console.log('The slowest acknowledgement / delivery for the clients of the nodes that stayed, in ms:');
  console.table(pauses);
  for (const [protocol, ms] of longestMs) {
    console.log(
      `${protocol}: longest pause ${ms} ms, ${ms > PAUSE_TARGET_MS ? 'above' : 'within'} the target of ${PAUSE_TARGET_MS} ms`,
    );
    if (ms > PAUSE_MS_MAX) failures.push(`${protocol} paused for ${ms} ms; the limit is ${PAUSE_MS_MAX} ms`);
  }
  for (const { id, log } of cluster.nodes) {
    const errors = log.split('\n').filter((line) => /"level":"(error|fatal)"/.test(line));
    if (errors.length > 0) failures.push(`node ${id} logged ${errors.length} errors, such as ${errors[0]}`);
  }
  return failures;
}

/** Does not close the clients, since a stalled one may never finish closing. */
async function exit(found: readonly string[]): Promise<never> {
  if (options.logs !== undefined) {
    for (const { id, log } of cluster.nodes) writeFileSync(join(options.logs, `node-${id}.log`), log);
    writeFileSync(join(options.logs, 'clients.log'), load.errors.join('\n'));
  }
  console.log([found.length === 0 ? 'PASSED' : 'FAILED', ...found].join('\n  '));
  await cluster.stop();
  process.exit(found.length === 0 ? 0 : 1);
}

await exit(await run().catch((error: Error) => [String(error.stack)]));
