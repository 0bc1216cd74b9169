/** Three nodes of three shards, 30 ms apart, carry five protocols and jobs through failures, a thin link and overload. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import type { Settings } from '../../../../src/settings/settings.ts';
import { restartInTurn } from '../../../../src/testing/chaos/rolling-restart.ts';
import type { TestCluster } from '../../../../src/testing/cluster.ts';
import { DistantNode } from '../../../support/cluster/distant-node.ts';
import { CLIENTS, type PeerOptions } from '../../../support/cross-protocol/clients.ts';
import { startSecureCluster } from '../../../support/cross-protocol/cluster.ts';
import { Load } from '../../../support/cross-protocol/load.ts';
import { NOTICES_FAILURES } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const ROUND_TRIP_MS = 30;
/** With the long timeout of other tests, overload would cause no elections. */
const DEFAULT_TIMING = { 'cluster.failureTimeoutMs': 1_000 };
/**
 * A consumer that kafkajs restarts waits until its old member's session ends, and each move of the coordinator starts
 * that session again. Two sessions must therefore fit into the minute that the cluster has to recover.
 */
const KAFKA_SESSION_MS = 15_000;
const RATE = 10;
const BACKLOG = { messages: 200, bytes: 100_000 };

async function start(t: ExecutionContext, timing: Partial<Settings>) {
  t.timeout(900_000);
  const links = [1, 2, 3].map(() => new DistantNode(ROUND_TRIP_MS));
  for (const link of links) {
    await link.listen(3);
    t.teardown(() => link.close());
  }
  const { cluster, admin, stop } = await startSecureCluster((id) => ({ ...links[id - 1]?.settings, ...timing }));
  t.teardown(stop);
  const kafka = (options: PeerOptions) => CLIENTS.kafka({ ...options, kafka: { sessionMs: KAFKA_SESSION_MS } });
  const load = new Load(cluster.nodes, { clients: { ...CLIENTS, kafka }, timeoutMs: 20_000 });
  t.teardown(() => load.close());
  await load.start(RATE);
  t.deepEqual(await load.progress(), []);

  const jobs = admin.jobs('distant-jobs', { settings: { deliveriesMax: -1 } });
  let changed = Promise.resolve();
  const worker = jobs.work(({ data }) => changed.then(() => data));
  worker.catch((error) => t.fail(`the worker failed: ${error}`));

  /** Jobs run and wait while the change is made. Afterwards they finish, and every client has all messages. */
  async function step(title: string, change: () => Promise<void>): Promise<void> {
    const gate = Promise.withResolvers<void>();
    changed = gate.promise;
    const added = await Promise.all([1, 2, 3].map(() => jobs.add('step', title)));
    await change().finally(gate.resolve);
    t.deepEqual(await load.progress(), [], title);
    for (const job of added) t.is(await job.result(), title);
  }
  return { cluster, admin, links, load, step };
}

/** Lets the nodes run for a tenth of the time, as a CPU quota would. */
async function starve({ nodes }: TestCluster, ms: number): Promise<void> {
  const endsAt = performance.now() + ms;
  await Promise.all(
    nodes.map(async (node) => {
      const runMs = 30 + 10 * node.id;
      while (performance.now() < endsAt) {
        node.pause();
        await sleep(9 * runMs);
        node.resume();
        await sleep(runMs);
      }
    }),
  );
}

/** The longest wait of any client while every sender has a message acknowledged. */
async function latencyOf(load: Load): Promise<number> {
  for (const peer of load.peers) peer.slowest = { ackMs: 0, deliveryMs: 0 };
  if ((await load.progress()).length > 0) return Number.POSITIVE_INFINITY;
  return Math.max(...load.peers.flatMap(({ slowest }) => [slowest.ackMs, slowest.deliveryMs]));
}

test.serial('nothing is lost in a kill, a rolling restart, and a rebuild over 10 Mbit/s', async (t) => {
  const { cluster, admin, links, load, step } = await start(t, NOTICES_FAILURES);
  const { nodes } = await admin.admin().describeCluster();
  t.is(nodes.filter(({ roundTripMs = 0 }) => roundTripMs > 0.9 * ROUND_TRIP_MS).length, 2);
  await step('a kill', async () => {
    await cluster.kill(1);
    await sleep(5_000);
    await cluster.restart(1);
  });
  for (const { id } of cluster.nodes) await step(`the restart of node ${id}`, () => restartInTurn(cluster, id));

  await admin.admin().createTopic('backlog', { partitions: 9, settings: { replicas: 3 } });
  const producer = admin.producer();
  const send = (_: unknown, key: number) =>
    producer.send({ topic: 'backlog', key: `${key}`, value: randomBytes(BACKLOG.bytes) });
  await Promise.all(Array.from({ length: BACKLOG.messages }, send));
  await step('an emptied node', async () => {
    await cluster.node(3).wipe();
    (links[2] as DistantNode).bytesPerS = 1_250_000;
    await cluster.restart(3);
    await cluster.node(3).inSync();
  });
  t.deepEqual(await load.finish(admin), []);
});

test.serial('a minute without enough CPU, in which a node is killed, loses nothing and ends by itself', async (t) => {
  const { cluster, admin, load, step } = await start(t, DEFAULT_TIMING);
  const normalMs = await latencyOf(load);
  await step('overload', async () => {
    await Promise.all([starve(cluster, 60_000), sleep(20_000).then(() => cluster.kill(1))]);
    const deadline = performance.now() + 60_000;
    await cluster.restart(1);
    await until('normal latency', () => latencyOf(load), {
      accept: (ms) => ms <= 2 * normalMs,
      timeoutMs: deadline - performance.now(),
    });
  });
  t.deepEqual(await load.finish(admin), []);
});
