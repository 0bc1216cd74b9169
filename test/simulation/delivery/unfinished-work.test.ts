/** With default settings, retention waits for queues and dead letters through crashes, and only a chosen limit discards them. */
import test from 'ava';
import type { Context } from '../../../runtime/actor.ts';
import { id, type Offset, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { QueueRef, QueueSettings } from '../../../src/model/queues/queue.ts';
import type { Topic, TopicSettings } from '../../../src/model/topics/topic.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../cluster/run.ts';
import { Broker } from '../queues/broker.ts';

const SHORT = { retentionMs: 4_000, segmentMs: 1_000 };
/** Longer than the retention and its checks. */
const LATER_MS = 12_000;

class Site {
  readonly cluster: SimulatedCluster;
  readonly broker: Broker;

  constructor(seed: number, standalone: boolean) {
    this.cluster = new SimulatedCluster({ seed, standalone });
    this.broker = new Broker(new Run(this.cluster));
  }

  run(steps: () => Task): void {
    const { cluster } = this;
    const settle = () => this.settle();
    function* all(): Task {
      yield* settle();
      yield* steps();
    }
    cluster.runUntil(cluster.spawn(all()), 900_000, 'the steps');
  }

  *settle(): Task {
    while (this.cluster.problems.length > 0) yield* this.cluster.sleep(200);
  }

  *call<R extends Parameters<SimulatedCluster['call']>[1]>(request: R) {
    const client = this.cluster.client('admin');
    const reply = yield* this.cluster.call(client, request);
    client.leave(false);
    return reply;
  }

  /** A topic of five messages, with a queue of the same name. */
  *backlog(name: string, topicSettings: Partial<TopicSettings>, settings: Partial<QueueSettings> = {}): Task<Topic> {
    const topic = yield* this.broker.createTopic(name, { ...SHORT, ...topicSettings });
    yield* this.call({ call: 'defineQueue', name, create: 'native', topics: [topic.id], settings });
    yield* this.broker.publish(topic, 5);
    return topic;
  }

  *stored({ name }: Topic): Task<number> {
    const { partitions } = yield* this.call({ call: 'describeTopic', name });
    return partitions.reduce((sum, part) => sum + ('fault' in part ? Number.NaN : part.end - part.begin), 0);
  }

  *finish(queue: QueueRef, action: 'ack' | 'reject' = 'ack'): Task<number> {
    const { messages } = yield* this.broker.call({
      call: 'acquire',
      queue,
      messagesMax: 20,
      bytesMax: MIB,
      waitMs: 2_000,
    });
    const settlements = messages.map(({ position, leaseId }) => ({ first: position, last: position, leaseId, action }));
    yield* this.broker.call({ call: 'settle', queue, settlements });
    return messages.length;
  }

  metric(metric: string): number {
    let total = 0;
    for (const { router } of this.cluster.nodes.flatMap(({ shards }) => shards)) {
      const context = [...router.cells.values()].find((cell) => cell.context !== null)?.context as unknown as Context;
      context.visitActors((_, actor) =>
        actor.metrics?.((name, _labels, value) => {
          if (name === metric) total += value;
        }),
      );
    }
    return total;
  }
}

const partOf = (topic: Topic, partition = 0): QueueRef => ({
  name: topic.name,
  topic: topic.id,
  partition: id<PartitionIndex>(partition),
});

for (const seed of [1, 2])
  test.serial(`unfinished messages outlast retention and a crash of each node, with seed ${seed}`, (t) => {
    const site = new Site(seed, false);
    const { cluster } = site;
    site.run(function* () {
      const plain = yield* site.backlog('plain', {});
      const indexed = yield* site.backlog('indexed', {}, { priorityMax: 3 });
      const erased = yield* site.backlog('erased', { eraseWithinMs: 60_000 });
      const shared = yield* site.backlog('shared', {});
      yield* site.broker.makeShareGroup('shared');
      const letters = yield* site.broker.createTopic('billing.dlq', SHORT);
      yield* site.broker.publish(letters, 5);
      for (const node of cluster.nodes) {
        yield* cluster.sleep(LATER_MS);
        node.crash('power');
        yield* cluster.sleep(500, 6_000);
        cluster.start(node);
        yield* site.settle();
      }
      yield* cluster.sleep(30_000);
      t.deepEqual([yield* site.stored(letters), yield* site.stored(shared)], [5, 0]);
      t.deepEqual((yield* site.call({ call: 'dependents', of: 'topic', name: 'plain' })).notes, [
        'Retention of plain waits for queue plain. Run its workers, or give its messages up with "callboard queue purge plain" or "callboard queue delete plain".',
      ]);
      t.regex(
        (yield* site.call({ call: 'dependents', of: 'topic', name: letters.name })).notes.join(),
        /dlq delete billing/,
      );

      yield* site.broker.call({ call: 'declareQueue', queue: partOf(letters) });
      for (const queue of [partOf(plain), { name: 'indexed' }, partOf(erased), partOf(letters)])
        t.is(yield* site.finish(queue), 5, queue.name);
      yield* cluster.sleep(LATER_MS);
      for (const topic of [plain, indexed, erased, letters]) t.is(yield* site.stored(topic), 0, topic.name);
      t.deepEqual([site.metric('topic_recent_discards'), site.metric('topic_held_bytes')], [0, 0]);
    });
    t.deepEqual(cluster.violations, []);
  });

test.serial('a queue keeps the messages of a partition that was added while its workers were off', (t) => {
  const site = new Site(1, true);
  site.run(function* () {
    const before = yield* site.backlog('orders', {});
    t.is(yield* site.finish(partOf(before)), 5);
    const topic = yield* grow(site, 'orders');
    yield* site.cluster.sleep(LATER_MS);
    t.is(yield* site.stored(topic), 1);
    const { dependents } = yield* site.call({ call: 'dependents', of: 'topic', name: 'orders' });
    t.deepEqual(dependents, [{ kind: 'queue', name: 'orders', unconsumed: 1 }]);
    yield* site.call({ call: 'dropQueue', name: 'orders' });
    yield* site.call({ call: 'alterSettings', changes: [{ key: 'undo.keepMs', value: '0' }], validateOnly: false });
    yield* site.cluster.sleep(60_000);
    t.is(yield* site.stored(topic), 0);
  });
});

/** Adds a second partition to the topic, with one message. */
function* grow(site: Site, name: string): Task<Topic> {
  yield* site.call({ call: 'alterTopic', name, partitions: 2, settings: {} });
  const topic = yield* site.broker.ensureTopic(name);
  const late = { partition: id<PartitionIndex>(1), key: null, value: Buffer.from('late'), headers: [] };
  yield* site.broker.send([{ topic: topic.id, ...late }]);
  return topic;
}

test.serial('an added partition is counted and purged before any worker has read it', (t) => {
  const site = new Site(1, true);
  site.run(function* () {
    yield* site.backlog('orders', {});
    const topic = yield* grow(site, 'orders');
    const { queues } = yield* site.call({ call: 'listQueues', name: 'orders' });
    t.deepEqual(queues.map(({ ready }) => ready).sort(), [1, 5]);
    for (const { queue } of queues) yield* site.call({ call: 'purgeQueue', queue });
    const { entries } = yield* site.call({ call: 'undo', action: 'list' });
    for (const { id } of entries) yield* site.call({ call: 'undo', action: 'forget', id });
    yield* site.cluster.sleep(LATER_MS);
    t.is(yield* site.stored(topic), 0);

    const letters = yield* site.broker.createTopic('billing.dlq', SHORT);
    yield* site.broker.call({ call: 'declareQueue', queue: partOf(letters) });
    yield* grow(site, letters.name);
    const { dependents } = yield* site.call({ call: 'dependents', of: 'topic', name: letters.name });
    t.deepEqual(dependents, [{ kind: 'dead letters', name: 'billing', unconsumed: 1 }]);
  });
});

test.serial('a worker that starts with "from" at the end skips nothing in an added partition', (t) => {
  const site = new Site(1, true);
  site.run(function* () {
    yield* site.backlog('orders', {});
    const topic = yield* grow(site, 'orders');
    yield* site.call({ call: 'defineQueue', name: 'orders', create: 'native', topics: [topic.id], from: 'end' });
    t.is(yield* site.finish(partOf(topic, 1)), 1);
  });
});

test.serial("a deleted group's former offsets hold records for its undo, until that is forgotten", (t) => {
  const site = new Site(1, true);
  site.run(function* () {
    const topic = yield* site.broker.createTopic('orders', { ...SHORT, keepUnconsumed: true });
    const offsets = [{ topic: topic.id, partition: id<PartitionIndex>(0), offset: id<Offset>(0) }];
    yield* site.call({ call: 'commit', group: 'billing', member: '', epoch: -1, offsets });
    yield* site.broker.publish(topic, 5);
    yield* site.call({ call: 'deleteGroup', group: 'billing' });
    yield* site.cluster.sleep(LATER_MS);
    t.is(yield* site.stored(topic), 5);
    const { entries } = yield* site.call({ call: 'undo', action: 'list' });
    yield* site.call({ call: 'undo', action: 'forget', id: entries[0]?.id ?? '' });
    yield* site.cluster.sleep(LATER_MS);
    t.is(yield* site.stored(topic), 0);
  });
});

test.serial('erasure spares the records that a plugin has yet to route, and a limit counts them', (t) => {
  const site = new Site(1, true);
  site.run(function* () {
    let routers = ['router'];
    for (const { metadata } of site.cluster.nodes.flatMap(({ inits }) => inits)) metadata.routersOf = () => routers;
    const erased = yield* site.backlog('erased', { retentionMs: -1, eraseWithinMs: 60_000 });
    t.is(yield* site.finish(partOf(erased)), 5);
    yield* site.broker.publish(yield* site.broker.createTopic('brief', { ...SHORT, keepUnconsumed: false }), 3);
    yield* site.cluster.sleep(120_000);
    t.deepEqual([yield* site.stored(erased), site.metric('topic_recent_discards')], [5, 3]);
    routers = [];
    yield* site.cluster.sleep(60_000);
    t.is(yield* site.stored(erased), 0);
  });
});

test.serial('erasure spares the records of an added partition that only one of two queues has read', (t) => {
  const site = new Site(1, true);
  site.run(function* () {
    const { id: topicId } = yield* site.backlog('erased', { retentionMs: -1, eraseWithinMs: 60_000 });
    yield* site.call({ call: 'defineQueue', name: 'idle', create: 'native', topics: [topicId] });
    const topic = yield* grow(site, 'erased');
    yield* site.broker.call({ call: 'declareQueue', queue: partOf(topic, 1) });
    t.is(yield* site.finish(partOf(topic, 1)), 1);
    yield* site.cluster.sleep(120_000);
    t.is(yield* site.stored(topic), 6);
  });
});

test.serial('a chosen limit discards unfinished messages, and counts them', (t) => {
  const site = new Site(1, true);
  site.run(function* () {
    const discarding = yield* site.backlog('discarding', { keepUnconsumed: false });
    const small = yield* site.backlog('small', { retentionMs: 400_000, retentionBytes: 0 });
    yield* site.backlog('short', {}, { lengthMax: 3, overflow: 'drop-head', deadLetterTopic: '' });
    yield* site.cluster.sleep(120_000);
    t.deepEqual([yield* site.stored(discarding), yield* site.stored(small)], [0, 0]);
    t.deepEqual([site.metric('topic_recent_discards'), site.metric('queue_recent_discards')], [10, 2]);
  });
});

test.serial("the preset limit of MQTT's topic drops nothing for a native queue, unlike a chosen one", (t) => {
  const site = new Site(1, true);
  site.run(function* () {
    const topic = yield* site.backlog('readings', {}, { deadLetterTopic: '' });
    const overLimit = { end: 5, dropBefore: 3 };
    t.is(yield* site.broker.lowestNeeded(topic, overLimit), 3);
    t.is(yield* site.broker.lowestNeeded(topic, { ...overLimit, sparesWork: true }), 0);
  });
});

test.serial('in an ordered queue, no message overtakes one that has used up its attempts', (t) => {
  const site = new Site(1, true);
  site.run(function* () {
    const queue = partOf(yield* site.backlog('ledger', {}, { ordered: 'all', deliveriesMax: 1, leaseMs: 1_000 }));
    const acquire = { call: 'acquire', queue, messagesMax: 5, bytesMax: MIB, waitMs: 1_000 } as const;
    t.is((yield* site.broker.call(acquire)).messages.length, 1);
    yield* site.cluster.sleep(5_000);
    t.deepEqual((yield* site.broker.call(acquire)).messages, []);
    t.like((yield* site.call({ call: 'listQueues', name: 'ledger' })).queues, [{ parked: 1 }]);
  });
});
