/** The catalog and metadata caches on the real actor kernel: response ordering, propagation to shards and recovery. */
import test from 'ava';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { type Answer, StateWorld } from '../../support/actors/state-world.ts';

const create = (name: string, rest: Record<string, unknown> = {}): Answer =>
  ({ type: 'create', name, settings: {}, onDemand: false, ...rest }) as Answer;
const topicOf = (answer: Answer | undefined): Topic => answer?.topic as Topic;
const codeOf = (answer: Answer | undefined): unknown => (answer?.fault as { code?: string } | undefined)?.code;

test('a topic is usable on every shard once its creation is acknowledged', (t) => {
  const world = new StateWorld({ shards: 3 });
  const created = world.asker.ask('catalog', create('orders', { partitions: 5 }));
  t.is(created?.type, 'changed');
  for (const [shard, asker] of world.askers.entries()) {
    const found = asker.ask(`metadata-cache/${shard}`, { type: 'resolve', topic: 'orders', create: false });
    t.deepEqual(found?.topic, created?.topic);
  }
  t.deepEqual(topicOf(created).partitions.length, 5);
});

test('a change is neither published nor acknowledged before it commits', (t) => {
  const world = new StateWorld({ shards: 2 });
  world.log(0).hold = true;
  const request = world.asker.send('catalog', create('orders'));
  world.settle();
  t.is(world.asker.answer(request), undefined);
  t.is(
    codeOf(world.asker.ask('metadata-cache/0', { type: 'resolve', topic: 'orders', create: false })),
    'UNKNOWN_TOPIC',
  );
  world.log(0).release();
  world.settle();
  t.is(world.asker.answer(request)?.type, 'changed');
});

test('deleted topics do not come back, and their ids are not used again after a restart', (t) => {
  const world = new StateWorld();
  const first = world.asker.ask('catalog', create('orders'))?.topic as Topic;
  t.is(world.asker.ask('catalog', { type: 'remove', name: 'orders' })?.type, 'changed');
  const again = world.restart();
  t.is(
    codeOf(again.asker.ask('metadata-cache/0', { type: 'resolve', topic: 'orders', create: false })),
    'UNKNOWN_TOPIC',
  );
  const second = again.asker.ask('catalog', create('orders'))?.topic as Topic;
  t.true(second.id > first.id);
  t.true((second.partitions[0] ?? 0) > (first.partitions.at(-1) ?? 0));
});

test('a full disk rejects changes without side effects, and writes resume when space is freed', (t) => {
  const world = new StateWorld();
  world.asker.ask('catalog', create('before'));
  const fault = { code: 'DISK_FULL', message: 'full', retryable: true, hint: '' } as const;
  world.log(0).refuse = fault;
  t.is(codeOf(world.asker.ask('catalog', create('orders'))), 'DISK_FULL');
  const { appends } = world.log(0);
  t.is(codeOf(world.asker.ask('catalog', create('others'))), 'DISK_FULL');
  t.is(world.log(0).appends, appends, 'not every request tries the disk');
  t.is(world.asker.ask('metadata-cache/0', { type: 'resolve', topic: 'before', create: false })?.type, 'resolved');
  world.advance(10_000);
  world.log(0).refuse = null;
  world.advance(10_000);
  const created = world.asker.ask('catalog', create('orders'));
  t.is(created?.type, 'changed', 'the refused creation has left no topic of that name');
});

test('a dead metadata cache does not delay changes, and catches up after its restart', (t) => {
  const world = new StateWorld({ shards: 2 });
  world.world.shards.kill(1, () => {});
  const created = world.asker.ask('catalog', create('orders'));
  t.is(created?.type, 'changed');
  world.world.shards.replace(1);
  world.advance(1_000);
  const found = world.askers[1]?.ask('metadata-cache/1', { type: 'resolve', topic: 'orders', create: false });
  t.deepEqual(found?.topic, created?.topic);
});

test('concurrent auto-creations of one name create one topic', (t) => {
  const world = new StateWorld({ shards: 2 });
  const atStart = world.log(0).appends;
  const requests = world.askers.map((asker, shard) =>
    Array.from({ length: 20 }, () =>
      asker.send(`metadata-cache/${shard}`, { type: 'resolve', topic: 'new', create: true }),
    ),
  );
  world.settle();
  const topics = world.askers.flatMap((asker, shard) =>
    requests[shard]?.map((request) => asker.answer(request)?.topic),
  );
  t.is(topics.length, 40);
  t.is(new Set(topics.map((topic) => (topic as Topic).id)).size, 1);
  t.is(world.log(0).appends - atStart, 1);
});

