/** Queues whose indexes do not fit in memory, on a standalone node in simulated time. */

import test from 'ava';
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { partitionAddress } from '../../../actors/partition/contract.ts';
import { queueCoordinatorAddress } from '../../../actors/queue-coordinator/contract.ts';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { segmentPath } from '../../../src/core/log/format/paths.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { id, type PartitionId } from '../../../src/model/ids.ts';
import { KIB } from '../../../src/model/limits.ts';
import {
  coordinatorOfPartition,
  coordinatorOfScope,
  type Delivery,
  type QueueSettings,
  RELOCATION_LOG,
} from '../../../src/model/queues/queue.ts';
import { type CoordinatorTraces, TRACE_COMMAND } from '../../../src/model/queues/trace.ts';
import type { TopicSettings } from '../../../src/model/topics/topic.ts';
import { DEAD_LETTER, headerText, PROPERTY } from '../../../src/records/properties.ts';
import { content, NODE, QueueNode, valuesOf } from '../../support/delivery/queue-node.ts';
import { sized } from '../../support/long.ts';
import { seedsUpTo } from '../../support/seeds.ts';
import { HOST } from '../address.ts';

const INDEX_BYTES = 2 * KIB;
const SHORT_RETENTION = { keepUnconsumed: true, retentionMs: 1_000, segmentMs: 1_000 };
const numbers = (from: number, before: number): string[] =>
  Array.from({ length: before - from }, (_, index) => String(from + index));
const namesAt = (log: PartitionId, count: number): string[] =>
  numbers(0, 40 * count)
    .filter((name) => coordinatorOfScope(name) === log)
    .slice(0, count);

class WatchedBudget extends HeapBudget {
  peak = 0;

  override note(bytes: number): void {
    super.note(bytes);
    this.peak = Math.max(this.peak, this.bytes);
  }
}

function setUp(
  settings: Partial<QueueSettings> = {},
  topicSettings: Partial<TopicSettings> = {},
  kind: 'indexed' | 'partition' = 'indexed',
) {
  const memory = { bytesMax: INDEX_BYTES, indexes: [] as WatchedBudget[], queues: [] as WatchedBudget[] };
  const add = (budgets: WatchedBudget[], bytesMax?: number) =>
    budgets[budgets.push(new WatchedBudget(bytesMax)) - 1] as WatchedBudget;
  const node = new QueueNode({
    get indexBudget() {
      return add(memory.indexes, memory.bytesMax);
    },
    get queueBudget() {
      return add(memory.queues);
    },
  });
  const topic = node.createTopic('orders', topicSettings);
  const queue = node.declare(kind, topic, settings);
  const log =
    kind === 'indexed' ? coordinatorOfScope('work') : coordinatorOfPartition(topic.partitions[0] as PartitionId);
  return {
    node,
    topic,
    queue,
    log,
    memory,
    /** Of the running node's two shards. */
    indexBytes: () => memory.indexes.slice(-2).reduce((sum, { bytes }) => sum + bytes, 0),
    queuePeak: () => Math.max(...memory.queues.map(({ peak }) => peak)),
    fill(from: number, before: number, key: string | null = null): void {
      for (let at = from; at < before; at += 1_000)
        node.publish(
          topic,
          numbers(at, Math.min(before, at + 1_000)).map((value) => content(value, key)),
        );
      node.wait(500);
    },
    peek: (from: number, messagesMax: number) =>
      valuesOf(node.call({ call: 'peekQueue', queue, from, messagesMax }).messages),
    trace(offset: number) {
      const command = { ...content(''), topic: topic.id, partition: 0, offset, timestamp: node.world.clock.now() };
      return node.ask<{ reply: { result: CoordinatorTraces } }>(queueCoordinatorAddress(NODE, log), {
        type: 'queueRequest',
        ask: { call: 'queueCommand', extension: TRACE_COMMAND, scope: '', command },
      }).reply.result.traces[0];
    },
  };
}

test('a long queue takes little memory, and is delivered in order across power cuts', (t) => {
  const { node, queue, fill, indexBytes } = setUp();
  fill(0, 30_000);
  t.true(indexBytes() <= INDEX_BYTES);
  node.powerCut();
  t.like(node.report(queue), { ready: 30_000, start: 0 });
  const first = node.acquire(queue, { messagesMax: 100 });
  node.settle(queue, first, 'ack');
  node.powerCut();
  t.is(valuesOf([...first, ...node.drain(queue)]).join(), numbers(0, 30_000).join());
  t.is(indexBytes(), 0);
});

