/** The lists of keyed actors over a state topic in memory, and request ids in a cluster that lacks them. */
import test from 'ava';
import { type ActorFilters, listActors, matcherOf, type Readings } from '../../../src/client/actors/list.ts';
import { StateTopic } from '../../../src/client/actors/state-topic.ts';
import {
  type ActorRecord,
  encodeActor,
  HOT_FOR_MS,
  type PartitionGrowth,
  type PartitionRecord,
} from '../../../src/model/components/keyed-actors.ts';

const NOW = 1_800_000_000_000;
type Entry = readonly [key: string, record: Partial<ActorRecord> | null];

function topicOf(partitions: readonly (readonly Entry[])[], own: Partial<PartitionRecord> = {}): StateTopic {
  const topic: Pick<StateTopic, 'latest' | 'scan'> & { partitions(): unknown } = {
    partitions: () => partitions.map((_, index) => ({ index })),
    latest: async ({ index }) => (index === 0 ? JSON.stringify(own) : undefined),
    async scan({ index }, mustStop, visit) {
      if (mustStop()) return false;
      for (const [key, record] of partitions[index] ?? []) {
        const value = record && Buffer.from(encodeActor({ alarm: 0, version: 1, state: '1', ...record }));
        visit(key, { value, timestamp: NOW } as never);
      }
      return true;
    },
  };
  return topic as StateTopic;
}

const list = (topic: StateTopic, filters: ActorFilters, rest: object = {}) =>
  listActors(topic, {
    prefix: '',
    after: '',
    limit: 100,
    now: NOW,
    matches: matcherOf(filters),
    mustStop: () => false,
    ...rest,
  });
const keysOf = async (...given: Parameters<typeof list>) => (await list(...given)).items.map(({ key }) => key);

test('each filter finds its actors, and several find those of each', async (t) => {
  const entries: Entry[] = [
    ['plain', {}],
    ['retrying', { retry: { at: 0, attempts: 1, error: 'down', messages: [0] } }],
    ['flooded', { retry: { at: 0, attempts: 0, error: '', messages: [0] }, extra: { held: [0, 99] } }],
    ['late date', { alarm: -(NOW - 11_000) }],
    ['late delay', { extra: { alarms: [['poll', NOW + 60_000, 1_000]] } }],
    ['just due', { alarm: -(NOW - 1_000) }],
    ['failed', { extra: { failure: { at: NOW, error: 'broken', attempts: 5 } } }],
  ];
  const own = {
    steppedMs: -3_600_000,
    at: NOW,
    hot: [
      ['plain', 70],
      ['stateless', 50],
    ],
  } as const;
  const topic = topicOf([entries], own);
  t.deepEqual(await keysOf(topic, { retrying: true, failed: true }), ['failed', 'retrying']);
  t.deepEqual(await keysOf(topic, { overdue: true }), ['late date', 'late delay']);
  t.like((await list(topic, { hot: true })).items, [
    { key: 'flooded', waiting: 100 },
    { key: 'plain', rate: 70 },
    { key: 'stateless', rate: 50, bytes: 0 },
  ]);
  t.is((await keysOf(topic, {})).length, entries.length);
  t.deepEqual(await keysOf(topicOf([entries], { ...own, at: NOW - HOT_FOR_MS - 1 }), { hot: true }), ['flooded']);
});

test('a match is found although more earlier records have matched than a list remembers', async (t) => {
  const keys = Array.from({ length: 9_000 }, (_, index) => String(index).padStart(1_000, '0'));
  const late = { alarm: -1 };
  const staying = [keys[10], keys[5_000], keys[8_999]] as string[];
  const history = [
    ...keys.map((key): Entry => [key, late]),
    ...keys.flatMap((key, index): Entry[] => (staying.includes(key) ? [] : [[key, index % 2 ? null : {}]])),
  ];
  const topic = topicOf([history, [['z', late]]]);
  const first = await list(topic, { overdue: true }, { limit: 3 });
  t.deepEqual([first.items.map(({ key }) => key), first.next, first.complete], [staying, staying[2], true]);
  t.like(await list(topic, { overdue: true }, { after: first.next }), { items: [{ key: 'z' }], next: null });
  t.like(await list(topic, {}, { mustStop: () => true }), { complete: false });
});

test('a list is not complete if it overlaps a move to more partitions', async (t) => {
  const described = { topic: { partitions: [0, 1, 2, 3] } };
  const topic = await StateTopic.open({ call: async () => described } as never, 'a', {});
  const isComplete = async (...growths: (readonly [to: number, step: PartitionGrowth['step']] | undefined)[]) => {
    const answers = growths.map((growth) => growth && { from: 2, to: growth[0], step: growth[1], end: 0 });
    topic.growth = async () => answers.shift();
    return (await topic.whileUnmoved(async () => ({ complete: true }))).complete;
  };
  t.true(await isComplete(undefined, undefined));
  t.true(await isComplete([4, 'done'], [4, 'done']));
  t.false(await isComplete(undefined, [4, 'done']));
  t.false(await isComplete([4, 'moving'], [4, 'done']));
  t.false(await isComplete([8, 'done'], [8, 'done']));
});

test('later pages read only the new records, and show their changes', async (t) => {
  const keyOf = (number: number): string => `k${String(number).padStart(4, '0')}`;
  const log: Entry[] = Array.from({ length: 2_000 }, (_, number) => [keyOf((number * 7) % 2_000), {}]);
  let visited = 0;
  const topic = {
    partitionCount: 1,
    partitions: () => [{ index: 0, begin: 0, end: log.length }],
    latest: async () => undefined,
    scan(...[partition, mustStop, visit]: Parameters<StateTopic['scan']>) {
      visited += partition.end - partition.begin;
      return topicOf([log.slice(partition.begin)]).scan(partition, mustStop, visit);
    },
  } as unknown as StateTopic;
  const readings: Readings = new Map();
  for (let after: string | null = '', pages = 0; after !== null; pages++) {
    const query = {
      prefix: '',
      after,
      limit: 100,
      now: NOW + 5_000 * pages,
      matches: matcherOf({}),
      mustStop: () => false,
    };
    const page = await listActors(topic, query, readings);
    t.deepEqual(page, await listActors(topicOf([log]), query));
    const ahead = 100 * pages + 150;
    log.push([keyOf(ahead), null], [`${keyOf(ahead)}+`, {}], [keyOf(ahead + 400), { version: 2, alarm: -NOW }]);
    after = page.next;
  }
  t.is(visited, log.length - 3);
});