test('without topics.autoCreate a look-up names the setting', (t) => {
  const world = new StateWorld({ autoCreate: false });
  const answer = world.asker.ask('metadata-cache/0', { type: 'resolve', topic: 'new', create: true });
  t.is(codeOf(answer), 'UNKNOWN_TOPIC');
  t.regex(JSON.stringify(answer), /topics\.autoCreate/);
});

test('producer ids are unique across restarts and are reserved in blocks', (t) => {
  const world = new StateWorld();
  const atStart = world.log(0).appends;
  const ids = new Set<unknown>();
  for (let n = 0; n < 1_500; n++) ids.add(world.asker.ask('catalog', { type: 'producer' })?.producerId);
  t.is(ids.size, 1_500);
  t.is(world.log(0).appends - atStart, 2);
  const after = world.restart().asker.ask('catalog', { type: 'producer' })?.producerId;
  t.false(ids.has(after));
});

test('subscribers and partitions are notified of topic changes and deletion', (t) => {
  const world = new StateWorld();
  const { asker } = world;
  const topic = asker.ask('catalog', create('orders', { partitions: 1 }))?.topic as Topic;
  asker.ask('metadata-cache/0', { type: 'resolve', topic: topic.id, create: false });
  asker.ask('metadata-cache/0', { type: 'subscribePartition', partition: topic.partitions[0] });
  asker.ask('catalog', { type: 'alter', name: 'orders', partitions: 3, settings: { retentionMs: 60_000 } });
  asker.ask('catalog', { type: 'remove', name: 'orders' });
  const pushed = asker.heard.filter((message) => !('request' in message)).map((message) => message.type);
  t.deepEqual(pushed, ['configure', 'configure', 'topicChanged', 'gone', 'topicGone']);
});

// The larger case sends a full snapshot, which does not fit this harness's cross-shard rings.
for (const [count, shards] of [
  [1, 2],
  [150, 1],
] as const)
  test(`${count} topics inherit a changed default on all shards before it is acknowledged`, (t) => {
    const world = new StateWorld({ shards });
    const { asker } = world;
    let last = '';
    for (let each = 0; each < count; each++) {
      last = `orders-${each}`;
      const topic = topicOf(asker.ask('catalog', create(last, { partitions: 1 })));
      asker.ask('metadata-cache/0', { type: 'subscribePartition', partition: topic.partitions[0] });
    }
    const change = { scope: 'all', settings: { retentionMs: 5_000 } };
    const request = asker.send('catalog', { type: 'alterDefaults', change, validateOnly: false });
    world.settle();
    t.is(asker.answer(request)?.type, 'defaults');
    for (const [shard, one] of world.askers.entries()) {
      const found = one.ask(`metadata-cache/${shard}`, { type: 'resolve', topic: last, create: false });
      t.like(topicOf(found).settings, { retentionMs: 5_000 });
    }
    const told = asker.heard.filter(({ type }) => type === 'configure').slice(-count);
    t.is(told.length, count);
    for (const { settings } of told) t.like(settings, { retentionMs: 5_000 });
  });

test('an unknown partition is reported as deleted, after a delay if its topic may be new', (t) => {
  const world = new StateWorld();
  const { asker } = world;
  const topic = asker.ask('catalog', create('orders', { partitions: 2 }))?.topic as Topic;
  asker.ask('catalog', { type: 'remove', name: 'orders' });
  asker.ask('metadata-cache/0', { type: 'subscribePartition', partition: topic.partitions[0] });
  t.deepEqual(asker.heard.at(-1), { type: 'gone' });
  const before = asker.heard.length;
  asker.ask('metadata-cache/0', { type: 'subscribePartition', partition: (topic.partitions[1] ?? 0) + 1 });
  t.is(asker.heard.length, before, 'it waits');
  const later = asker.ask('catalog', create('later', { partitions: 1 }))?.topic as Topic;
  t.is(later.partitions[0], ((topic.partitions[1] ?? 0) + 1) as never);
  t.is(asker.heard.find((message) => message.topic === later.id)?.type, 'configure');
  asker.ask('metadata-cache/0', { type: 'subscribePartition', partition: 1_000 });
  world.advance(4_000);
  t.is(asker.heard.filter(({ type }) => type === 'gone').length, 1);
  world.advance(2_000);
  t.is(asker.heard.filter(({ type }) => type === 'gone').length, 2, 'its topic was not published in time');
});

