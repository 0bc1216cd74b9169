/** A keyed topic loses the record under a source key's former key, and no other. */

import { setTimeout } from 'node:timers/promises';
import test from 'ava';
import fc from 'fast-check';
import { helpersOf, startConnectorCluster, startConnectors } from '../../../support/connectors/harness.ts';
import { folderFor } from '../../../support/connectors/peers.ts';
import { framed } from '../../../support/filters/framed.ts';
import { LONG } from '../../../support/long.ts';
import { site } from '../../../support/mirror/support.ts';
import { callboard } from '../../../support/node.ts';

const SETTINGS = { 'topics.autoCreate': false, 'topics.engine': 'local' } as const;
const COMPACT = { settings: { cleanup: 'compact' } } as const;
const ruleTo = (topic: object) => ({ from: { topic: 'in' }, to: { topic }, backoff: '50ms' });

/** The latest values by topic and key. */
async function stateOf({ readAll }: ReturnType<typeof helpersOf>, ...topics: string[]) {
  const state = new Map<string, string | null>();
  for (const topic of topics) for (const one of await readAll(topic)) state.set(`${topic} ${one.key}`, one.text());
  return Object.fromEntries([...state].filter(([, value]) => value !== null));
}

test('random changes of keys and routes leave the state of a model, also after a restart', async (t) => {
  const rule = { ...ruleTo({ name: 'out.*', route: 'site', key: '$result.id' }), where: '$.n >= 0', map: 'items' };
  const node = await startConnectors(t, { c: rule }, SETTINGS);
  const { admin, producer, status } = node;
  for (const name of ['out.a', 'out.b'])
    await admin.createTopic(name, { partitions: 2, settings: { cleanup: 'compact', batchBytesMax: 1_024 } });
  await admin.createTopic('in', COMPACT);
  const change = fc.record({
    key: fc.constantFrom(...'klmnop'),
    site: fc.constantFrom('a', 'b'),
    ids: fc.uniqueArray(fc.nat(5), { minLength: 1, maxLength: 2 }),
    kind: fc.constantFrom('write', 'write', 'write', 'filtered', 'refused', 'tombstone'),
  });
  const model = new Map<string, string[][]>();
  let n = 0;
  for (let round = 0; round < 8; round++) {
    const messages = fc.sample(change, { seed: round, numRuns: round % 2 ? 5 : 40 }).map(({ key, site, ids, kind }) => {
      const items = ids.map((id) => ({ id, n, pad: 'x'.repeat(kind === 'refused' ? 2_000 : 0) }));
      if (kind !== 'refused') model.delete(key);
      if (kind === 'write')
        model.set(
          key,
          items.map((item) => [`out.${site} ${item.id}`, JSON.stringify(item)]),
        );
      n++;
      return {
        topic: 'in',
        key,
        value: kind === 'tombstone' ? null : JSON.stringify({ site, items, n: kind === 'filtered' ? -1 : n }),
      };
    });
    if (round === 5) await admin.pauseConnector('c');
    await producer.sendBatch(messages);
    if (round === 5) await admin.resumeConnector('c');
    await node.caughtUp('c');
    t.deepEqual(await stateOf(node, 'out.a', 'out.b'), Object.fromEntries([...model.values()].flat()));
  }
  await status('c', ({ written, filtered, deadLetters }) => written + filtered + deadLetters === n);
});

