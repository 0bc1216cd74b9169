/** Queue behaviour on a standalone node, in simulated time. */
import test from 'ava';
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { coordinatorAddress } from '../../../actors/coordinator/contract.ts';
import { queueCoordinatorAddress } from '../../../actors/queue-coordinator/contract.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { id } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { coordinatorOfScope, type QueueSettings, RELOCATION_LOG } from '../../../src/model/queues/queue.ts';
import type { TopicSettings } from '../../../src/model/topics/topic.ts';
import { DEAD_LETTER, headerText } from '../../../src/records/properties.ts';
import { content, NODE, QueueNode, valuesOf } from '../../support/delivery/queue-node.ts';
import { HOST } from '../address.ts';

const numbers = (count: number, width = 0): string[] =>
  Array.from({ length: count }, (_, index) => String(index).padEnd(width));
const SHORT_RETENTION = { keepUnconsumed: true, retentionMs: 1_000, segmentMs: 1_000 };

function setUp(
  kind: 'partition' | 'indexed',
  settings: Partial<QueueSettings> = {},
  topicSettings: Partial<TopicSettings> = {},
) {
  const node = new QueueNode();
  const topic = node.createTopic('orders', topicSettings);
  return { node, topic, queue: node.declare(kind, topic, settings) };
}

test('an invalid message does not fail the others of its batch', (t) => {
  const { node, topic, queue } = setUp(
    'partition',
    {},
    { cleanup: 'compact', batchBytesMax: 1_000, compression: 'gzip' },
  );
  const valid = content('a', 'k');
  const outcomes = node.publish(topic, [
    valid,
    'no key',
    content('x'.repeat(1_000), 'k'),
    { ...valid, partition: id(1) },
    { ...valid, timestamp: -5 },
    content('b', 'k'),
  ]);
  t.deepEqual(outcomes, [0, 'INVALID_RECORD', 'BATCH_TOO_LARGE', 'UNKNOWN_PARTITION', 'INVALID_TIMESTAMP', 1]);
  t.deepEqual(valuesOf(node.drain(queue)), ['a', 'b']);
});