test('state survives crashes of the catalog, its log and a metadata cache', (t) => {
  const world = new StateWorld({ shards: 2 });
  const { asker } = world;
  asker.ask('catalog', create('one'));
  asker.send('partition/0', { type: 'crash' });
  world.advance(1_000);
  t.is(asker.ask('catalog', create('two'))?.type, 'changed');
  asker.send('catalog', { type: 'nonsense' });
  world.advance(1_000);
  t.is(asker.ask('catalog', create('three'))?.type, 'changed');
  world.askers[1]?.send('metadata-cache/1', { type: 'nonsense' });
  world.settle();
  const request = asker.send('catalog', create('four'));
  world.advance(1_000);
  t.is(asker.answer(request)?.type, 'changed');
  const list = world.askers[1]?.ask('metadata-cache/1', { type: 'list' });
  t.deepEqual(
    ((list?.topics ?? []) as Topic[]).map(({ name }) => name),
    ['one', 'two', 'three', 'four'],
  );
});

test('an append in flight during a catalog crash is included in the replay', (t) => {
  const world = new StateWorld();
  world.log(0).hold = true;
  world.asker.send('catalog', create('orders'));
  world.settle();
  world.asker.send('catalog', { type: 'nonsense' });
  world.advance(100);
  world.log(0).release();
  world.advance(1_000);
  t.is(codeOf(world.asker.ask('catalog', create('orders'))), 'TOPIC_EXISTS');
});

test('invalid requests are rejected with specific fault codes', (t) => {
  const { asker } = new StateWorld();
  const cases: readonly [Answer, string][] = [
    [create('../x'), 'INVALID_NAME'],
    [create('a'.repeat(10_000)), 'INVALID_NAME'],
    [create('__callboard_mine'), 'TOPIC_INTERNAL'],
    [create('x', { partitions: 0 }), 'INVALID_SETTING'],
    [create('x', { partitions: 1e9 }), 'INVALID_SETTING'],
    [create('x', { settings: { retentionMs: 'long' } }), 'INVALID_SETTING'],
    [create('x', { settings: { constructor: 1 } }), 'INVALID_SETTING'],
    [{ type: 'alter', name: 'x', settings: {} } as Answer, 'UNKNOWN_TOPIC'],
    [{ type: 'remove', name: 'constructor' } as Answer, 'UNKNOWN_TOPIC'],
  ];
  for (const [message, code] of cases) t.is(codeOf(asker.ask('catalog', message)), code);
  for (const name of ['__proto__', 'constructor', 'toString', '__debezium-heartbeat.shop'])
    t.is(asker.ask('catalog', create(name))?.type, 'changed', name);
});

test('metadata caches do not resubscribe during shutdown', (t) => {
  const { world } = new StateWorld({ shards: 2 });
  world.clock.settle();
  const left: string[][] = [];
  world.shards.shard(0).drain(3, 60_000, (names) => left.push(names));
  world.clock.advance(1_000);
  t.deepEqual(left, [[]]);
  for (const shard of [0, 1]) t.like(world.undeliverable(shard), { total: 0 });
});

test('orphaned partition ids are not reused, even if the log rejects writes at first', (t) => {
  const world = new StateWorld();
  const { disk } = world.world;
  world.asker.ask('catalog', create('before'));
  disk.entries = [{ name: '100', kind: 'directory' }];
  world.log(0).refuse = { code: 'DISK_FULL', message: 'full', retryable: true, hint: '' };
  world.asker.send('catalog', { type: 'nonsense' });
  world.advance(1_000);
  t.deepEqual(
    disk.pending.map(({ what }) => what),
    ['rename'],
  );
  disk.entries = [];
  disk.finishAll();
  world.settle();
  disk.finishAll();
  world.advance(10_000);
  t.is(world.asker.ask('metadata-cache/0', { type: 'resolve', topic: 'before', create: false })?.type, 'resolved');
  world.log(0).refuse = null;
  world.advance(10_000);
  t.true((topicOf(world.asker.ask('catalog', create('next'))).partitions[0] ?? 0) > 100);
});