test('a redrive does not bring a former key back, and a plain topic keeps them by default', async (t) => {
  const node = await startConnectors(t, {
    c: { ...ruleTo({ name: 'moved', key: 'id', keyed: true, formerKeys: 'delete' }), map: '$' },
    plain: { ...ruleTo({ name: 'kept', key: 'id', keyed: true }), map: '$' },
  });
  const early = (id: number) => framed(1, Buffer.from(`{"id":${id}}`));
  const versions = [
    ['a', '{"id":1.0}'],
    ['a', early(2)],
    ['a', '{"id":3}'],
    ['b', '{"id":4}'],
    ['b', early(5)],
    ['c', '{"id":6}'],
    ['c', early(7)],
    ['d', '{"id":7,"by":"d"}'],
    ['e', early(8)],
    ['f', '{"id":8}'],
    ['f', '{"id":9}'],
  ] as const;
  await node.producer.sendBatch(versions.map(([key, value]) => ({ topic: 'in', key, value })));
  for (const name of ['c', 'plain']) await node.deadLetters(name, 4);
  await node.register('any', {}, 'JSON');
  await node.redrive('c');
  await node.status('c', ({ written, filtered }) => written + filtered === 11);
  t.deepEqual(Object.keys(await stateOf(node, 'moved', 'kept')), [
    ...[3, 7, 8, 9, 5].map((id) => `moved ${id}`),
    ...[1, 3, 4, 6, 7, 8, 9].map((id) => `kept ${id}`),
  ]);
  t.like(await stateOf(node, 'moved'), { 'moved 7': '{"id":7,"by":"d"}' });
  await node.producer.sendBatch([
    { topic: 'in', key: 'd', value: null },
    { topic: 'in', value: '{"id":7}' },
  ]);
  t.regex(`${(await node.deadLetters('c', 5))[4]?.header('dlq.error')}`, /has no key/);
  await node.caughtUp('c');
  t.like(await stateOf(node, 'moved'), { 'moved 7': '{"id":7}' });
});

test('a partition that is read late leaves the record of the key that has taken its place', async (t) => {
  const node = await startConnectors(t, { c: ruleTo({ name: 'out', key: 'email' }) }, SETTINGS);
  for (const name of ['out', 'in']) await node.admin.createTopic(name, { partitions: 2, ...COMPACT });
  const put = async (partition: number, key: string, email: string) => {
    const value = JSON.stringify({ key, email });
    await node.producer.send({ topic: 'in', partition, key, value, timestamp: 5 + partition, headers: { time: key } });
    await node.caughtUp('c');
  };
  await put(1, 'new', 'x');
  await put(0, 'old', 'x');
  await node.admin.pauseConnector('c');
  await node.admin.resumeConnector('c');
  await node.admin.alterTopic('out', { settings: { cleanup: 'compact,delete', retentionMs: 9e12 } });
  await put(0, 'old', 'y');
  const [first, , last] = (await node.readAll('out')).filter(({ key }) => `${key}` === 'x');
  t.deepEqual([last?.value, last?.timestamp, last?.headers], [first?.value, 6, first?.headers]);
  t.like((await node.admin.describeTopic('plugin.connector-c.state')).topic.settings, { retentionMs: 9e12 });
  // The first tombstone changes nothing in the target, but the second depends on it.
  await put(1, 'new', 'y');
  for (const [partition, key] of ['old', 'new'].entries()) {
    await node.producer.send({ topic: 'in', partition, key, value: null });
    await node.caughtUp('c');
  }
  t.deepEqual(await stateOf(node, 'out'), {});
});

test('a key that another partition takes at the same moment is not deleted', async (t) => {
  const connectors = { c: ruleTo({ name: 'out', key: 'id' }) };
  const world = LONG ? await startConnectorCluster(t, connectors) : await startConnectors(t, connectors, SETTINGS);
  for (const name of ['out', 'in']) await world.admin.createTopic(name, { partitions: 3, ...COMPACT });
  const count = LONG ? 6_000 : 30;
  for (let round = 0; round < 8; round++) {
    // Each source key takes the key that its neighbour leaves.
    const values = Array.from({ length: count }, (_, index) => `{"id":${index + round},"round":${round}}`);
    await world.producer.sendBatch(
      values.map((value, index) => ({ topic: 'in', partition: index % 3, key: `k${index}`, value })),
    );
    await world.caughtUp('c');
    t.deepEqual(Object.values(await stateOf(world, 'out')).sort(), values.sort());
  }
  t.like(await world.status('c', ({ written }) => written >= 8 * count), { written: 8 * count, deadLetters: 0 });
});