test('a node that starts with less memory spills its backlog', (t) => {
  const { node, queue, fill, memory, indexBytes } = setUp();
  memory.bytesMax = 1_024 * KIB;
  node.powerCut();
  fill(0, 10_000);
  t.is(node.describeLog(RELOCATION_LOG).end, 0 as never);
  memory.bytesMax = INDEX_BYTES;
  node.powerCut();
  node.wait(3_000);
  t.true(indexBytes() > 0 && indexBytes() <= INDEX_BYTES);
  t.is(valuesOf(node.drain(queue)).join(), numbers(0, 10_000).join());
});

test('a spilled message can be browsed, traced and removed', (t) => {
  const { node, queue, fill, peek, trace } = setUp();
  fill(0, 10_000);
  t.deepEqual(peek(6_999, 3), numbers(6_999, 7_002));
  t.like(trace(4_000), { state: 'waiting' });
  t.is(node.call({ call: 'removeMessages', queue, positions: [4_000, 9_999], moveTo: 'aside' }).count, 2);
  node.powerCut();
  t.like(trace(4_000), { state: 'acknowledged' });
  t.deepEqual(valuesOf(node.read('aside')), ['4000', '9999']);
  t.is(valuesOf(node.drain(queue)).join(), [...numbers(0, 4_000), ...numbers(4_001, 9_999)].join());
});

for (const call of ['purgeQueue', 'deleteQueue'] as const)
  test(`retention keeps pages and their records until ${call}`, (t) => {
    const { node, topic, queue, fill, peek } = setUp({}, { ...SHORT_RETENTION, retentionMs: 300_000 });
    fill(0, 5_000);
    node.wait(1_000_000);
    t.deepEqual(peek(0, 2), ['0', '1']);
    t.is(node.call({ call, queue }).count, 5_000);
    node.powerCut();
    t.like(node.describeLog(topic.partitions[0]), { end: 5_000 });
    node.wait(1_000_000);
    for (const { begin, end } of [node.describeLog(RELOCATION_LOG), node.describeLog(topic.partitions[0])])
      t.true(begin > 0 && begin === end, `${begin} to ${end}`);
  });

test('a forgotten spilled backlog pins neither its topic nor the pages of other queues', (t) => {
  const { node, topic, queue, fill } = setUp({}, { ...SHORT_RETENTION, retentionMs: 60_000 });
  fill(0, 500);
  node.call({ call: 'unbind', queue, topic: topic.id });
  const other = node.declare('indexed', topic, {}, 'other');
  fill(500, 20_000);
  const { end } = node.describeLog(RELOCATION_LOG);
  node.call({ call: 'purgeQueue', queue: other });
  node.wait(2_000_000);
  t.like(node.describeLog(topic.partitions[0]), { begin: 20_000 });
  t.true(node.describeLog(RELOCATION_LOG).begin >= end);
  node.powerCut();
  t.deepEqual(valuesOf(node.drain(queue)), numbers(0, 500));
});

for (const [copies, outcome] of [
  [1, 'costs no message'],
  [2, 'and in its copy costs only its own messages, which are counted'],
] as const)
  test(`without a replica, damage in a page ${outcome}`, (t) => {
    const { node, queue, fill } = setUp();
    fill(0, 5_000);
    node.wait(1_000_000);
    const { bytes } = node.ask<{ bytes: Uint8Array }>(partitionAddress(NODE, RELOCATION_LOG), {
      type: 'read',
      offset: 0,
      bytesMax: 1,
    });
    for (let copy = 0; copy < copies; copy++)
      node.world.disk(HOST).flip(segmentPath(RELOCATION_LOG, id(0)), copy * bytes.length + 200, 1);
    node.powerCut();
    const values = valuesOf(node.drain(queue));
    const { dropped } = node.report(queue).totals;
    t.true(copies === 1 ? dropped === 0 : dropped > 0 && dropped <= 1_000, `${dropped} dropped`);
    t.is(values.join(), numbers(dropped, 5_000).join());
    t.is(node.metric('queue_recent_discards'), dropped);
  });

