/** Tables of compacted topics on a real node. */
import test from 'ava';
import kafkajs from 'kafkajs';
import { type CallboardError, connect, serializers, type Table, typedTopic } from '../../../src/client/index.ts';
import { systemClock } from '../../../src/client/system.ts';
import { Rows } from '../../../src/client/table/rows.ts';
import { embedded, numbers } from '../../support/client/embedded.ts';
import { until } from '../../support/until.ts';

const login = { user: 'admin', password: 'a-test-password' };
const { node, client, server, stop } = await embedded(
  { 'auth.enabled': true, 'admin.password': login.password },
  login,
);
const admin = client.admin();
test.after.always(stop);

/** Creates a compacted topic, and returns a function that writes to it. */
async function compacted(topic: string, partitions = 1) {
  await admin.createTopic(topic, { partitions, settings: { cleanup: 'compact,delete' } });
  const producer = client.producer();
  return (values: Record<string, string | null>, rest = {}) =>
    producer.sendBatch(Object.entries(values).map(([key, value]) => ({ topic, key, value, ...rest })));
}

const synced = (table: Table) => table.sync().then(() => Object.fromEntries(table));

function changesOf(table: Table): string[] {
  const changes: string[] = [];
  table.watch((value, key) => changes.push(`${key}=${value}`));
  return changes;
}

test('a table opens with the latest values, and tells its watchers of each change', async (t) => {
  const put = await compacted('prices', 3);
  await put({ tea: '1', café: '2 €', gone: '3', '': '' });
  await put({ tea: '4', gone: null });
  const table = await client.table('prices');
  t.deepEqual(Object.fromEntries(table), { tea: '4', café: '2 €', '': '' });
  t.deepEqual([table.size, table.get('café'), table.get('gone'), table.has('')], [3, '2 €', undefined, true]);
  const all = changesOf(table);
  const tea: unknown[] = [];
  const unwatch = table.watch('tea', (value) => tea.push(value));
  await put({ tea: '5', café: '2 €', gone: null, '': null });
  await until(() => all.length === 2);
  unwatch();
  await put({ tea: null });
  await table.sync();
  t.deepEqual(all.sort(), ['=undefined', 'tea=5', 'tea=undefined']);
  t.deepEqual(tea, ['5']);
  await Promise.all([t.throwsAsync(table.sync(), { code: 'CLOSED' }), table.close()]);
  t.throws(() => table.get('tea'), { code: 'CLOSED' });
});

test('an invalid value or a failing watcher affects nothing else', async (t) => {
  const put = await compacted('typed');
  const errors: CallboardError[] = [];
  const topic = typedTopic('typed', { key: serializers.json<number>(), value: serializers.json<{ n: number }>() });
  const table = await client.table(topic, { onError: (error) => errors.push(error) });
  const seen: unknown[] = [];
  table.watch(2, () => Promise.reject(new Error('watcher')));
  table.watch((value, key) => seen.push([key, value?.n]));
  await put({ 1: '{', 2: '{"n":7}' });
  await until(() => errors.length === 2);
  t.deepEqual(seen, [[2, 7]]);
  t.throws(() => table.get(1), { message: /typed\/0 offset 0 cannot be decoded/ });
});

test('a table has only committed records', async (t) => {
  await compacted('ledger');
  const table = await client.table('ledger');
  const producer = client.transactionalProducer({ transactionalId: 'ledger' });
  const aborting = producer.transaction(async (tx) => {
    await tx.send({ topic: 'ledger', key: 'aborted', value: '1' });
    t.deepEqual(await synced(table), {});
    t.is((await client.table('ledger')).size, 0);
    throw new Error('abort');
  });
  await t.throwsAsync(aborting, { message: 'abort' });
  await producer.transaction((tx) => tx.send({ topic: 'ledger', key: 'kept', value: '2' }));
  await until(() => table.has('kept'));
  for (const one of [table, await client.table('ledger')]) t.deepEqual(await synced(one), { kept: '2' });
});

test('a table follows keys into added partitions', async (t) => {
  const put = await compacted('grown');
  const table = await client.table('grown');
  await admin.alterTopic('grown', { partitions: 2 });
  await put({ changed: 'old', deleted: 'old', kept: 'old' }, { partition: 0 });
  await put({ changed: 'new', deleted: null }, { partition: 1 });
  for (const one of [table, await client.table('grown')])
    t.deepEqual(await synced(one), { changed: 'new', kept: 'old' });
});