for (const kind of ['partition', 'indexed'] as const) {
  test(`${kind} queue: leases, extensions and acks survive a power cut, and a stale ack is refused`, (t) => {
    const { node, topic, queue } = setUp(kind, { leaseMs: 5_000 });
    node.publish(topic, ['abandoned', 'acked', 'extended']);
    const first = node.acquire(queue);
    node.settle(queue, first.slice(1, 2), 'ack');
    node.settle(queue, first.slice(2), 'extend', { delayMs: 60_000 });
    node.powerCut();
    t.deepEqual(node.acquire(queue, { waitMs: 4_000 }), []);
    const second = node.acquire(queue, { waitMs: 2_000 });
    t.deepEqual(valuesOf(second), ['abandoned']);
    t.like(second[0], { deliveryCount: 2, redelivered: true });
    t.deepEqual(node.settle(queue, [...first, ...second], 'ack'), ['STALE_LEASE', 'STALE_LEASE', 'ok', 'ok']);
    t.like(node.report(queue), { ready: 0, leased: 0, start: 3, totals: { acked: 3, retried: 1 } });
  });

  test(`${kind} queue: a message backs off, is dead-lettered with its history, and is redriven once`, (t) => {
    const { node, topic, queue } = setUp(kind, {
      deliveriesMax: 3,
      backoff: { type: 'list', delaysMs: [1_000, 3_000] },
      deadLetterTopic: 'work.dlq',
    });
    const large = 'x'.repeat(200_000);
    node.publish(topic, [large]);
    for (const waitMs of [900, 2_900, 0]) {
      t.deepEqual(node.settle(queue, node.acquire(queue, { waitMs: 200 }), 'nack', { reason: 'no stock' }), ['ok']);
      t.deepEqual(node.acquire(queue, { waitMs }), []);
    }
    node.powerCut();
    const names = Object.values(DEAD_LETTER).filter((name) => name !== DEAD_LETTER.edited);
    const histories = node.read('work.dlq').map(({ headers }) => names.map((name) => headerText(headers, name)));
    t.deepEqual(histories, [
      ['work', 'orders', '0', '0', undefined, 'delivery-limit', 'no stock', '3', '1 no stock\n2 no stock\n3 no stock'],
    ]);
    const letters = node.declare('partition', node.topic('work.dlq'));
    const peek = () => node.call({ call: 'peekQueue', queue: letters, from: 0, messagesMax: 10 }).messages.length;
    const redrive = () =>
      node.call({ call: 'removeMessages', queue: letters, positions: [0, 7], moveTo: 'work.retry' }).count;
    t.deepEqual([peek(), redrive(), redrive(), peek()], [1, 1, 0, 0]);
    t.deepEqual(valuesOf(node.read('work.retry')), [large]);
  });

  test(`${kind} queue: a parked message holds back only its key, also after a restart`, (t) => {
    const { node, topic, queue } = setUp(kind, { ordered: 'key', poison: 'park', deliveriesMax: 1 });
    node.publish(
      topic,
      ['a1', 'a2', 'b1', 'b2'].map((value) => content(value, value[0])),
    );
    const first = node.acquire(queue);
    t.deepEqual(valuesOf(first), ['a1', 'b1']);
    node.settle(queue, first.slice(0, 1), 'nack');
    node.settle(queue, first.slice(1), 'ack');
    node.powerCut();
    t.deepEqual(valuesOf(node.drain(queue)), ['b2']);
    node.call({ call: 'declareQueue', queue, settings: { poison: 'block' } });
    node.publish(topic, [content('b3', 'b')]);
    t.deepEqual(node.drain(queue), []);
    t.is(node.call({ call: 'unparkQueue', queue, action: 'retry' }).count, 1);
    t.deepEqual(
      valuesOf(node.drain(queue)).filter((value) => value !== 'b3'),
      ['a1', 'a2'],
    );
  });

  test(`${kind} queue: expired messages are counted and dead-lettered`, (t) => {
    const { node, topic, queue } = setUp(kind, {
      messageTtlMs: 1_000,
      deadLetterTopic: 'late',
      deadLetterExpired: true,
    });
    node.publish(topic, ['old']);
    node.wait(1_100);
    t.is(node.report(queue).totals.expired, kind === 'indexed' ? 1 : 0);
    node.publish(topic, ['fresh', content('overdue', null, { 'expires-at': 5 })]);
    t.deepEqual(valuesOf(node.drain(queue)), ['fresh']);
    t.deepEqual(valuesOf(node.read('late')), ['old', 'overdue']);
    t.like(node.report(queue).totals, { expired: 2, deadLettered: 2 });
  });

  test(`${kind} queue: a disconnect returns the messages of connection-bound leases`, (t) => {
    const { node, topic, queue } = setUp(kind);
    const take = (owner: string, messagesMax: number) =>
      valuesOf(node.acquire(queue, { owner, messagesMax, leaseMs: 0, waitMs: 100 }));
    node.publish(topic, numbers(6));
    t.deepEqual(take('a', 3), ['0', '1', '2']);
    t.deepEqual(take('b', 2), ['3', '4']);
    node.call({ call: 'settle', queue, owner: 'a', settlements: [{ first: 2, last: 2, action: 'ack' }] });
    node.disconnect();
    t.deepEqual(take('c', 10), ['0', '1', '3', '4', '5']);
  });

  test(`${kind} queue: offsets that a memory topic reuses after a restart are delivered`, (t) => {
    const { node, topic, queue } = setUp(kind, {}, { engine: 'memory' });
    node.publish(topic, ['acked', 'lost']);
    node.settle(queue, node.acquire(queue).slice(0, 1), 'ack');
    node.powerCut();
    node.publish(topic, numbers(3));
    t.deepEqual(valuesOf(node.drain(queue)), numbers(3));
  });

  test(`${kind} queue: a purge spares leased messages, and a paused or limited queue holds back`, (t) => {
    const { node, topic, queue } = setUp(kind);
    node.publish(topic, numbers(1_000));
    node.acquire(queue, { messagesMax: 1 });
    t.is(node.call({ call: 'purgeQueue', queue }).count, 999);
    node.powerCut();
    t.like(node.report(queue), { ready: 0, leased: 1, totals: { dropped: 999 } });
    node.publish(topic, numbers(1_000));
    t.deepEqual(node.acquire(queue, { declare: { settings: { paused: true } }, waitMs: 500 }), []);
    node.call({ call: 'declareQueue', queue, settings: { paused: false, messagesPerSecondMax: 20 } });
    for (const until = node.world.clock.now() + 5_000; node.world.clock.now() < until; )
      node.settle(queue, node.acquire(queue, { waitMs: 100 }), 'ack');
    t.true(Math.abs(node.report(queue).totals.acked - 100) < 10);
  });

  test(`${kind} queue: at unconsumedBytesMax the oldest messages become dead letters`, (t) => {
    const { node, topic, queue } = setUp(
      kind,
      { deadLetterTopic: 'dropped' },
      { ...SHORT_RETENTION, unconsumedBytesMax: 2_500, unconsumedOverflow: 'drop-oldest' },
    );
    for (const value of numbers(8, 1_000)) {
      node.publish(topic, [value]);
      node.wait(3_000);
    }
    t.like(node.describeLog(topic.partitions[0]), { begin: 5 });
    t.deepEqual(valuesOf([...node.read('dropped'), ...node.drain(queue)]), numbers(8, 1_000));
  });
}