for (const call of ['purgeQueue', 'deleteQueue'] as const)
  for (const cause of ['a trim', 'mass expiry'] as const)
    test(`${call} during ${cause} loses no dead letter, and makes no other`, (t) => {
      const expires = cause === 'mass expiry';
      const { node, topic, queue, fill, indexBytes } = setUp({
        deadLetterTopic: 'dead',
        ...(expires && { messageTtlMs: 5_000, deadLetterExpired: true }),
      });
      const due = node.world.clock.now() + 5_000;
      const headers = expires ? { [PROPERTY.expiresAt]: due } : {};
      for (let at = 0; at < 6_000; at += 1_000)
        node.publish(
          topic,
          numbers(at, at + 1_000).map((value) => content(value, null, headers)),
        );
      node.wait(1_000);
      fill(6_000, 6_010);
      if (expires) node.wait(due - node.world.clock.now());
      else node.call({ call: 'declareQueue', queue, settings: { lengthMax: 10 } });
      const { count } = node.call({ call, queue });
      if (call === 'purgeQueue') t.is(count, 10);
      else t.throws(() => node.report(queue), { message: /UNKNOWN_QUEUE/ });
      node.declare('indexed', topic);
      node.powerCut();
      node.wait(10_000);
      t.is(valuesOf(node.read('dead')).join(), numbers(0, 6_000).join());
      t.like(node.report(queue), { ready: 0 });
      t.is(indexBytes(), 0);
    });

test('the dead letters of a deleted queue survive a snapshot, beside a new queue of its name', (t) => {
  const { node, topic, queue, log } = setUp({ deadLetterTopic: 'dead' });
  for (const value of numbers(0, 250)) node.publish(topic, [value.padEnd(60_000)]);
  node.call({ call: 'declareQueue', queue, settings: { lengthMax: 0 } });
  node.call({ call: 'deleteQueue', queue });
  node.declare('indexed', topic);
  node.publish(topic, ['new']);
  for (let left = 5_000; left > 0 && node.describeLog(log).begin === 0; left--) node.wait(1);
  t.true(node.describeLog(node.topic('dead').partitions[0]).end < 200);
  node.powerCut();
  node.wait(5_000);
  t.deepEqual(
    valuesOf(node.read('dead')).map((value) => value.trim()),
    numbers(0, 250),
  );
  t.deepEqual(valuesOf(node.drain(queue)), ['new']);
});

test('a deleted queue gives up the dead letters that are refused', (t) => {
  const { node, queue, fill, indexBytes } = setUp({ deadLetterTopic: 'dead', unackedMax: 100 });
  node.createTopic('dead', { cleanup: 'compact' });
  fill(0, 3_000);
  node.call({ call: 'declareQueue', queue, settings: { lengthMax: 0 } });
  node.call({ call: 'deleteQueue', queue });
  node.wait(2_000);
  t.is(indexBytes(), 0);
});

test('a length limit drops whole pages without reading them', (t) => {
  const { node, queue, fill } = setUp();
  fill(0, 30_000);
  node.received.length = 0;
  node.call({ call: 'declareQueue', queue, settings: { lengthMax: 10 } });
  node.wait(2_000);
  t.true(node.received.filter((type) => type === 'records').length < 10);
  node.powerCut();
  t.like(node.report(queue), { totals: { dropped: 29_990 } });
  t.deepEqual(valuesOf(node.drain(queue)), numbers(29_990, 30_000));
});

test('spilled entries of lost records are not taken for the records that get their offsets', (t) => {
  const { node, queue, fill } = setUp({}, { durability: 'interval' });
  fill(0, 3_000);
  node.powerCut();
  const kept = node.describeLog(node.topic('orders').partitions[0]).end;
  t.true(kept < 3_000);
  fill(10_000, 13_000);
  t.like(node.report(queue), { ready: kept + 3_000, totals: { dropped: 3_000 - kept } });
  t.is(valuesOf(node.drain(queue)).join(), [...numbers(0, kept), ...numbers(10_000, 13_000)].join());
});

for (const deadLetterTopic of ['', 'dead'])
  test(`a topic that drops its oldest records accounts for spilled ones, ${deadLetterTopic ? 'as' : 'without'} dead letters`, (t) => {
    const limits = { ...SHORT_RETENTION, unconsumedBytesMax: 20_000, unconsumedOverflow: 'drop-oldest' } as const;
    const { node, queue, fill } = setUp({ deadLetterTopic }, { ...limits, retentionMs: 5_000 });
    for (let at = 0; at < 6_000; at += 1_000) {
      fill(at, at + 1_000);
      node.wait(1_000);
    }
    node.wait(20_000);
    const { ready, totals } = node.report(queue);
    t.true(ready < 6_000);
    t.is(deadLetterTopic ? totals.deadLettered : totals.dropped, 6_000 - ready);
    t.is(valuesOf(node.drain(queue)).join(), numbers(6_000 - ready, 6_000).join());
  });