test('the later record of a key wins, whichever partition is read first', (t) => {
  const key = Buffer.from('k');
  const older = { topic: 't', partition: 1, offset: 9, timestamp: 1, key, value: key, headers: [] };
  for (const value of [Buffer.from('new'), null]) {
    const records = [older, { ...older, partition: 0, offset: 0, timestamp: 2, value }];
    for (const order of [records, records.toReversed()]) {
      const rows = new Rows(1_000);
      for (const record of order) rows.apply(record);
      t.is(rows.live.get('k')?.value, value?.toString());
    }
  }
});

test('a table empties with its topic, and fills from a new topic of that name', async (t) => {
  await (await compacted('again'))({ old: '1' });
  const table = await client.table('again');
  const changes = changesOf(table);
  await admin.deleteTopic('again');
  await until(() => table.size === 0);
  await (await compacted('again', 2))({ new: '2' });
  await until(() => table.size === 1);
  t.deepEqual(changes, ['old=undefined', 'new=2']);
});

test('keys leave a table when their records are trimmed', async (t) => {
  await (await compacted('trimmed'))({ a: '1', b: '2' });
  const table = await client.table('trimmed');
  const changes = changesOf(table);
  const kafka = new kafkajs.Kafka({
    brokers: [`127.0.0.1:${node.kafka?.port}`],
    sasl: { mechanism: 'plain', username: login.user, password: login.password },
  }).admin();
  t.teardown(() => kafka.disconnect());
  await kafka.connect();
  await kafka.fetchTopicOffsets('trimmed');
  await kafka.deleteTopicRecords({ topic: 'trimmed', partitions: [{ partition: 0, offset: '1' }] });
  t.deepEqual(await synced(table), { b: '2' });
  t.deepEqual(changes, ['a=undefined']);
});

test('a table that was away for longer than tombstones are kept reloads, and reports only differences', async (t) => {
  const put = await compacted('slept');
  await put({ same: '1', deleted: '2' });
  let sleptMs = 0;
  const clock = { ...systemClock, now: () => Date.now() + sleptMs };
  await using sleeper = await connect(server, { ...login, clock });
  // Hides the tombstone from the first copy, as compaction would.
  const table = await sleeper.table('slept', {
    interceptors: [{ beforeConsume: ({ value }) => value !== null || sleptMs > 0 }],
  });
  const changes = changesOf(table);
  await put({ deleted: null });
  t.deepEqual(await synced(table), { same: '1', deleted: '2' });
  sleptMs = 2 * 86_400_000;
  t.deepEqual(await synced(table), { same: '1' });
  t.deepEqual(changes, ['deleted=undefined']);
});

test('replaced and deleted values free their memory, and a table above its limit fails', async (t) => {
  const put = await compacted('bounded');
  const errors: string[] = [];
  const options = { memoryBytes: 1_500, onError: ({ code }: CallboardError) => errors.push(code) };
  const table = await client.table('bounded', options);
  for (const key of numbers(10)) {
    await put({ [key]: 'x', same: key.repeat(300) });
    await put({ [key]: null });
    await table.sync();
  }
  await put({ large: 'x'.repeat(1_000) });
  await t.throwsAsync(table.sync(), { code: 'TABLE_FULL' });
  t.throws(() => table.get('same'), { code: 'TABLE_FULL' });
  await t.throwsAsync(client.table('bounded', options), { code: 'TABLE_FULL' });
  t.deepEqual(errors, ['TABLE_FULL']);
});

test('a table needs the right to read, for as long as it is open', async (t) => {
  await (await compacted('secret'))({ a: '1' });
  const access = client.access();
  const rule = { user: 'guest', type: 'topic', name: 'secret' } as const;
  await access.addUser('guest', { password: login.password });
  await access.addRules([
    { ...rule, action: 'describe' },
    { ...rule, action: 'read' },
  ]);
  await using guest = await connect(server, { ...login, user: 'guest' });
  const failure = Promise.withResolvers();
  const table = await guest.table('secret', { onError: failure.resolve });
  await access.removeRules([{ ...rule, action: 'read' }]);
  await failure.promise;
  t.throws(() => table.get('a'), { code: 'TOPIC_DENIED' });
  await t.throwsAsync(guest.table('secret'), { code: 'TOPIC_DENIED' });
});

test('a missing or uncompacted topic and wrong arguments are refused', async (t) => {
  await admin.createTopic('plain');
  await compacted('fine');
  await t.throwsAsync(client.table('absent'), { code: 'UNKNOWN_TOPIC' });
  const table = await client.table('fine');
  for (const wrong of [
    () => client.table('plain'),
    () => client.table({ topic: 'fine' } as never),
    () => client.table('fine', { from: 'end' } as never),
    () => client.table('fine', { memoryBytes: 0 }),
    async () => table.get(7 as never),
    async () => table.watch('key' as never),
  ])
    await t.throwsAsync(wrong, { code: 'INVALID_OPTION' });
});
