/** `callboard backup` between standalone nodes: increments, damage, interruptions, and changes during a backup. */
import { readdirSync, readFileSync, rmSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { createBackup } from '../../../src/backup/create.ts';
import { restoreBackup } from '../../../src/backup/restore.ts';
import { connect } from '../../../src/client/index.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { Request } from '../../../src/requests/request.ts';
import {
  backup,
  contentsOf,
  flipBit,
  messages,
  runOf,
  start,
  targetOf,
  temporaryFolder,
} from '../../support/backup/support.ts';
import { until } from '../../support/until.ts';

test.serial('a backup is incremental, refuses damage, and survives interruptions', async (t) => {
  const [source, folder] = [await start(t), join(temporaryFolder(t), 'new', 'target')];
  await source.admin.createTopic('volatile', { settings: { engine: 'memory' } });
  await source.producer.sendBatch([...messages('orders', 300, 20_000), ...messages('volatile', 5)]);
  const first = (await source.run('create', '--to', folder)).json;
  t.like(first, { topics: 2, basedOn: null, writtenBytes: first.bytes });
  t.is(statSync(folder).mode & 0o777, 0o700);
  t.is(statSync(join(folder, 'backups', `${first.id}.json`)).mode & 0o777, 0o600);

  await source.producer.sendBatch(messages('orders', 10));
  const stop = (call: string, after: number) => (request: Request) => {
    if (request.call === call && after-- === 0) throw new Error('interrupted');
  };
  await t.throwsAsync(createBackup(await targetOf(folder), runOf(source.client, stop('readLog', 0))));
  const second = (await source.run('create', '--to', folder)).json;
  t.is(second.basedOn, first.id);
  t.true(second.writtenBytes < 10_000);
  const listed = (await backup(['list', '--from', folder])).json as { state: string }[];
  t.deepEqual(
    listed.map(({ state }) => state),
    ['complete', 'unfinished', 'complete'],
  );
  t.is((await backup(['verify', '--from', folder])).code, 0);
  t.regex((await source.run('restore', '--from', folder)).error, /needs an empty cluster.*has the topic/);

  const empty = await start(t);
  const target = await targetOf(folder);
  const newest = await target.describe(second.id);
  if (newest.state !== 'complete') return t.fail(newest.state);
  const objects = newest.manifest.logs.flatMap(({ pieces }) => pieces.map(({ hash }) => join(folder, 'data', hash)));
  const manifestFile = join(folder, 'backups', `${second.id}.json`);
  for (const file of [...objects, manifestFile]) {
    const repair = flipBit(file);
    for (const damage of [() => undefined, () => truncateSync(file, 10)]) {
      damage();
      t.is((await backup(['verify', '--from', folder])).code, 5);
      t.is((await empty.run('restore', '--from', folder)).code, 5);
    }
    repair();
  }
  t.deepEqual(await empty.admin.listTopics(), []);

  await t.throwsAsync(restoreBackup(target, newest.manifest, runOf(empty.client, stop('appendAt', 9))));
  await empty.stop();
  const restored = await start(t, { data: empty.data });
  await t.throwsAsync(restored.admin.createTopic('early'), { message: /restore of backup .* has not finished/ });
  await t.throwsAsync(restored.admin.describeGroup('any', { timeoutMs: 500 }));
  t.regex((await restored.run('restore', '--from', folder, '--id', first.id)).error, /has not finished/);
  t.like(await restored.run('restore', '--from', folder), { code: 0, json: { id: second.id, notes: [] } });
  for (const topic of ['orders', 'volatile'])
    t.deepEqual(await contentsOf(restored.client, topic), await contentsOf(source.client, topic));
  t.is((await restored.producer.send({ topic: 'orders', value: 'next' })).offset, 310);
  t.regex((await restored.run('restore', '--from', folder)).error, /was restored from backup/);

  rmSync(objects[0] as string);
  t.regex((await source.run('create', '--to', folder)).json.notes.join(), /missing or damaged objects/);
  t.is((await backup(['verify', '--from', folder])).code, 0);
});

test.serial('what changes during a backup neither loses a message nor tears a transaction', async (t) => {
  const [source, folder] = [await start(t), temporaryFolder(t)];
  const { admin, producer, client } = source;
  const compacted = { cleanup: 'compact', segmentMs: 1_000, dirtyRatioMin: 0, tombstoneRetentionMs: 0 } as const;
  await admin.createTopic('prices', { settings: compacted });
  await admin.createTopic('short', { settings: { segmentBytes: MIB, retentionBytes: 2 * MIB } });
  await producer.sendBatch([...messages('short', 10), ...messages('doomed', 1), ...messages('work', 2)]);
  for (const value of ['old', 'kept']) await producer.send({ topic: 'prices', key: 'a', value });
  await producer.send({ topic: 'prices', key: 'b', value: 'deleted' });
  await source.run('create', '--to', folder);
  await producer.send({ topic: 'prices', key: 'b', value: null });
  await until('the tombstone to go', async () => {
    await producer.send({ topic: 'prices', key: 'tick', value: '' });
    return (await contentsOf(client, 'prices')).every(({ key }) => key !== 'b');
  });
  const { handle } = await client.schedule({ topic: 'reminders', value: 'due' }, { delayMs: 3_600_000 });
  const worker = client.queue({
    queue: 'work',
    topics: 'work',
    settings: { leaseMs: 1_000, backoff: { type: 'fixed', delayMs: 1 } },
  });
  const transactional = client.transactionalProducer({ transactionalId: 'ledger' });
  await transactional.transaction((transaction) =>
    transaction.sendBatch([...messages('debit', 1), ...messages('credit', 1)]),
  );
  const [opened, cut] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const committing = transactional.transaction(async (transaction) => {
    await transaction.send({ topic: 'debit', value: 'open' });
    opened.resolve();
    await cut.promise;
    await transaction.send({ topic: 'credit', value: 'open' });
  });
  await opened.promise;
  const [leased] = await worker.receive();

  async function changeEverything(): Promise<void> {
    cut.resolve();
    await Promise.allSettled([leased?.reject('poison')]);
    await Promise.all([committing, admin.deleteTopic('doomed'), admin.scheduled.reschedule(handle, { delayMs: 0 })]);
    await producer.send({ topic: 'prices', key: 'a', value: 'after the cut' });
    await until('retention', async () => {
      await producer.sendBatch(messages('short', 50, 20_000));
      return (await admin.offsets('short', 'begin'))[0]?.offset;
    });
    // Long enough for a segment to roll and be compacted.
    const since = Date.now();
    await until(
      async () => (await producer.send({ topic: 'prices', key: 'tick', value: '' })) && Date.now() > since + 3_500,
    );
  }
  let changing: Promise<void> | undefined;
  const { notes } = await createBackup(
    await targetOf(folder),
    runOf(client, ({ call }) => {
      if (call === 'readLog') changing ??= changeEverything();
      return call === 'readLog' && changing;
    }),
  );
  t.regex(notes.join(), /short: starts at offset 10,.*doomed: left out/);

  const restored = await start(t);
  t.like(await restored.run('restore', '--from', folder, '--no-retention'), { code: 0, json: { notes: [] } });
  t.is((await restored.admin.describeTopic('short')).topic.settings.retentionMs, -1);
  const values = async (topic: string) =>
    (await contentsOf(restored.client, topic)).filter(({ key }) => key !== 'tick');
  t.deepEqual(
    (await values('prices')).map(({ offset, value }) => [offset, value]),
    [[1, 'kept']],
  );
  t.deepEqual([(await values('debit')).length, (await values('credit')).length], [1, 1]);
  t.is((await restored.producer.send({ topic: 'short', value: 'next' })).offset, 10);
  const [waiting] = await restored.admin.scheduled.list({ topic: 'reminders' });
  await restored.admin.scheduled.reschedule(waiting?.handle as string, { delayMs: 0 });
  t.like(await until(async () => (await values('reminders'))[0]), { value: 'due' });
  const again = restored.client.queue({ queue: 'work', topics: 'work' });
  t.truthy(await until(async () => (await again.receive()).find(({ offset }) => offset === leased?.offset)));
});

test.serial('restore checks keys and sizes first, keeps the administrator, and is audited', async (t) => {
  const secure = { 'auth.enabled': true, 'admin.password': 'the-old-password', 'auth.encryptionKeys': 'k'.repeat(32) };
  const [source, folder] = [await start(t, secure), temporaryFolder(t)];
  await source.client.access().addUser('app', { password: 'app-password', signingKey: 'a-signing-key' });
  await source.producer.send({ topic: 'large', value: Buffer.alloc(200_000) });
  const asApp = { CALLBOARD_SERVER: source.server, CALLBOARD_USER: 'app', CALLBOARD_PASSWORD: 'app-password' };
  t.is((await backup(['create', '--to', folder], asApp)).code, 4);
  t.deepEqual(readdirSync(folder), []);
  await source.run('create', '--to', folder);
  for (const name of readdirSync(join(folder, 'data')))
    t.notRegex(readFileSync(join(folder, 'data', name), 'latin1'), /"key":"secret"|a-signing-key/);

  const fresh = { ...secure, 'admin.password': 'the-new-password' };
  const otherKey = await start(t, { ...fresh, 'auth.encryptionKeys': 'x'.repeat(32) });
  t.regex((await otherKey.run('restore', '--from', folder)).error, /encrypted with the key/);
  const small = await start(t, { ...fresh, 'limits.frameBytes': 65_536, 'topics.batchBytesMax': 10_000 });
  t.regex((await small.run('restore', '--from', folder)).error, /raise limits.frameBytes/);
  t.deepEqual(await small.admin.listTopics(), []);
  const restored = await start(t, fresh);
  t.regex((await restored.run('restore', '--from', folder)).json.notes.join(), /account admin: already exists/);
  await (await connect({ server: restored.server, user: 'app', password: 'app-password' })).close();
  const audited = (data: string): string => readFileSync(join(data, 'audit.log'), 'utf8');
  await until(() => /"restore".*finish/.test(audited(restored.data)));
  t.notRegex(audited(restored.data), /scram|"0":/);
  t.regex(audited(source.data), /"admin".*"backup".*begin/);
});

test('a target that is no folder or store is refused before anything is sent', async (t) => {
  const folder = temporaryFolder(t);
  for (const target of ['', 'ftp://localhost/x', 's3://user:secret@bucket/x'])
    t.like(await backup(['list', '--from', target]), { code: 2 });
  t.is((await backup(['list', '--from', folder, '--region', 'eu-west-1'])).code, 2);
  t.is((await backup(['verify', '--from', folder])).code, 2);
});