test('a new length limit dead-letters the excess in steps, in order, and none of it is delivered', (t) => {
  const { node, queue, fill, queuePeak } = setUp({ deadLetterTopic: 'dead' });
  fill(0, 20_000);
  t.like(node.call({ call: 'declareQueue', queue, settings: { lengthMax: 10 } }).report, { ready: 10 });
  node.wait(20);
  node.powerCut();
  t.deepEqual(valuesOf(node.acquire(queue, { waitMs: 10_000 })), numbers(19_990, 20_000));
  node.wait(5_000);
  t.true(queuePeak() < 500 * KIB, `${queuePeak()} bytes`);
  t.is(valuesOf(node.read('dead')).join(), numbers(0, 19_990).join());
});

for (const [kind, reason, settings] of [
  ['indexed', 'overflow', { lengthMax: 0 }],
  ['indexed', 'expired', { messageTtlMs: 400, deadLetterExpired: true }],
  ['partition', 'expired', { messageTtlMs: 400, deadLetterExpired: true }],
] as const)
  test(`${kind} queue: refused dead letters (${reason}) all wait, and do not stop its consumers`, (t) => {
    const { node, topic, queue, fill, trace } = setUp(
      { ...settings, deadLetterTopic: 'dead', unackedMax: 100 },
      {},
      kind,
    );
    // A compacted topic refuses messages without a key.
    node.createTopic('dead', { cleanup: 'compact' });
    fill(0, 3_000);
    t.deepEqual(node.acquire(queue, { waitMs: 2_000 }), []);
    node.powerCut();
    node.wait(2_000);
    t.like(node.report(queue), { ready: 0, parked: 3_000, totals: { dropped: 0 } });
    t.like(trace(2_000), { state: 'parked' });
    if (kind === 'indexed') node.call({ call: 'declareQueue', queue, settings: { lengthMax: 1 } });
    node.publish(topic, ['fresh']);
    t.deepEqual(valuesOf(node.drain(queue)), ['fresh']);
    node.ask(catalogAddress(NODE), { type: 'alter', name: 'dead', settings: { cleanup: 'delete' } });
    node.wait(5_000);
    const dead = node.read('dead');
    t.is(valuesOf(dead).join(), numbers(0, 3_000).join());
    t.is(headerText(dead.at(-1)?.headers ?? [], DEAD_LETTER.reason), reason);
  });

for (const compression of ['producer', 'gzip'] as const)
  test(`records that lie far apart arrive whole, with compression ${compression}`, (t) => {
    const { node, topic, queue, memory } = setUp({ priorityMax: 1 }, { compression });
    memory.bytesMax = 1_024 * KIB;
    node.powerCut();
    const messages = numbers(0, 5_000).map((value) =>
      content(value, `key ${value}`, { [PROPERTY.priority]: Number(+value % 500 === 7) }),
    );
    for (let at = 0; at < messages.length; at += 1_000) node.publish(topic, messages.slice(at, at + 1_000));
    node.wait(2_000);
    node.powerCut();
    const received = [...node.acquire(queue, { messagesMax: 10 })];
    if (compression === 'producer') t.is(received.length, 10);
    while (received.length < 10) received.push(...node.acquire(queue, { messagesMax: 10 - received.length }));
    t.deepEqual(
      received.map(
        ({ key, value, headers }) =>
          `${Buffer.from(key ?? [])}=${Buffer.from(value ?? [])} ${headerText(headers, PROPERTY.priority)}`,
      ),
      numbers(0, 10).map((index) => `key ${500 * +index + 7}=${500 * +index + 7} 1`),
    );
  });

test('many queues whose messages expire at once take turns at making dead letters', (t) => {
  const settings = { deadLetterTopic: 'dead', deadLetterExpired: true, messageTtlMs: 3_000 };
  const { node, topic, log, fill, queuePeak } = setUp(settings);
  for (const name of namesAt(log, 199)) node.declare('indexed', topic, settings, name);
  fill(0, 30);
  const before = queuePeak();
  node.wait(10_000);
  t.like(node.describeLog(node.topic('dead').partitions[0]), { end: 6_000 });
  t.true(queuePeak() - before < 1_000 * KIB, `${queuePeak() - before} bytes`);
});

