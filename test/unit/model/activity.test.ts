/** Counting the uses of topics on a shard, and saving them in the metadata. */
import test from 'ava';
import fc from 'fast-check';
import { OTHER, type Sample, SampleSet } from '../../../src/model/activity/metrics.ts';
import {
  DETAILED_PER_TOPIC,
  ENDED_MS,
  RESAVE_MS,
  savedUses,
  unsavedUses,
} from '../../../src/model/activity/saved-uses.ts';
import { ShardActivity, type UserKind } from '../../../src/model/activity/shard-activity.ts';
import { SINCE, USE_DOCUMENTS, USE_PROTOCOLS } from '../../../src/model/activity/use.ts';
import { fault } from '../../../src/model/faults.ts';
import { id, type TopicId } from '../../../src/model/ids.ts';
import { Documents, type DocumentWrite } from '../../../src/model/metadata/documents.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { UseSaver } from '../../../src/node/save-uses.ts';
import { seedOf } from '../../support/seeds.ts';

const START = 1_700_000_000_000;
const ORDERS = id<TopicId>(1);

/** Two shards, their metadata and their saver. */
function world(detailedMax = 1_000) {
  const deleted = new Set<unknown>();
  const documents = new Documents();
  const topic = (key: unknown) => (deleted.has(key) ? undefined : ({} as Topic));
  const metadata = { documents, topic };
  const newShard = () => new ShardActivity(detailedMax, (key) => !deleted.has(key));
  const shards = [newShard(), newShard()] as const;
  const warnings: string[] = [];
  let now = START;
  async function ask(
    _node: number,
    actor: string,
    message: { type: string; writes?: DocumentWrite[]; query?: { kind: string } },
  ) {
    if (message.query?.kind === 'idleUsers') return { type: 'monitored', result: [] };
    if (message.writes === undefined) {
      const writes = unsavedUses(shards[Number(actor.at(-1)) as 0 | 1], metadata, now);
      return { type: 'monitored', result: { writes, isFirst: !documents.get(USE_DOCUMENTS, SINCE) } };
    }
    const decided = documents.decide(USE_DOCUMENTS, message.writes);
    if (!decided.ok) return { type: 'refused', fault: decided.fault };
    documents.apply(decided.value);
    return { type: 'documentsWritten' };
  }
  const logger = { warn: ({ error }: Record<string, unknown>) => void warnings.push(String(error)) };
  const newSaver = () => new UseSaver({ ask, logger, settings: { node: 1, shards: 2 } }, START);
  function pass(ms: number): number {
    now += ms;
    for (const shard of shards) shard.tick(now);
    return now;
  }
  pass(0);
  return {
    ...{ shard: shards[0], shards, metadata, deleted, warnings, pass, newSaver },
    save: () => newSaver().finish(),
    saved: () => savedUses(documents.list(USE_DOCUMENTS)),
    since: () => Number(documents.get(USE_DOCUMENTS, SINCE)?.json),
    writes: () => documents.version(USE_DOCUMENTS),
  };
}

function producedBy(shard: ShardActivity): Sample[] {
  const set = new SampleSet(Number.POSITIVE_INFINITY);
  shard.metrics((name, labels, value) => set.add(name, labels as string[], value));
  return set.samples.filter(([name]) => name === 'user_produced_messages');
}

test('a steady load has its rate at any moment, and none ten seconds after its end', (t) => {
  const { shard, pass } = world();
  for (let second = 1; second <= 30; second++) {
    shard.produced('shop', 'kafka', ORDERS, 100, 7_000);
    const now = pass(1_000);
    if (second >= 5) t.like(shard.report(now), [{ messagesPerSecond: 100, bytesPerSecond: 7_000 }]);
  }
  pass(5_000);
  t.like(shard.report(pass(5_000)), [{ messagesPerSecond: 0, lastAt: START + 29_000 }]);
});

test('refused messages and unknown topics are no use', (t) => {
  const { shard, deleted } = world();
  const messages = [1, 1, 2, 3].map((at) => ({ topic: id<TopicId>(at), key: null, value: null, headers: [] }));
  const [stored, refused] = [{ handle: '' }, { fault: fault('OVERLOADED', '') }];
  deleted.add(3);
  shard.published('shop', 'amqp', messages, [stored, refused, refused, stored]);
  t.like([...shard.uses], [{ topic: 1 }, undefined]);
  t.deepEqual(producedBy(shard), [['user_produced_messages', ['shop', 'amqp'], 1]]);
});

test('any number of users and groups takes bounded room, and every message is counted', async (t) => {
  const { shard, save, saved } = world(1_500);
  for (let at = 0; at < 50_000; at++) shard.produced(`device-${at}`, 'mqtt', ORDERS, 1, 1);
  for (let at = 0; at < 50_000; at++) shard.consumed('shop', 'kafka', ORDERS, `group-${at}`);
  await save();
  const series = producedBy(shard);
  t.deepEqual([shard.uses.size, series.length, saved().length], [3_002, 2_001, 2 * DETAILED_PER_TOPIC + 2]);
  t.deepEqual(series.at(-1), ['user_produced_messages', [OTHER, 'mqtt'], 48_000]);
});

test("one user's many groups do not displace the name of another user", async (t) => {
  const { shard, pass, save, saved } = world();
  shard.consumed('billing', 'kafka', ORDERS, 'invoices');
  pass(1_000);
  for (let at = 0; at < 5_000; at++) shard.consumed('shop', 'kafka', ORDERS, `console-${at}`);
  await save();
  t.like(saved().at(-1), { user: 'billing', via: '', lastAt: START });
});

