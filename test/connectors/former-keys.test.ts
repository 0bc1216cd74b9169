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
