/** An indexed queue of a tiered and an ordinary topic, while the store fails and hangs, in simulated time. */

import test from 'ava';
import { type PartitionResponse, partitionAddress } from '../../../actors/partition/contract.ts';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { RecordCache } from '../../../src/core/delivery/record-cache.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { failed, ok } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import type { RemotePort, RemoteRecords } from '../../../src/model/topics/remote.ts';
import { TOPIC_DEFAULTS } from '../../../src/model/topics/topic.ts';
import { PROPERTY } from '../../../src/records/properties.ts';
import { content, NODE, QueueNode, valuesOf } from '../../support/delivery/queue-node.ts';
import { sized } from '../../support/long.ts';
import { seedsUpTo } from '../../support/seeds.ts';

/** Stands for the store's service, which does not run in simulated time. It has the batches of one partition. */
class Store implements RemotePort {
  readonly intervalMs = 100;
  readonly backlogBytesMax = 100 * MIB;
  readonly batches: RemoteRecords[] = [];
  state: 'up' | 'failing' | 'hanging' = 'up';
  refusedReads = 0;
  readonly #hanging: (() => void)[] = [];

  get end(): number {
    return this.batches.at(-1)?.next ?? 0;
  }

  call: RemotePort['call'] = (call, done) => {
    if (call.type === 'sync')
      return done(ok({ ...call.head, root: '', end: this.end, version: call.head.version + 1 }));
    if (call.type !== 'read') throw new Error(`unexpected call ${call.type}`);
    if (this.state === 'up') return done(ok(this.batches.find(({ next }) => next > call.offset)));
    this.refusedReads++;
    if (this.state === 'hanging') this.#hanging.push(() => this.call(call, done));
    else done(failed('STORAGE_FAILED', 'the store is down'));
  };

  become(state: Store['state']): void {
    this.state = state;
    for (const resume of this.#hanging.splice(0)) resume();
  }

  returnLoan(): boolean {
    return true;
  }
}

for (const seed of seedsUpTo(sized(2, 20)))
  test(`other topics pass the messages that wait for the store, which keep their order (seed ${seed})`, (t) => {
    const random = new SeededRandom(seed);
    const store = new Store();
    const node = new QueueNode({
      remote: store,
      defaults: { partitions: 1, settings: TOPIC_DEFAULTS, hasRemoteStore: true },
      recordCache: new RecordCache(new HeapBudget(0)),
      ...(seed % 2 === 0 && { indexBudget: new HeapBudget(4 * KIB) }),
    });
    const tiered = { tiered: true, localRetentionMs: 1, segmentMs: 1_000, retentionMs: 4_000, keepUnconsumed: false };
    const old = node.createTopic('old', tiered);
    const live = node.createTopic('live');
    const queue = node.declare('indexed', old, { priorityMax: 1, unackedMax: 50, leaseMs: 1_000, deliveriesMax: -1 });
    node.call({ call: 'bind', queue, topic: live.id });
    const log = old.partitions[0] as PartitionId;

    /** By topic and priority. */
    const sent = new Map(['old/0', 'old/1', 'live/0', 'live/1'].map((name) => [name, [] as string[]]));
    const received = new Set<string>();
    function publish(topic: typeof old, count: number): void {
      const messages = Array.from({ length: count }, () => {
        const priority = random.below(2);
        const values = sent.get(`${topic.name}/${priority}`) as string[];
        values.push(`${topic.name}/${priority}/${values.length}`);
        return content(values.at(-1) as string, null, { [PROPERTY.priority]: priority });
      });
      node.publish(topic, messages);
    }
    function offload(): void {
      while (store.end < node.describeLog(log).end) {
        const read = { type: 'read', offset: store.end, bytesMax: 1 };
        const { bytes, next, arenaRef } = node.ask<PartitionResponse & { type: 'records' }>(
          partitionAddress(NODE, log),
          read,
        );
        store.batches.push({ bytes: new Uint8Array(bytes), next, aborted: [] });
        arenaRef?.release();
      }
      node.wait(3_000);
    }
    function consume(waitMs: number): number {
      const messages = node.acquire(queue, { waitMs, messagesMax: 1 + random.below(40) });
      for (const value of valuesOf(messages)) received.add(value);
      node.settle(queue, messages, random.below(10) === 0 ? 'release' : 'ack');
      return messages.length;
    }
    const receivedOf = (name: string) => [...received].filter((value) => value.startsWith(name));

    for (let round = 0; round < 12; round++) {
      for (const topic of [old, live, old]) publish(topic, 1 + random.below(topic === old ? 1_500 : 20));
      // A coordinator that had to route the records again would need the store for that.
      node.wait(11_000);
      if (random.below(4) > 0) offload();
      store.become((['up', 'failing', 'hanging'] as const)[random.below(3)] ?? 'up');
      if (random.below(3) === 0) node.crashCoordinator(queue);
      node.wait(1_500);
      // Each request waits for less than a second.
      if (store.state === 'up') for (let count = random.below(40); count > 0; count--) consume(900);
      else while (consume(900) > 0);
      const owed = store.state === 'up' ? [] : ['live/0', 'live/1'];
      for (const name of owed) t.deepEqual(receivedOf(name), sent.get(name), `round ${round}`);
    }
    store.become('up');
    while (consume(2_000) > 0);
    for (const [name, values] of sent) t.deepEqual(receivedOf(name), values);
    t.like(node.report(queue), { ready: 0, leased: 0, totals: { dropped: 0 } });
    t.true(store.refusedReads > 0);
  });