test('the windows of many queues together exceed queue memory only by a fixed amount', (t) => {
  const { node, topic, log, fill, memory, queuePeak } = setUp();
  const queues = namesAt(log, 25).map((name) => node.declare('indexed', topic, {}, name));
  for (const budget of memory.queues) Object.assign(budget, { bytesMax: 100 * KIB });
  fill(0, 1_000);
  for (const queue of queues) {
    t.not(node.acquire(queue).length, 0);
    while (node.acquire(queue).length > 0);
  }
  t.true(queuePeak() < 5_000 * KIB, `${queuePeak()} bytes`);
});

test('state that overdraws queue memory leaves a consumer its window', (t) => {
  const { node, queue, fill, memory } = setUp();
  for (const budget of memory.queues) Object.assign(budget, { bytesMax: 100 * KIB }).note(10_000 * KIB);
  fill(0, 500);
  let received = 0;
  for (let more = 1; more > 0; received += more) more = node.acquire(queue).length;
  t.is(received, 500);
});

const PARKING = { ordered: 'key', poison: 'park', deliveriesMax: 1, unackedMax: 20 } as const;

function setUpParked(kind: 'indexed' | 'partition', count: number) {
  const parts = setUp(PARKING, SHORT_RETENTION, kind);
  const { node, queue, fill } = parts;
  fill(0, count, 'broken');
  fill(count, count + 5, 'sound');
  node.settle(queue, node.acquire(queue), 'nack');
  return { ...parts, others: valuesOf(node.drain(queue)) };
}

for (const kind of ['indexed', 'partition'] as const) {
  test(`${kind} queue: a parked message holds back only its key, whose order survives`, (t) => {
    const { node, queue, others, fill, peek, trace } = setUpParked(kind, 600);
    t.deepEqual(others, numbers(600, 605));
    node.wait(10_000);
    node.powerCut();
    fill(605, 610, 'broken');
    t.like(node.report(queue), { ready: 604, parked: 1, start: 0 });
    t.deepEqual(peek(0, 1_000), [...numbers(0, 600), ...numbers(605, 610)]);
    t.like(trace(300), { state: 'waiting', reason: 'an earlier message with its key is unfinished' });
    t.is(node.call({ call: 'removeMessages', queue, positions: [300] }).count, 1);
    node.call({ call: 'unparkQueue', queue, action: 'retry' });
    t.deepEqual(valuesOf(node.drain(queue)), [...numbers(0, 300), ...numbers(301, 600), ...numbers(605, 610)]);
  });

  test(`${kind} queue: shelves and their pages survive a snapshot of the state log`, (t) => {
    const { node, topic, queue, log } = setUpParked(kind, 100);
    node.call({ call: 'declareQueue', queue, settings: { deadLetterTopic: 'dead' } });
    while (node.describeLog(log).begin === 0) {
      node.publish(topic, ['large'.padEnd(60_000)]);
      node.settle(queue, node.acquire(queue, { waitMs: 1_000 }), 'reject');
    }
    node.powerCut();
    node.call({ call: 'unparkQueue', queue, action: 'retry' });
    t.deepEqual(valuesOf(node.drain(queue)), numbers(0, 100));
  });

  test(`${kind} queue: a purge removes the messages behind a parked one`, (t) => {
    const { node, queue, fill } = setUpParked(kind, 600);
    t.is(node.call({ call: 'purgeQueue', queue }).count, 600);
    node.powerCut();
    fill(700, 702, 'broken');
    t.deepEqual(valuesOf(node.drain(queue)), ['700', '701']);
  });
}

for (const ordered of ['all', 'none'] as const)
  test(`the messages behind a parked one are delivered after the order has changed to ${ordered}`, (t) => {
    const { node, queue, fill } = setUpParked('partition', 100);
    fill(105, 110, 'sound');
    node.call({ call: 'declareQueue', queue, settings: { ordered }, reorders: true });
    node.call({ call: 'unparkQueue', queue, action: 'retry' });
    const values = valuesOf(node.drain(queue));
    t.deepEqual(ordered === 'all' ? values : values.sort((a, b) => +a - +b), [
      ...numbers(0, 100),
      ...numbers(105, 110),
    ]);
  });