test('after the target has grown, tombstones reach their records and spare a shared key', async (t) => {
  const node = await startConnectors(t, { c: ruleTo({ name: 'out', key: 'id' }) }, SETTINGS);
  await node.admin.createTopic('out', { partitions: 2, ...COMPACT });
  await node.admin.createTopic('in', COMPACT);
  const twelve = (prefix: string) => Array.from({ length: 12 }, (_, index) => `${prefix}${index}`);
  // A compacted topic with moved keys comes from an earlier release or a mirror. Later timestamps let the test make one.
  const timestamp = Date.now() + 600_000;
  const put = async (ids: Record<string, string>) => {
    for (const [by, prefix] of Object.entries(ids))
      await node.producer.sendBatch(
        twelve(prefix).map((id, index) => ({
          topic: 'in',
          timestamp,
          key: by + index,
          value: JSON.stringify({ id, by }),
        })),
      );
    await node.caughtUp('c');
  };
  await put({ a: 'shared', c: 'once', d: 'twice' });
  await node.admin.alterTopic('out', { partitions: 3, settings: { cleanup: 'delete' } });
  await node.admin.alterTopic('out', COMPACT);
  await put({ b: 'shared', d: 'twice' });
  await node.admin.pauseConnector('c');
  await node.admin.resumeConnector('c');
  t.false((await node.readAll('out')).some(({ value }) => value === null));
  await put({ a: 'a', c: 'c', d: 'd' });
  const latest = [...new Map((await node.readAll('out')).map((one) => [`${one.partition} ${one.key}`, one])).values()];
  const keys = (isDeleted: boolean) =>
    [...new Set(latest.filter(({ value }) => (value === null) === isDeleted).map(({ key }) => `${key}`))].sort();
  t.deepEqual(
    [keys(true), keys(false)],
    [['once', 'twice'].flatMap(twelve).sort(), ['shared', ...'acd'].flatMap(twelve).sort()],
  );
  for (const one of latest) if (`${one.key}`.startsWith('shared')) t.like(one.json(), { by: 'b' });
  await put({ b: 'b' });
  const left = new Map((await node.readAll('out')).map((one) => [`${one.partition} ${one.key}`, one.value]));
  t.deepEqual(
    [...left].filter(([place, value]) => place.includes('shared') && value !== null),
    [],
  );
});

/** Sends each source key with the target key that it has now. */
const move = ({ producer }: ReturnType<typeof helpersOf>, topic: string, ...moves: string[]) =>
  producer.sendBatch(moves.map(([key = '', id]) => ({ topic, key, value: JSON.stringify({ id, by: key }) })));

test("another writer's later record is neither deleted nor replaced", async (t) => {
  const rule = { ...ruleTo({ name: 'out', key: 'id' }), map: 'by' };
  const node = await startConnectors(t, { c: rule, other: { ...rule, from: { topic: 'in2' } } }, SETTINGS);
  const { admin, producer, caughtUp } = node;
  for (const name of ['out', 'in', 'in2']) await admin.createTopic(name, COMPACT);
  await producer.send({ topic: 'out', key: '6', value: 'earlier' });
  await move(node, 'in', 'a1', 'b2', 'c2', 'd3', 'e4', 'f5', 'g6', 'h7');
  await caughtUp('c');
  // The client copies the connector's headers, and the other connector writes an equal value.
  const headers = (await node.readAll('out'))[1]?.headers ?? [];
  await producer.sendBatch([...'1245'].map((key) => ({ topic: 'out', key, value: 'client', headers })));
  await move(node, 'in2', 'd3');
  await caughtUp('other');
  await move(node, 'in', 'a0', 'c0', 'e4', 'e0', 'f5', 'g0');
  await caughtUp('c');
  const kept = { 'out 1': 'client', 'out 2': 'client', 'out 3': 'd' };
  t.deepEqual(await stateOf(node, 'out'), { ...kept, 'out 0': 'g', 'out 5': 'f', 'out 7': 'h' });
  await admin.pauseConnector('c');
  await admin.resumeConnector('c');
  await move(node, 'in', 'b0', 'd0', 'f0', 'h0');
  await caughtUp('c');
  t.deepEqual(await stateOf(node, 'out'), { ...kept, 'out 0': 'h' });
  // An open transaction holds back only a change of its own key, and counts only if it commits.
  await move(node, 'in', 'i8', 'j9');
  await caughtUp('c');
  const writer = node.client.transactionalProducer({ transactionalId: 'client' });
  const during = (key: string, by: string, end: () => void) =>
    writer.transaction(async (tx) => {
      await tx.send({ topic: 'out', key, value: 'client' });
      await move(node, 'in', 'k7', 'k0');
      await caughtUp('c');
      await move(node, 'in', `${by}0`);
      await setTimeout(300);
      t.is((await node.status('c')).lag, 1);
      end();
    });
  await during('8', 'i', () => undefined);
  await t.throwsAsync(
    during('9', 'j', () => {
      throw new Error('abort');
    }),
    { message: 'abort' },
  );
  await caughtUp('c');
  t.deepEqual(await stateOf(node, 'out'), { ...kept, 'out 0': 'j', 'out 8': 'client' });
});