test('higher priorities overtake a backlog, and a length limit drops the oldest of the lowest', (t) => {
  const { node, topic, queue } = setUp('indexed', { priorityMax: 5, lengthMax: 600 });
  node.publish(topic, [
    ...numbers(600),
    content('high', null, { priority: 3 }),
    content('highest', null, { priority: 99 }),
  ]);
  t.like(node.report(queue), { ready: 600, totals: { dropped: 2 } });
  node.powerCut();
  t.deepEqual(valuesOf(node.drain(queue)), ['highest', 'high', ...numbers(600).slice(2)]);
});

test('a full queue tells the publisher which messages it refused', (t) => {
  const { node, topic, queue } = setUp('indexed', {
    lengthBytesMax: 2,
    overflow: 'reject-publish-dlx',
    deadLetterTopic: 'refused',
  });
  const { outcomes } = node.call({
    call: 'enqueue',
    queue,
    messages: numbers(3).map((value) => ({ topic: topic.id, ...content(value) })),
  });
  t.like(outcomes, [{ offset: 0 }, { offset: 1 }, { fault: { code: 'QUEUE_FULL' } }]);
  t.deepEqual([valuesOf(node.drain(queue)), valuesOf(node.read('refused'))], [['0', '1'], ['2']]);
});

test('a binding covers added partitions and ends with its topic', (t) => {
  const { node, topic, queue } = setUp('indexed');
  node.ask(catalogAddress(NODE), { type: 'alter', name: 'orders', partitions: 2, settings: {} });
  node.publish(topic, [{ ...content('a'), partition: id(1) }]);
  t.deepEqual(valuesOf(node.drain(queue)), ['a']);
  node.publish(topic, ['b']);
  t.is(node.report(queue).ready, 1);
  node.ask(catalogAddress(NODE), { type: 'remove', name: 'orders' });
  t.deepEqual(node.drain(queue), []);
  t.like(node.report(queue), { bindings: { length: 0 }, totals: { dropped: 1 } });
});

test('state survives a snapshot of the state log', (t) => {
  const { node, topic, queue } = setUp('indexed', { deadLetterTopic: 'work.dlq' });
  node.publish(topic, ['leased']);
  const leased = node.acquire(queue);
  node.publish(topic, [...numbers(80, 60_000), ...numbers(700)]);
  for (let count = 0; count < 80; count++) node.settle(queue, node.acquire(queue, { messagesMax: 1 }), 'reject');
  t.true(node.describeLog(coordinatorOfScope('work')).begin > 0);
  node.powerCut();
  t.deepEqual(node.settle(queue, leased, 'ack'), ['ok']);
  t.deepEqual(valuesOf(node.drain(queue)), numbers(700));
  t.deepEqual(
    valuesOf(node.read('work.dlq')).map((value) => value.trim()),
    numbers(80),
  );
});

test("a message that is confirmed during another client's bind survives a power cut", (t) => {
  const node = new QueueNode();
  const log = coordinatorOfScope('work');
  const topics = [node.createTopic('even'), node.createTopic('odd')];
  const topic = topics.find(({ partitions }) => Number(partitions[0]) % 2 !== log % 2)?.id ?? id(0);
  for (const one of topics) node.publish(one, ['earlier']);
  const queue = { name: 'work' };
  node.call({ call: 'declareQueue', queue });
  const slow = node.world.disk(HOST).faults.add({
    operations: ['write'],
    path: (path) => path.includes(`journal/${log % 2}-`),
    effect: { kind: 'slow', ms: 2_000 },
  });
  node.send(queueCoordinatorAddress(NODE, log), { type: 'queueRequest', ask: { call: 'bind', queue, topic } });
  node.wait(100);
  t.like(node.call({ call: 'enqueue', queue, messages: [{ topic, ...content('job') }] }).outcomes, [{ offset: 1 }]);
  slow.remove();
  node.powerCut();
  t.deepEqual(valuesOf(node.drain(queue)), ['job']);
});

test('a failed write of the state log loses no message', (t) => {
  const { node, topic, queue } = setUp('indexed');
  node.publish(topic, numbers(3));
  node.world.disk(HOST).faults.add({ operations: ['write'], effect: { kind: 'error', code: 'ENOSPC' }, times: 1 });
  node.wait(5_000);
  t.deepEqual(valuesOf(node.drain(queue)), numbers(3));
});

