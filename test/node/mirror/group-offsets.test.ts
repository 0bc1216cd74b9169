/** A mirror's copies of consumer groups' offsets. The tests run side by side, each with a mirror of its own. */
import test from 'ava';
import { offsetFetch } from '../../../src/protocols/kafka/calls/offset-fetch.ts';
import { caughtUp, commit, site, withWire } from '../../support/mirror/support.ts';
import { until } from '../../support/until.ts';

const [old, own] = [await site(), await site()];
test.after.always(() => Promise.all([own.stop(), old.stop()]));

/** A mirror of the topics that start with its name. */
async function mirror(name: string) {
  await own.mirrors.create(name, { from: old.from, topics: [`${name}*`] });
  await caughtUp(own.client, name);
}

const committed = (groupId: string) =>
  withWire(
    own.kafkaPort,
    async (wire) => (await wire.request(offsetFetch, 7, { groupId, topics: null }))?.topics[0]?.partitions[0],
  );

test('group offsets follow the source up to the end of the copy, until a local client commits', async (t) => {
  await old.send('offsets', 'a', 'b', 'c');
  for (const group of ['follows', 'local']) await commit(old.kafkaPort, group, 'offsets', 2);
  await commit(old.kafkaPort, 'beyond', 'offsets', 99);
  await mirror('offsets');
  await commit(own.kafkaPort, 'local', 'offsets', 1);
  for (const group of ['follows', 'local']) await commit(old.kafkaPort, group, 'offsets', 3);
  const { notes } = await own.mirrors.promote('offsets');
  t.like(await committed('follows'), { committedOffset: 3, committedLeaderEpoch: -1, metadata: 'm' });
  t.like(await committed('local'), { committedOffset: 1 });
  t.like(await committed('beyond'), { committedOffset: 3 });
  t.regex(notes.join(), /"local".*commits of its own/);
});

test("a promotion waits while members here keep their group's offsets from being copied", async (t) => {
  await old.send('held', 'a', 'b');
  await mirror('held');
  await own.send('elsewhere', 'a');
  const member = own.client.consumer({ group: 'held', topics: 'elsewhere', from: 'begin' });
  const running = member.run(() => {});
  await until('the member', async () => (await committed('held')) !== undefined);
  await commit(old.kafkaPort, 'held', 'held', 2);
  const progress: string[] = [];
  const promoted = own.mirrors.promote('held', { timeoutMs: 60_000, onProgress: (doing) => progress.push(doing) });
  await until('the wait', () => progress.some((doing) => /"held": it has members here/.test(doing)));
  await Promise.all([member.close(), running]);
  // Other tests reset groups at the same source, and a mirror of all groups names those resets.
  t.deepEqual(
    (await promoted).notes.filter((note) => !note.startsWith('what the source could still undo')),
    [],
  );
  const offsets = await withWire(own.kafkaPort, (wire) =>
    wire.request(offsetFetch, 7, { groupId: 'held', topics: null }),
  );
  t.is(offsets?.topics.find(({ name }) => name === 'held')?.partitions[0]?.committedOffset, 2);
});

test('verify reports offsets that lag as lag, and other offsets and settings as differences', async (t) => {
  await old.send('compared', 'a', 'b', 'c');
  await commit(old.kafkaPort, 'compared', 'compared', 1);
  await mirror('compared');
  t.regex((await own.run('status', 'compared')).text, /Records: [\d.]+ s old\nGroup offsets: [\d.]+ s old/);
  t.regex(await (await fetch(`${own.url}/metrics`)).text(), /mirror_offsets_age_seconds\{.*"compared"/);
  await own.mirrors.pause('compared');
  await commit(old.kafkaPort, 'compared', 'compared', 2);
  const lagging = await own.run('verify', 'compared');
  t.is(lagging.code, 0);
  t.regex(lagging.text, /Behind: group "compared" is at 1 in compared\/0, and at 2 .*The copy is behind the source/s);
  await commit(old.kafkaPort, 'compared', 'compared', 0);
  await old.admin.alterTopic('compared', { settings: { retentionMs: -1 } });
  const { equal, stateDifferences } = await own.mirrors.verify('compared');
  t.false(equal);
  t.regex(String(stateDifferences), /retentionMs is \d+ here, and -1 at the source,group "compared" is at 1/);
  t.regex((await own.run('promote', 'compared', '--force')).text, /Records as of .*\nGroup offsets as of /);
});

test('a group that the source deletes loses its copied offsets, unless it is in use here', async (t) => {
  for (const topic of ['reset', 'reset-too']) await old.send(topic, 'a', 'b');
  for (const group of ['deleted', 'moved', 'stays']) await commit(old.kafkaPort, group, 'reset', 2);
  await mirror('reset');
  for (const group of ['deleted', 'moved']) await until(async () => (await committed(group))?.committedOffset === 2);
  await commit(own.kafkaPort, 'moved', 'reset-too', 1);
  for (const group of ['deleted', 'moved']) await old.admin.deleteGroup(group);
  await own.mirrors.promote('reset', { idleMs: 0 });
  t.is(await committed('deleted'), undefined);
  for (const group of ['moved', 'stays']) t.like(await committed(group), { committedOffset: 2 });
});
