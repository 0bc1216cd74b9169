/** The catalog state machine: replay equals live state, and ids are never reused. */
import test from 'ava';
import fc from 'fast-check';
import { Catalog } from '../../../src/core/catalog/catalog.ts';
import { type CatalogChange, decideChange, decideProducers, PRODUCER_BLOCK } from '../../../src/core/catalog/decide.ts';
import { type CatalogRecord, decodeCatalogRecord } from '../../../src/core/catalog/record.ts';
import { FIRST_USER_PARTITION } from '../../../src/model/ids.ts';
import { TOPIC_DEFAULTS } from '../../../src/model/topics/topic.ts';
import { replayed } from '../../support/catalog/replayed.ts';
import { sized } from '../../support/long.ts';

const DEFAULTS = { partitions: 4, settings: TOPIC_DEFAULTS };
const name = fc.constantFrom('a', 'b', 'constructor', 'toString', 'bad name', '..', '__callboard', '');
const partitions = fc.option(fc.integer({ min: -1, max: 12 }), { nil: undefined });
const settings = fc.constantFrom({}, { retentionMs: 5_000 }, { engine: 'memory' as const }, { batchBytesMax: 3 });
const change: fc.Arbitrary<CatalogChange> = fc.oneof(
  fc.record({ type: fc.constant('create' as const), name, partitions, settings, onDemand: fc.boolean() }).map(given),
  fc.record({ type: fc.constant('alter' as const), name, partitions, settings }).map(given),
  fc.record({ type: fc.constant('remove' as const), name }),
);

/** Omits `partitions` if it is undefined. */
function given<T extends { readonly partitions: number | undefined }>(
  value: T,
): Omit<T, 'partitions'> & { readonly partitions?: number } {
  const { partitions: count, ...rest } = value;
  return count === undefined ? rest : { ...rest, partitions: count };
}

test('replaying the log, or a snapshot, gives the live state; ids of topics and partitions are never used again', (t) => {
  fc.assert(
    fc.property(fc.array(change, { maxLength: 60, size: 'max' }), (changes) => {
      const live = new Catalog();
      const log: CatalogRecord[] = [];
      const topics = new Set<number>();
      const used = new Map<number, number>();
      for (const each of changes) {
        const decision = decideChange(live, each, DEFAULTS, 1);
        if (!decision.ok) continue;
        for (const record of decision.value.records) {
          live.apply(record);
          log.push(record);
          if (record.type !== 'topic') continue;
          if (record.topic.version === 1) t.false(topics.has(record.topic.id));
          topics.add(record.topic.id);
          for (const partition of record.topic.partitions) {
            t.true(partition >= FIRST_USER_PARTITION);
            t.is(used.get(partition) ?? record.topic.id, record.topic.id);
            used.set(partition, record.topic.id);
          }
        }
        if (each.type !== 'remove') t.deepEqual(live.topic(each.name), decision.value.topic);
        else t.is(live.topic(each.name), undefined);
      }
      const state = [...live.snapshot()];
      t.deepEqual([...replayed(log).snapshot()], state);
      t.deepEqual([...replayed(state).snapshot()], state);
      t.is(
        replayed(log).partitionCount,
        [...live.topics()].reduce((sum, topic) => sum + topic.partitions.length, 0),
      );
    }),
    { numRuns: sized(25, 100) },
  );
});

test('a no-op change writes no record', (t) => {
  const catalog = new Catalog();
  const created = decideChange(catalog, { type: 'create', name: 'a', settings: {}, onDemand: false }, DEFAULTS, 1);
  if (!created.ok) return t.fail();
  for (const record of created.value.records) catalog.apply(record);
  for (const each of [
    { type: 'create', name: 'a', settings: { retentionMs: 1 }, onDemand: true },
    { type: 'alter', name: 'a', partitions: 4, settings: { engine: 'local' } },
  ] as const) {
    const decision = decideChange(catalog, each, DEFAULTS, 1);
    t.deepEqual(decision, { ok: true, value: { records: [], topic: created.value.topic } });
  }
});

test('the engine cannot change and the partition count cannot shrink', (t) => {
  const catalog = new Catalog();
  const created = decideChange(catalog, { type: 'create', name: 'a', settings: {}, onDemand: false }, DEFAULTS, 1);
  if (!created.ok) return t.fail();
  for (const record of created.value.records) catalog.apply(record);
  for (const each of [
    { type: 'alter', name: 'a', partitions: 3, settings: {} },
    { type: 'alter', name: 'a', settings: { engine: 'memory' } },
  ] as const) {
    const decision = decideChange(catalog, each, DEFAULTS, 1);
    t.is(decision.ok ? '' : decision.fault.code, 'INVALID_SETTING');
  }
});

test('a restart skips the rest of the producer id block', (t) => {
  const catalog = new Catalog();
  const record = decideProducers(catalog, 1);
  catalog.apply(record);
  catalog.openProducers(PRODUCER_BLOCK);
  const first = catalog.takeProducer();
  const after = replayed([record]);
  t.is(after.freeProducers, 0);
  after.apply(decideProducers(after, 1));
  after.openProducers(PRODUCER_BLOCK);
  t.is(after.takeProducer(), (first + PRODUCER_BLOCK) as never);
});

test('producer ids are not reused after the log loses its tail', (t) => {
  const given = [1_000_000, 1_000_001].flatMap((now) => {
    const catalog = new Catalog();
    catalog.apply(decideProducers(catalog, now));
    catalog.openProducers(PRODUCER_BLOCK);
    return Array.from({ length: PRODUCER_BLOCK }, () => catalog.takeProducer());
  });
  t.is(new Set(given).size, 2 * PRODUCER_BLOCK);
});

test('unknown record types are rejected', (t) => {
  for (const value of [null, 7, 'topic', {}, { type: 'constructor' }, { type: 'lease', limit: 1 }])
    t.is(decodeCatalogRecord(value), null);
});