for (const ordered of ['key', 'all'] as const)
  for (const state of ['parked', 'delayed', 'leased'] as const)
    test(`a shelf is delivered in order when the order changes to ${ordered} while a later message is ${state}`, (t) => {
      const { node, queue, fill, queuePeak } = setUpParked('partition', 1_000);
      fill(1_005, 1_006, 'broken');
      node.acquire(queue);
      const settings = { ordered: 'none', deliveriesMax: state === 'parked' ? 1 : 5, leaseMs: 3_600_000 } as const;
      node.call({ call: 'declareQueue', queue, settings, reorders: true });
      node.call({ call: 'unparkQueue', queue, action: 'retry' });
      const unordered = node.acquire(queue, { waitMs: 200 });
      const later = unordered.filter(({ offset }) => offset === 1_005);
      t.is(later.length, 1);
      if (state !== 'leased') node.settle(queue, later, 'nack', { delayMs: 600_000 });
      node.settle(
        queue,
        unordered.filter(({ offset }) => offset !== 1_005),
        'ack',
      );

      const before = queuePeak();
      node.call({ call: 'declareQueue', queue, settings: { ordered }, reorders: true });
      const rest = numbers(0, 1_000).filter((value) => !valuesOf(unordered).includes(value));
      t.deepEqual(valuesOf(node.drain(queue)), rest);
      t.like(node.report(queue), { ready: 0, [state]: 1 });
      t.true(queuePeak() - before < 100 * KIB, `${queuePeak() - before} bytes`);
    });

for (const seed of seedsUpTo(Number(process.env.SPILL_SEEDS ?? sized(3, 6))))
  test(`random work on a spilling queue agrees with a list, seed ${seed}`, (t) => {
    const random = new SeededRandom(seed);
    const byKey = seed % 3 > 0;
    const priorityMax = byKey ? 0 : 2;
    const settings = {
      leaseMs: 3_600_000,
      ...(byKey && { ...PARKING, unackedMax: 30 }),
      ...(priorityMax > 0 && { priorityMax }),
    };
    const { node, topic, queue, peek } = setUp(settings, SHORT_RETENTION, seed % 3 === 1 ? 'partition' : 'indexed');
    let model: { value: string; key: string; priority: number }[] = [];
    const parked = new Set<string>();
    let published = 0;
    const finish = (messages: readonly Delivery[]): void => {
      const values = new Set(valuesOf(messages));
      model = model.filter(({ value }) => !values.has(value));
    };
    const work = (mayFail: boolean): void => {
      const messages = node.acquire(queue, { messagesMax: 1 + random.below(50), waitMs: 1_000 });
      t.is(
        messages.length > 0,
        model.some(({ key }) => !parked.has(key)),
      );
      for (const [index, value] of valuesOf(messages).entries()) {
        const own = model.find((one) => one.value === value);
        const next = byKey ? model.find(({ key }) => key === own?.key) : model[index];
        t.is(value, next?.value as string);
        t.false(parked.has(own?.key as string));
      }
      const failed = messages.filter(() => mayFail && byKey && random.chance(0.1));
      const done = messages.filter((message) => !failed.includes(message));
      for (const { key } of failed) parked.add(Buffer.from(key ?? []).toString());
      if (failed.length > 0) node.settle(queue, failed, 'nack');
      if (done.length > 0) node.settle(queue, done, 'ack');
      finish(done);
    };
    const unpark = (): void => {
      node.call({ call: 'unparkQueue', queue, action: 'retry' });
      parked.clear();
    };
    for (let step = 0; step < 120; step++) {
      const choice = random.below(100);
      if (choice < 20) {
        const added = Array.from({ length: 1 + random.below(byKey ? 40 : 500) }, () => ({
          value: String(published++),
          key: String(random.below(5)),
          priority: random.below(priorityMax + 1),
        }));
        node.publish(
          topic,
          added.map(({ value, key, priority }) => content(value, key, { [PROPERTY.priority]: priority })),
        );
        model = [...model, ...added].sort((a, b) => b.priority - a.priority);
      } else if (choice < 24) node.powerCut();
      else if (choice < 30) unpark();
      else if (choice < 34) node.wait(3_000);
      else if (choice < 38) t.is(peek(0, 10_000).join(), model.map(({ value }) => value).join());
      else if (choice < 39) {
        t.is(node.call({ call: 'purgeQueue', queue }).count, model.splice(0).length);
        parked.clear();
      } else work(true);
      t.like(node.report(queue), { ready: model.length - parked.size, parked: parked.size });
    }
    for (unpark(); model.length > 0; ) work(false);
    node.powerCut();
    t.deepEqual(peek(0, 1), []);
  });