test('a use is saved when it is new, once an hour, and exactly when it has ended', async (t) => {
  const { shard, pass, save, saved, writes, since } = world();
  for (let minute = 0; minute < 150; minute++, pass(60_000)) {
    shard.produced('shop', 'kafka', ORDERS, 1, 1);
    await save();
  }
  t.deepEqual([writes(), saved()[0]?.lastAt, since()], [3, START + 2 * RESAVE_MS, START]);
  pass(ENDED_MS);
  await save();
  t.deepEqual([writes(), saved()[0]?.lastAt, shard.uses.size], [4, START + 149 * 60_000, 0]);
  t.is(producedBy(shard)[0]?.[2], 150);
});

test('a deleted topic leaves nothing behind', async (t) => {
  const { shard, deleted, save, saved } = world();
  shard.produced('shop', 'kafka', ORDERS, 1, 1);
  await save();
  deleted.add(ORDERS);
  await save();
  t.deepEqual([saved(), shard.uses.size], [[], 0]);
});

test('a full store moves the start of the record, and deleting topics makes room', async (t) => {
  const { shard, newSaver, deleted, saved, since, warnings } = world(10_000);
  const [saver, filledAfter] = [newSaver(), Date.now()];
  for (let at = 1; at <= 8_000; at++) shard.consumed('u'.repeat(250), 'kafka', id(at), 'g'.repeat(250));
  for (let round = 0; round < 3; round++) await saver.save();
  t.true(since() >= filledAfter);
  t.regex(warnings.join('\n'), /^the metadata store is full \(\d+ characters for last uses.*$/);
  for (let at = 1; at <= 3_000; at++) deleted.add(at);
  await saver.save();
  saver.close();
  t.is(saved().length, 5_000);
});

test("after a round, a topic's saved last use is never late, and less than an hour early", async (t) => {
  const burst = fc.record({
    shard: fc.constantFrom(0, 1),
    protocol: fc.constantFrom(...USE_PROTOCOLS),
    topic: fc.integer({ min: 1, max: 2 }),
    first: fc.nat(300),
    users: fc.integer({ min: 1, max: 150 }),
    pauseMs: fc.nat(2 * ENDED_MS),
  });
  const property = fc.asyncProperty(fc.array(burst, { minLength: 15, maxLength: 25 }), async (bursts) => {
    const { shards, pass, newSaver, saved, writes } = world(120);
    const saver = newSaver();
    const truth = new Map<string, number>();
    const errors = () =>
      [...truth].map(([key, at]) => at - (saved().find((use) => use.protocol + use.topic === key)?.lastAt ?? 0));
    for (const { shard, protocol, topic, first, users, pauseMs } of bursts) {
      truth.set(protocol + topic, pass(pauseMs));
      for (let at = first; at < first + users; at++)
        shards[shard].consumed(`u${at >> 1}`, protocol, id(topic), `g${at}`);
      const before = writes();
      await saver.save();
      t.true(writes() - before <= shards.length && errors().every((ms) => ms >= 0 && ms < RESAVE_MS));
    }
    pass(ENDED_MS);
    await saver.save();
    saver.close();
    t.true(errors().every((ms) => ms === 0) && shards.every(({ uses }) => uses.size === 0));
  });
  await fc.assert(property, { seed: seedOf(1), numRuns: 10 });
});

function countingShard(kinds: ReadonlyMap<string, UserKind>) {
  const shard = new ShardActivity(
    100,
    () => true,
    undefined,
    (user) => kinds.get(user) ?? 'other',
  );
  return Object.assign(shard, {
    use: (user: string) => shard.produced(user, 'native', id<TopicId>(1), 1, 10),
    pass(seconds: number): void {
      for (let left = seconds; left > 0; left--) shard.tick(0);
    },
    series(): string[] {
      const all: string[] = [];
      shard.metrics((name, [user], value) => void (name.endsWith('bytes') && all.push(`${name} ${user} ${value}`)));
      return all;
    },
  });
}

test('an app has its series however many other users there are', (t) => {
  const shard = countingShard(new Map([['shop', 'app']]));
  for (let index = 0; index < 3_000; index++) shard.use(`run-${index}`);
  shard.use('shop');
  t.is(shard.series()[0], 'user_produced_bytes shop 10');
  t.is(shard.series().at(-1), 'app_produced_bytes shop 10');
});

test('a deleted user departs at once, and an idle one when there are many', (t) => {
  const kinds = new Map<string, UserKind>([
    ['former', 'account'],
    ['nightly', 'account'],
  ]);
  const shard = countingShard(kinds);
  for (const user of ['former', 'nightly', 'visitor', 'busy']) shard.use(user);
  kinds.delete('former');
  shard.pass(1);
  t.deepEqual(shard.departedUsers(), ['former']);
  shard.forgetUsers(['former']);
  shard.pass(600);
  t.deepEqual(shard.departedUsers(), []);
  for (let index = 0; index < 100; index++) shard.use(`run-${index}`);
  shard.use('busy');
  t.deepEqual(shard.departedUsers(), ['visitor']);
  t.deepEqual(shard.idleAmong(['busy', 'unknown', 'visitor']), ['unknown', 'visitor']);
  shard.forgetUsers(['visitor']);
  t.notRegex(shard.series().join(), /former|visitor/);
  shard.use('visitor');
  t.true(shard.series().includes('user_produced_bytes visitor 10'));
});
