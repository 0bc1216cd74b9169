/** Replication fills a long link, and a thin link only makes it slow. */
import test from 'ava';
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { Run } from '../cluster/run.ts';
import { batchOf } from '../workload.ts';

const MB = 1_000_000;

class Links {
  readonly cluster = new SimulatedCluster({ seed: 1, shards: () => 3 });
  readonly topic: Topic;
  /** It does not lead the topic's first partition. */
  readonly follower: SimulatedNode;
  readonly leader: SimulatedNode;
  /** The frames to the follower. */
  frames: { readonly at: number; readonly bytes: number }[] = [];

  constructor(partitions: number, roundTripMs: number) {
    const { cluster } = this;
    cluster.network.delayMs = roundTripMs / 2;
    this.awaitHealth();
    this.topic = this.finish(new Run(cluster).createTopic('orders', partitions));
    const leader = cluster.state.placementOf(id(this.topic.partitions[0] as number))?.group.leader;
    this.leader = cluster.nodes.find((node) => node.id === leader) as SimulatedNode;
    this.follower = cluster.nodes.findLast((node) => node.id !== leader) as SimulatedNode;
    this.produce(1, 10);
    cluster.network.observe = (_from, _shard, to, { length }) =>
      to.name === this.follower.name && this.frames.push({ at: this.now, bytes: length });
  }

  get now(): number {
    return this.cluster.world.clock.monotonic();
  }

  get resets(): number {
    return this.cluster.nodes.reduce((sum, node) => sum + node.total('peer_link_resets'), 0);
  }

  bytesIn(from: number, ms: number): number {
    return this.frames.reduce((sum, { at, bytes }) => (at >= from && at < from + ms ? sum + bytes : sum), 0);
  }

  finish<T>(task: Task<T>): T {
    let result: T | undefined;
    function* keep(): Task {
      result = yield* task;
    }
    this.cluster.runUntil(this.cluster.spawn(keep()), 120_000, 'a task');
    return result as T;
  }

  awaitHealth(): void {
    this.cluster.runUntil(() => this.cluster.problems.length === 0, 120_000, 'all replicas');
  }

  /** Appends this many batches to each partition. */
  produce(count: number, bytes: number): void {
    const { cluster, topic } = this;
    const client = cluster.client('producer', this.leader);
    const batch = batchOf([`${'x'.repeat(bytes)} ~0`], cluster.world.clock.now());
    const requests = Array.from({ length: count * topic.partitions.length }, (_, at) => {
      const partition = id<PartitionIndex>(at % topic.partitions.length);
      return {
        call: 'produce',
        acks: 'all',
        timeoutMs: 2_500,
        parts: [{ topic: topic.id, partition, batch }],
      } as const;
    });
    this.finish(cluster.pipeline(client, requests));
  }

  emptyFollower(): void {
    this.follower.crash('process');
    this.follower.wipe();
    this.finish(this.cluster.sleep(2_000));
    this.frames = [];
  }
}

test('one partition replicates 4 MB per round trip, and the status shows that round trip', (t) => {
  const links = new Links(1, 100);
  const { cluster } = links;
  links.produce(48, MB / 4);
  const most = Math.max(...links.frames.map(({ at }) => links.bytesIn(at, 100)));
  t.true(most >= 4 * MB, `${most} bytes`);
  const { nodes } = links.finish(
    cluster.call(cluster.client('operator', cluster.nodes[0]), { call: 'describeCluster' }),
  );
  t.deepEqual(
    nodes.map(({ roundTripMs }) => roundTripMs && 10 * Math.round(roundTripMs / 10)),
    [undefined, 100, 100],
  );
  t.deepEqual(cluster.violations, []);
});

for (const batchBytes of [50_000, MB])
  test(`an emptied node copies batches of ${batchBytes} bytes over 10 Mbit/s, once each and without a timeout`, (t) => {
    const links = new Links(9, 30);
    const { cluster } = links;
    const total = 9 * MB;
    links.produce(total / 9 / batchBytes, batchBytes);
    links.emptyFollower();
    cluster.network.bytesPerS = 1.25 * MB;
    cluster.start(links.follower);
    const startedAt = links.now;
    // The node's registration resets its links.
    links.finish(cluster.sleep(1_000));
    const { resets } = links;
    links.awaitHealth();
    const ms = links.now - startedAt;
    const sent = links.bytesIn(startedAt, ms);
    t.log({ ms, sent });
    t.deepEqual(cluster.violations, []);
    t.is(links.resets, resets);
    t.true(sent >= total && sent < 1.1 * total, `${sent} bytes`);
    t.true(ms < (1.5 * 1_000 * total) / cluster.network.bytesPerS, `${ms} ms`);
  });

for (const roundTripMs of [2, 200])
  test(`the window opens within four round trips on a fast link whose round trip has risen to ${roundTripMs} ms`, (t) => {
    const links = new Links(1, 0);
    const { cluster } = links;
    cluster.network.latencyMsMax = 0.06;
    cluster.network.delayMs = roundTripMs / 2;
    links.finish(cluster.sleep(3_000));
    links.produce(16, MB / 4);
    const first = links.frames.find(({ bytes }) => bytes > 10_000)?.at as number;
    const sent = links.bytesIn(first, 4 * roundTripMs);
    t.true(sent >= 4 * MB, `${sent} bytes`);
  });

test('a link that was fast carries a large batch and a large metadata entry at 1 Mbit/s and less, and nothing times out', (t) => {
  const links = new Links(1, 30);
  const { cluster, topic } = links;
  links.produce(16, MB / 4);
  cluster.network.bytesPerS = 125_000;
  links.finish(cluster.sleep(11_000));
  const { resets, now } = links;
  const responses: string[] = [];
  const controller = cluster.nodes.find(({ id }) => id === cluster.state.info.controller) as SimulatedNode;
  const batch = batchOf([`${'x'.repeat(MB)} ~0`], cluster.world.clock.now());
  const parts = [{ topic: topic.id, partition: id<PartitionIndex>(0), batch }];
  let outcome: unknown;
  cluster
    .client('producer', links.leader)
    .call({ call: 'produce', acks: 'all', timeoutMs: 30_000, parts }, 30_000, (given) => {
      outcome = given;
    });
  links.finish(cluster.sleep(1_500));
  cluster.network.bytesPerS = 60_000;
  cluster.runUntil(() => outcome !== undefined, 60_000, 'the batch');
  cluster.network.bytesPerS = 125_000;
  t.like(outcome, { type: 'reply' });
  t.notRegex(JSON.stringify(outcome), /fault/);
  const writes = [{ key: 'large', json: '0'.repeat(0.3 * MB) }];
  const request = { type: 'writeDocuments', request: 0, namespace: 'plugin-state/test', writes } as const;
  controller.ask(catalogAddress(controller.id), request, ({ type }) => responses.push(type));
  cluster.runUntil(() => responses.length > 0, 60_000, 'the entry');
  t.deepEqual(responses, ['documentsWritten']);
  t.is(links.resets, resets);
  const sent = links.bytesIn(now, links.now - now);
  t.true(sent < 1.3 * 1.3 * MB, `${sent} bytes`);
  t.deepEqual(cluster.violations, []);
});