test('retention waits for queues and groups, and a partition at its limit refuses messages', (t) => {
  const { node, topic, queue } = setUp('partition', {}, { ...SHORT_RETENTION, unconsumedBytesMax: 5_000 });
  const commit = (offset: number): unknown =>
    node.ask(coordinatorAddress(NODE, coordinatorOf('group')), {
      type: 'ask',
      client: '',
      host: '',
      openedAt: 0,
      ask: {
        call: 'commit',
        group: 'group',
        member: '',
        epoch: -1,
        offsets: [{ topic: topic.id, partition: 0, offset }],
      },
    });
  const beginLater = (): number => {
    node.wait(10_000);
    return node.describeLog(topic.partitions[0]).begin;
  };
  node.publish(topic, numbers(10, 1_000));
  t.is(beginLater(), 0);
  t.deepEqual(node.publish(topic, ['a']), ['QUEUE_FULL']);
  commit(9);
  t.is(node.drain(queue).length, 10);
  t.is(beginLater(), 0);
  t.deepEqual(node.publish(topic, ['a']), [10]);
  commit(11);
  t.is(beginLater(), 10);
});

test('a forgotten message is relocated, keeps its origin, and its copy is deleted after the ack', (t) => {
  const { node, topic, queue } = setUp('indexed', {}, SHORT_RETENTION);
  node.publish(topic, numbers(50, 100));
  const messages = node.acquire(queue);
  node.settle(queue, messages.slice(7, 8), 'release');
  node.settle(queue, messages, 'ack');
  node.wait(10_000);
  t.like(node.describeLog(topic.partitions[0]), { begin: 50 });
  node.powerCut();
  const relocated = node.drain(queue);
  t.deepEqual(valuesOf(relocated), valuesOf(messages.slice(7, 8)));
  t.like(relocated[0], { topic: topic.id, offset: 7, timestamp: messages[7]?.timestamp, headers: { length: 0 } });
  node.wait(1_000_000);
  t.like(node.describeLog(RELOCATION_LOG), { begin: 1, end: 1 });
});

test('leases can fill queue memory, which refuses declarations, but a backlog cannot', (t) => {
  const node = new QueueNode({ queueBudget: new HeapBudget(15_000) });
  const topic = node.createTopic('orders');
  const queue = node.declare('indexed', topic);
  node.publish(topic, numbers(5_000));
  t.is(node.report(queue).ready, 5_000);
  node.declare('indexed', topic, {}, 'second');
  node.acquire(queue, { messagesMax: 100 });
  t.throws(() => node.declare('indexed', topic, {}, 'third'), { message: /^QUEUE_FULL/ });
  node.publish(topic, numbers(200));
  t.is(node.drain(queue).length, 5_100);
});

test('invalid requests name the field', (t) => {
  const { node, topic, queue } = setUp('partition');
  t.throws(() => node.acquire({ name: 'missing' }), { message: /^UNKNOWN_QUEUE/ });
  t.throws(() => node.acquire(queue, { messagesMax: 0 }), { message: /messagesMax must be/ });
  t.throws(() => node.call({ call: 'resetQueue', queue, to: 5 }), { message: /^OFFSET_OUT_OF_RANGE/ });
  t.throws(
    () => node.call({ call: 'settle', queue, owner: 'a', settlements: [{ first: 0, last: 2 ** 50, action: 'ack' }] }),
    { message: /number of settled messages/ },
  );
  for (const settings of [
    { leaseMs: 0 },
    { ordered: 'key' },
    { lengthMax: 1 },
    { deadLetterTopic: 'orders' },
    { backoff: { type: 'list', delaysMs: [] } },
  ] as const)
    t.throws(() => node.declare('partition', topic, settings), {
      message: new RegExp(`^INVALID_SETTING.*${Object.keys(settings)}`),
    });
});

test('a value whose fields the filter cannot read becomes a dead letter, unless it has none', (t) => {
  const node = new QueueNode();
  const topic = node.createTopic('orders', { batchBytesMax: 6 * MIB });
  const filter = '$.n = 1';
  const queue = node.declare('partition', topic, { filter, deadLetterTopic: 'dead' });
  const other = node.declare('partition', topic, { filter }, 'other');
  const large = `{"n":1,"text":"${'x'.repeat(4 * MIB)}"}`;
  const deep = `{"n":1,"list":${'['.repeat(200)}${']'.repeat(200)}}`;
  for (const value of [large, deep, '\0\0\0\0\x07a', '[INFO] text', '{"n":2}', '{"n":1}']) node.publish(topic, [value]);
  for (const one of [queue, other]) t.deepEqual(valuesOf(node.drain(one)), ['{"n":1}']);
  const errors = node.read('dead').map(({ headers }) => headerText(headers, DEAD_LETTER.error));
  t.is(errors.length, 3);
  t.regex(errors.join(), /the limit is 4194304,.*levels of nesting.*schema 7 is not in the registry/);
});
