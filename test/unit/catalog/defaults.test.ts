/** Dynamic topic defaults: precedence, inheritance, validation and replay. */
import test from 'ava';
import fc from 'fast-check';
import { Catalog } from '../../../src/core/catalog/catalog.ts';
import { decideChange, decideDefaults } from '../../../src/core/catalog/decide.ts';
import type { CatalogRecord } from '../../../src/core/catalog/record.ts';
import { TOPIC_DEFAULTS, type TopicSettings } from '../../../src/model/topics/topic.ts';
import {
  type DefaultsChange,
  type DefaultsScope,
  effectiveDefaults,
} from '../../../src/model/topics/topic-defaults.ts';
import { replayed } from '../../support/catalog/replayed.ts';

const SET = { partitions: 1, settings: { ...TOPIC_DEFAULTS, retentionMs: 9_000 } };

/** Applies a change. Returns its fault code, or the settings of a topic created afterwards. */
function altered(catalog: Catalog, change: DefaultsChange): string | TopicSettings {
  const decision = decideDefaults(catalog, change, SET);
  if (!decision.ok) return decision.fault.code;
  catalog.apply(decision.value);
  return made(catalog, {});
}

let topics = 0;
function made(catalog: Catalog, settings: Partial<TopicSettings>): TopicSettings {
  const change = { type: 'create', name: `topic-${++topics}`, settings, onDemand: true } as const;
  const decision = decideChange(catalog, change, SET, 1);
  if (!decision.ok) throw new Error(decision.fault.message);
  for (const record of decision.value.records) catalog.apply(record);
  return decision.value.topic.settings;
}

const alter = (scope: DefaultsScope, settings: DefaultsChange['settings']): DefaultsChange => ({ scope, settings });

test('precedence is topic override, node default, cluster default, static configuration', (t) => {
  const catalog = new Catalog();
  t.like(altered(catalog, alter('all', { retentionMs: 1_000, retentionBytes: 5 })), {
    retentionMs: 1_000,
    retentionBytes: 5,
  });
  t.like(altered(catalog, alter('node', { retentionMs: 2_000 })), { retentionMs: 2_000, retentionBytes: 5 });
  t.like(made(catalog, { retentionMs: 3_000 }), { retentionMs: 3_000, retentionBytes: 5 });
  t.like(altered(catalog, alter('node', { retentionMs: null })), { retentionMs: 1_000, retentionBytes: 5 });
  t.deepEqual(altered(catalog, alter('all', { retentionMs: null, retentionBytes: null })), SET.settings);
});

/** The first topic's settings. */
const first = (catalog: Catalog): TopicSettings | undefined => [...catalog.topics()][0]?.settings;

test('existing topics inherit new defaults unless they override them', (t) => {
  const catalog = new Catalog();
  made(catalog, { retentionMs: 9_000, segmentMs: 50_000 });
  altered(catalog, alter('all', { segmentMs: 60_000, retentionBytes: 7, retentionMs: 8_000 }));
  t.like(first(catalog), { segmentMs: 50_000, retentionBytes: 7, retentionMs: 9_000 });
  altered(catalog, alter('node', { retentionBytes: 8 }));
  altered(catalog, alter('all', { retentionBytes: 9 }));
  t.like(first(catalog), { retentionBytes: 8 }, 'the node default wins');
  const { name = '' } = [...catalog.topics()][0] ?? {};
  const back = { type: 'alter', name, settings: {}, byDefault: ['segmentMs'] } as const;
  const decision = decideChange(catalog, back, SET, 1);
  if (decision.ok) for (const record of decision.value.records) catalog.apply(record);
  t.like(first(catalog), { segmentMs: 60_000 });
  altered(catalog, alter('all', { segmentMs: null, retentionBytes: null, retentionMs: null }));
  altered(catalog, alter('node', { retentionBytes: null }));
  t.deepEqual(first(catalog), SET.settings);
});

test('a topic ignores a new default that conflicts with its overrides', (t) => {
  const catalog = new Catalog();
  made(catalog, { compactionLagMsMin: 50_000 });
  altered(catalog, alter('all', { compactionLagMsMax: 10_000 }));
  t.like(first(catalog), { compactionLagMsMin: 50_000, compactionLagMsMax: -1 });
  altered(catalog, alter('all', { retentionMs: 5 }));
  t.like(first(catalog), { retentionMs: 5 });
});

test('topics stored without a list of overrides keep their settings until altered', (t) => {
  const catalog = new Catalog();
  made(catalog, {});
  const [topic] = catalog.topics();
  if (topic === undefined) return t.fail();
  const { own: _, ...unknown } = topic;
  const older = replayed([{ type: 'topic', topic: unknown }]);
  altered(older, alter('all', { segmentMs: 60_000 }));
  t.deepEqual(first(older), topic.settings);
  const decision = decideChange(older, { type: 'alter', name: topic.name, settings: { retentionMs: 5 } }, SET, 1);
  if (decision.ok) for (const record of decision.value.records) older.apply(record);
  altered(older, alter('all', { segmentMs: 70_000, retentionBytes: 7, retentionMs: 6 }));
  t.like(first(older), { segmentMs: topic.settings.segmentMs, retentionBytes: 7, retentionMs: 5 });
});