test('another writer keeps the keys that it takes while the connector leaves them', async (t) => {
  const node = await startConnectors(t, { c: ruleTo({ name: 'out', key: 'id' }) }, SETTINGS);
  for (const name of ['out', 'in']) await node.admin.createTopic(name, COMPACT);
  const keys = Array.from({ length: 200 }, (_, index) => `${index}`);
  await node.producer.sendBatch(keys.map((key) => ({ topic: 'in', key, value: `{"id":${key}}` })));
  await node.caughtUp('c');
  await node.producer.sendBatch(keys.map((key) => ({ topic: 'in', key, value: null })));
  for (const key of keys) await node.producer.send({ topic: 'out', key, value: 'client' });
  await node.caughtUp('c');
  t.is(Object.keys(await stateOf(node, 'out')).length, keys.length);
  const { written, filtered } = await node.status('c', (one) => one.written + one.filtered >= 2 * keys.length);
  t.is(written + filtered, 2 * keys.length);
});

test('a version whose derived record is refused does not count for later ones', async (t) => {
  const rule = { ...ruleTo({ name: 'out.*', route: 'id', key: '"k"' }), map: 'by' };
  const node = await startConnectors(t, { c: rule }, SETTINGS);
  const topics = [...'12345'].map((id) => `out.${id}`);
  for (const name of [...topics, 'in']) await node.admin.createTopic(name, COMPACT);
  const headers = { pad: 'x'.repeat(2_000) };
  const small = (key: string, id: number) => ({ topic: 'in', key, value: JSON.stringify({ id, by: key }) });
  await node.producer.sendBatch([small('a', 1), { ...small('b', 4), headers }, small('c', 4)]);
  await node.caughtUp('c');
  for (const name of ['out.1', 'out.4']) await node.admin.alterTopic(name, { settings: { batchBytesMax: 1_024 } });
  // The first tombstone of a is too large, and so is the record of b that c uncovers.
  await node.producer.sendBatch([{ ...small('a', 2), headers }, small('c', 5), small('a', 3), small('b', 2)]);
  await node.caughtUp('c');
  t.deepEqual(await stateOf(node, ...topics), { 'out.2 k': 'b', 'out.3 k': 'a', 'out.4 k': 'c' });
  for (const letter of await node.deadLetters('c', 2)) t.regex(`${letter.header('dlq.error')}`, /batchBytesMax of out/);
  await node.redrive('c');
  t.like(await node.status('c', ({ written, filtered }) => written + filtered >= 7), { written: 6, deadLetters: 2 });
  t.deepEqual(await stateOf(node, ...topics), { 'out.2 k': 'b', 'out.3 k': 'a', 'out.5 k': 'c' });
});

