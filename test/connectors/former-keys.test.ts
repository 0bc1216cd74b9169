/** A keyed topic loses the record under a source key's former key, and no other. */
import test from 'ava';
import fc from 'fast-check';
import { OWNER_CHARS, OwnerTable } from '../../src/plugins/worker/owner-table.ts';
import { framed } from '../filters/framed.ts';
import { LONG } from '../support/long.ts';
import { needs } from '../support/optional.ts';
import { type helpersOf, startConnectorCluster, startConnectors } from './harness.ts';

const SETTINGS = { 'topics.autoCreate': false, 'topics.engine': 'local' } as const;
const COMPACT = { settings: { cleanup: 'compact' } } as const;
const ruleTo = (topic: object) => ({ from: { topic: 'in' }, to: { topic }, backoff: '50ms' });

/** The latest values by topic and key. */
async function stateOf({ readAll }: ReturnType<typeof helpersOf>, ...topics: string[]) {
  const state = new Map<string, string | null>();
  for (const topic of topics) for (const one of await readAll(topic)) state.set(`${topic} ${one.key}`, one.text());
  return Object.fromEntries([...state].filter(([, value]) => value !== null));
}

test('the table of owners agrees with a map, reuses its room, and refuses only new places', (t) => {
  const [table, model] = [new OwnerTable(1_024), new Map<string, string | undefined>()];
  const owners = [...'abcde'].map((letter) => letter.repeat(OWNER_CHARS));
  const places = fc.nat(40).map((number) => `t ÿ${number}`);
  let refused = 0;
  for (const [place, owner] of fc.sample(fc.tuple(places, fc.constantFrom(undefined, ...owners)), {
    seed: 67,
    numRuns: 1_000,
  })) {
    if (table.set(place, owner)) model.set(place, owner);
    else t.is(model.get(place), undefined, `refusal ${++refused}`);
    t.is(table.ownerOf(place), model.get(place));
    for (const one of owners)
      t.deepEqual(table.placesOf(one).sort(), [...model.keys()].filter((key) => model.get(key) === one).sort());
  }
  t.true(refused > 0 && refused < 500);
});

needs('ci')('random changes of keys and routes leave the state of a model, also after a restart', async (t) => {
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
  const model = new Map<string, { key: string; value: string }>();
  let n = 0;
  for (let round = 0; round < 8; round++) {
    const messages = fc.sample(change, { seed: round, numRuns: round % 2 ? 5 : 40 }).map(({ key, site, ids, kind }) => {
      const items = ids.map((id) => ({ id, n, pad: 'x'.repeat(kind === 'refused' ? 2_000 : 0) }));
      if (kind !== 'refused') for (const [place, held] of model) if (held.key === key) model.delete(place);
      if (kind === 'write')
        for (const item of items) model.set(`out.${site} ${item.id}`, { key, value: JSON.stringify(item) });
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
    t.deepEqual(
      await stateOf(node, 'out.a', 'out.b'),
      Object.fromEntries([...model].map(([place, { value }]) => [place, value])),
    );
  }
  await status('c', ({ written, filtered, deadLetters }) => written + filtered + deadLetters === n);
});

needs('ci')('a redrive does not bring a former key back, and a plain topic keeps them by default', async (t) => {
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
    ['d', '{"id":7}'],
  ] as const;
  await node.producer.sendBatch(versions.map(([key, value]) => ({ topic: 'in', key, value })));
  for (const name of ['c', 'plain']) await node.deadLetters(name, 3);
  await node.register('any', {}, 'JSON');
  await node.redrive('c');
  await node.status('c', ({ written, filtered }) => written + filtered === 8);
  t.deepEqual(Object.keys(await stateOf(node, 'moved', 'kept')), [
    'moved 3',
    'moved 7',
    'moved 5',
    ...[1, 3, 4, 6, 7].map((id) => `kept ${id}`),
  ]);
});

needs('ci')('a key that another partition takes at the same moment is not deleted', async (t) => {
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

needs('ci')('after the target has grown, tombstones reach their records and spare a shared key', async (t) => {
  const node = await startConnectors(t, { c: ruleTo({ name: 'out', key: 'id' }) }, SETTINGS);
  await node.admin.createTopic('out', { partitions: 2, ...COMPACT });
  await node.admin.createTopic('in', COMPACT);
  const twelve = (prefix: string) => Array.from({ length: 12 }, (_, index) => `${prefix}${index}`);
  const put = async (ids: Record<string, string>) => {
    for (const [by, prefix] of Object.entries(ids))
      await node.producer.sendBatch(
        twelve(prefix).map((id, index) => ({ topic: 'in', key: by + index, value: JSON.stringify({ id, by }) })),
      );
    await node.caughtUp('c');
  };
  await put({ a: 'shared', c: 'once', d: 'twice' });
  await node.admin.alterTopic('out', { partitions: 3 });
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
});

needs('long').serial(
  'too many keys hold back formerKeys: delete, and are a problem in the status by default',
  async (t) => {
    const target = { name: 'out', key: 'id' };
    const { admin, producer, status } = await startConnectors(
      t,
      { strict: ruleTo({ ...target, formerKeys: 'delete' }), lenient: ruleTo(target) },
      SETTINGS,
    );
    for (const name of ['out', 'in']) await admin.createTopic(name, COMPACT);
    const headers = { 'callboard.key-owner': 'a'.repeat(OWNER_CHARS) };
    for (let n = 0; n < 260; n++)
      await producer.send({ topic: 'out', key: `${n}`.padEnd(500_000), value: '', headers });
    await producer.send({ topic: 'in', key: 'k', value: '{"id":1}' });
    const strict = await status('strict', ({ problems, written }) => written + problems.length);
    t.like(strict, { state: 'retrying', written: 0, deadLetters: 0 });
    t.regex(strict.problems.join(), /128 MiB.*plugin\.memory/);
    t.regex((await status('lenient', ({ written }) => written)).problems.join(), /former keys.*plugin\.memory/);
  },
);

needs('long').serial('moving keys leave the state of a model although a node is killed', async (t) => {
  const world = await startConnectorCluster(t, { c: ruleTo({ name: 'out', key: 'id' }) });
  for (const name of ['out', 'in']) await world.admin.createTopic(name, { partitions: 3, ...COMPACT });
  const model = new Map<string, string | null>();
  for (let round = 0; round < 12; round++) {
    const messages = fc
      .sample(fc.tuple(fc.nat(2_000), fc.nat(5)), { seed: round, numRuns: 2_000 })
      .map(([key, id]) => ({
        topic: 'in',
        key: `${key}`,
        value: id === 0 ? null : JSON.stringify({ id: `${key}-${id}`, round }),
      }));
    await world.producer.sendBatch(messages);
    for (const { key, value } of messages) model.set(key, value);
    if (round === 0) await world.caughtUp('c');
    if (round === 4) await world.cluster.kill(2);
    if (round === 8) await world.cluster.restart(2);
  }
  await world.caughtUp('c');
  t.deepEqual(Object.values(await stateOf(world, 'out')).sort(), [...model.values()].filter(Boolean).sort());
});