test('topics can be created when the static configuration conflicts with stored defaults', (t) => {
  const catalog = new Catalog();
  altered(catalog, alter('all', { compactionLagMsMin: 50_000, cleanup: 'compact' }));
  const lag = { partitions: 1, settings: { ...TOPIC_DEFAULTS, compactionLagMsMax: 10_000 } };
  const memory = { partitions: 1, settings: { ...TOPIC_DEFAULTS, engine: 'memory' as const } };
  const create = { type: 'create', name: 'later', settings: {}, onDemand: true } as const;
  for (const [set, wanted] of [
    [lag, { compactionLagMsMin: 50_000, compactionLagMsMax: -1, cleanup: 'compact' }],
    [memory, { engine: 'memory', cleanup: 'delete' }],
  ] as const) {
    const decision = decideChange(catalog, create, set, 1);
    t.like(decision.ok && decision.value.topic.settings, wanted);
    t.true(decideDefaults(catalog, alter('node', { retentionMs: 5 }), set).ok, 'unrelated changes are still accepted');
    t.false(decideDefaults(catalog, alter('node', { compactionLagMsMax: 5_000 }), set).ok);
  }
});

test('invalid or conflicting defaults are rejected without effect', (t) => {
  const catalog = new Catalog();
  altered(catalog, alter('all', { compactionLagMsMin: 50_000 }));
  const before = catalog.defaults;
  const wrong: Record<string, unknown>[] = [
    { retentionMs: -2 },
    { retentionMs: '5' },
    { engine: 'memory' },
    { constructor: 1 },
    { toString: 'x' },
    { segmentMs: 60_000, nothing: 1 },
    { compactionLagMsMax: 2_000 },
  ];
  for (const settings of wrong) t.is(altered(catalog, alter('node', settings)), 'INVALID_SETTING');
  t.is(catalog.defaults, before);
  t.like(altered(catalog, alter('node', { compactionLagMsMax: 60_000 })), { compactionLagMsMax: 60_000 });
  t.is(
    altered(catalog, alter('all', { compactionLagMsMin: 70_000 })),
    'INVALID_SETTING',
    'validated together with the node defaults',
  );
});

test('a default cannot be removed if that would cause a conflict', (t) => {
  const catalog = new Catalog();
  altered(catalog, alter('all', { compactionLagMsMax: 10_000 }));
  altered(catalog, alter('node', { compactionLagMsMax: 60_000, compactionLagMsMin: 50_000 }));
  t.is(altered(catalog, alter('node', { compactionLagMsMax: null })), 'INVALID_SETTING');
  t.like(made(catalog, {}), { compactionLagMsMax: 60_000, compactionLagMsMin: 50_000 });
});

test('replaying the log, or a snapshot, gives the same defaults', (t) => {
  const scope = fc.constantFrom('all' as const, 'node' as const);
  const settings = fc.record(
    {
      retentionMs: fc.constantFrom(null, -1, -2, 5_000),
      cleanup: fc.constantFrom(null, 'compact' as const, 'delete' as const),
      compactionLagMsMin: fc.constantFrom(null, 0, 5_000),
      compactionLagMsMax: fc.constantFrom(null, 1_000, 6_000),
    },
    { requiredKeys: [] },
  );
  const configText = fc.constantFrom<Record<string, string>>({}, { retentionMs: '9223372036854775807' });
  fc.assert(
    fc.property(fc.array(fc.record({ scope, settings, configText }), { maxLength: 30 }), (changes) => {
      const live = new Catalog();
      const log: CatalogRecord[] = [];
      for (const own of [{}, { compactionLagMsMin: 5_500, retentionMs: 1 }]) {
        const create = { type: 'create', name: `own-${log.length}`, settings: own, onDemand: false } as const;
        const decision = decideChange(live, create, SET, 1);
        if (!decision.ok) throw new Error(decision.fault.message);
        for (const record of decision.value.records) live.apply(record);
        log.push(...decision.value.records);
      }
      for (const change of changes) {
        const decision = decideDefaults(live, change, SET);
        if (!decision.ok) continue;
        live.apply(decision.value);
        log.push(decision.value);
        const { compactionLagMsMin: least, compactionLagMsMax: most } = effectiveDefaults(SET.settings, live.defaults);
        t.true(most < 0 || least <= most);
      }
      t.deepEqual(first(live), effectiveDefaults(SET.settings, live.defaults));
      for (const again of [replayed(log), replayed(live.snapshot())]) {
        t.deepEqual(again.defaults, live.defaults);
        t.deepEqual([...again.snapshot()], [...live.snapshot()]);
      }
    }),
  );
});