for (const way of ['backup', 'mirror'])
  test.serial(`claims hold on another cluster after a ${way}`, async (t) => {
    const options = { ...SETTINGS, connectors: { c: { ...ruleTo({ name: 'out', key: 'id' }), map: 'by' } } };
    const [first, second] = await Promise.all([site(options), site(options)]);
    t.teardown(() => second.stop().then(first.stop));
    const [before, after] = [helpersOf(first.client), helpersOf(second.client)];
    for (const name of ['out', 'in']) await before.admin.createTopic(name, COMPACT);
    await move(before, 'in', 'a1', 'b2', 'c2', 'd3');
    await before.caughtUp('c');
    await before.producer.send({ topic: 'out', key: '3', value: 'client' });
    if (way === 'mirror') {
      await second.mirrors.create('over', { from: first.from });
      await second.mirrors.promote('over', { idleMs: 0 });
    } else {
      const folder = await folderFor(t);
      for (const [{ node }, ...args] of [
        [first, 'create', '--to'],
        [second, 'restore', '--from'],
      ] as const) {
        const server = `${node.native.host}:${node.native.port}`;
        const { code, stderr } = await callboard(['backup', ...args, folder], { server });
        t.is(code, 0, stderr);
      }
    }
    await move(after, 'in', 'a0', 'c0', 'd0');
    t.like(await after.status('c', ({ written }) => written >= 3), { written: 3 });
    t.deepEqual(await stateOf(after, 'out'), { 'out 0': 'd', 'out 2': 'b', 'out 3': 'client' });
  });

test.serial('too many keys hold back formerKeys: delete, and are a problem in the status by default', async (t) => {
  const target = { name: 'out', key: 'id' };
  const { admin, producer, status } = await startConnectors(
    t,
    { strict: ruleTo({ ...target, formerKeys: 'delete' }), lenient: ruleTo(target) },
    SETTINGS,
  );
  for (const name of ['out', 'in']) await admin.createTopic(name, COMPACT);
  for (const name of ['strict', 'lenient']) {
    const topic = `plugin.connector-${name}.state`;
    await admin.pauseConnector(name);
    await admin.createTopic(topic, { partitions: 2, ...COMPACT });
    for (let n = 0; n < 260; n++)
      await producer.send({ topic, partition: 0, key: `${`${n}`.padEnd(16)} 0 out `.padEnd(500_000), value: '' });
    await admin.resumeConnector(name);
  }
  await producer.send({ topic: 'in', key: 'k', value: '{"id":1}' });
  // On a busy machine, the connector is stalled for a while as it loads its keys.
  const strict = await status('strict', ({ state, written }) => written > 0 || state === 'retrying');
  t.like(strict, { state: 'retrying', written: 0, deadLetters: 0 });
  t.regex(strict.problems.join(), /128 MiB.*plugin\.memory/);
  t.regex((await status('lenient', ({ written }) => written)).problems.join(), /former keys.*plugin\.memory/);
});

test.serial('moving keys leave the state of a model although a node is killed', async (t) => {
  const world = await startConnectorCluster(t, { c: ruleTo({ name: 'out', key: 'id' }) });
  for (const name of ['out', 'in']) await world.admin.createTopic(name, { partitions: 3, ...COMPACT });
  const model = new Map<string, string | null>();
  for (let round = 0; round < 12; round++) {
    const messages = fc
      .sample(fc.tuple(fc.nat(2_000), fc.nat(5)), { seed: round, numRuns: 2_000 })
      .map(([key, id]) => ({
        topic: 'in',
        key: `${key}`,
        value: id === 0 ? null : JSON.stringify({ id: id < 3 ? `${key}-${id}` : `${(key + id) % 2_000}`, key, round }),
      }));
    await world.producer.sendBatch(messages);
    for (const { key, value } of messages) model.set(key, value);
    if (round === 0) await world.caughtUp('c');
    if (round === 4) await world.cluster.kill(2);
    if (round === 8) await world.cluster.restart(2);
  }
  await world.caughtUp('c');
  const [live, state] = [new Set([...model.values()].filter((value) => value !== null)), await stateOf(world, 'out')];
  t.deepEqual(Object.keys(state).sort(), [...new Set([...live].map((value) => `out ${JSON.parse(value).id}`))].sort());
  t.deepEqual(
    Object.values(state).filter((value) => !live.has(`${value}`)),
    [],
  );
});
