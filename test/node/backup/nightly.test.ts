/** What a nightly job needs of `callboard backup`: cheap runs, difficult stores, encryption, and single topics. */

import { readdirSync, readFileSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import anyTest from 'ava';
import { restoreTopics } from '../../../src/backup/restore-topics.ts';
import { isTransactionLog } from '../../../src/model/ids.ts';
import { batchesIn, readBaseOffset } from '../../../src/records/batch.ts';
import {
  backup,
  contentsOf,
  flipBit,
  messages,
  newestIn,
  runOf,
  start,
  targetOf,
  temporaryFolder,
} from '../../support/backup/support.ts';
import { faultyS3, type S3Object } from '../../support/faulty-s3.ts';
import { apiClient } from '../../support/http.ts';
import { trim } from '../../support/mirror/support.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;

test('a backup outlasts throttling, needs no right to delete, and moves little without new records', async (t) => {
  const [source, s3] = [await start(t, { 'alerts.intervalMs': 200 }), await faultyS3(t)];
  const run = (...args: string[]) =>
    backup([...args, 's3://bucket/x'], { ...s3.environment, CALLBOARD_SERVER: source.server });
  const metrics = async (): Promise<string> => (await fetch(`${source.url}/metrics`)).text();
  s3.refusal = (method) => method === 'PUT' && 503;
  // The short timeout also applies to the node, which a busy machine may not reach in time.
  const refused = await until(() => run('create', '--timeout', '1s', '--to'), {
    accept: ({ error }) => /s3:/.test(error),
  });
  t.regex(refused.error, /cannot write backups\/.* in s3:.*Status503/);
  t.notRegex(await metrics(), /^callboard_backup_age_seconds/m);
  let throttled = 3;
  s3.refusal = (method) => (method === 'DELETE' ? 403 : method === 'PUT' && throttled-- > 0 && 503);
  await source.admin.createTopic('prices', { settings: { cleanup: 'compact' } });
  for (const count of [250, 3, 60]) {
    await source.producer.sendBatch([...messages('orders', count, 20_000), ...messages('prices', 10, 20_000)]);
    t.like(await run('create', '--to'), { code: 0, json: { notes: { length: 0 } } });
  }
  for (const change of [() => undefined, () => source.admin.alterTopic('orders', { settings: { retentionMs: -1 } })]) {
    await change();
    s3.movedBytes = 0;
    t.is((await run('create', '--to')).code, 0);
    t.true(s3.movedBytes < 30_000, `${s3.movedBytes} bytes`);
  }
  t.regex(await metrics(), /^callboard_backup_age_seconds\S* \d+$/m);
  const api = apiClient(source.url);
  await api('PUT /alerts/rules/backup-overdue', { measure: 'backupAgeSeconds', above: 0, forMs: 0 });
  await until(async () => JSON.stringify((await api('GET /alerts')).items).includes('backup-overdue'));

  t.regex((await run('prune', '--keep', '1', '--from')).error, /cannot delete backups/);
  s3.refusal = () => false;
  const { kept } = (await run('prune', '--keep', '1', '--from')).json;
  t.deepEqual((await run('verify', '--from')).json, [{ id: kept[0], state: 'intact' }]);
  (s3.objects.get(`x/backups/${kept[0]}.json`) as S3Object).bytes = Buffer.from('torn');
  t.is((await run('verify', '--from')).code, 5);
});

test("an encrypted backup hides its contents, and another cluster's is restored only by its id", async (t) => {
  const [source, fresh, folder] = [await start(t), await start(t), temporaryFolder(t)];
  const run = ({ server }: typeof source, words: string, key = 'k'.repeat(32)) =>
    backup([...words.split(' '), folder], { CALLBOARD_SERVER: server, CALLBOARD_BACKUP_KEY: key });
  await source.producer.sendBatch(['orders', 'cache.a'].map((topic) => ({ topic, value: 'confidential' })));
  const create = async (more = '') => (await run(source, `create --exclude cache.*${more} --to`)).json;
  t.like(await create(), { topics: 1, excluded: ['cache.a'] });
  const files = (name: string): string[] => readdirSync(join(folder, name)).map((file) => join(folder, name, file));
  for (const file of [...files('data'), ...files('backups')])
    t.notRegex(readFileSync(file, 'latin1'), /confidential|orders|cache\./);
  for (const key of ['', 'short', 'x'.repeat(32)]) t.is((await run(source, 'create --to', key)).code, 2);
  t.regex((await source.run('create', '--to', folder)).error, /encrypted with the key \w+, but no key/);
  // Even the cheapest check reads a file that was modified.
  for (const [modifiedAt, more] of [
    [new Date(Date.now() + 60_000), ' --no-recheck'],
    [0, ' --recheck'],
  ] as const) {
    const [file = ''] = files('data');
    flipBit(file);
    utimesSync(file, modifiedAt, modifiedAt);
    t.is((await run(source, 'verify --from')).code, 5);
    t.regex((await create(more)).notes.join(), /damaged objects \(1\)/);
  }
  const { id, writtenBytes } = await create();
  t.is(writtenBytes, 0);

  t.regex((await run(fresh, 'create --to')).json.notes.join(), /of another cluster/);
  t.is((await run(fresh, 'prune --keep 1 --from')).json.kept.length, 2);
  t.regex((await run(fresh, 'restore --from')).error, new RegExp(`${id}: 1 topic.*0 topics.*--id`, 's'));
  t.is((await run(fresh, `restore --id ${id} --from`)).code, 0);
  t.like(await fresh.admin.listTopics(), { length: 1 });
  t.deepEqual(await contentsOf(fresh.client, 'orders'), await contentsOf(source.client, 'orders'));
});

test('single topics return to a running node at their offsets, with only their committed records', async (t) => {
  const [{ client, admin, producer, run, kafkaPort }, folder] = [await start(t), temporaryFolder(t)];
  await admin.createTopic('orders', { partitions: 3, settings: { retentionMs: '90d', keyIndex: true } });
  await admin.createTopic('readings', { settings: { mqttPrefix: 'sensors' } });
  await admin.createTopic('volatile', { settings: { engine: 'memory' } });
  await producer.sendBatch(['orders', 'readings', 'volatile'].flatMap((topic) => messages(topic, 30)));
  t.is(await trim(kafkaPort, 'orders', 2), 0);
  const writer = client.transactionalProducer({ transactionalId: 'writer' });
  const write = (count: number, then: () => unknown) =>
    writer.transaction(async (open) => {
      await open.sendBatch(messages('orders', count, 20_000).map((message) => ({ ...message, partition: 1 })));
      await then();
    });
  await t.throwsAsync(write(300, () => Promise.reject(new Error('an abort that spans two objects'))));
  await write(2, () => undefined);
  const expected = await contentsOf(client, 'orders');
  await write(3, () => run('create', '--to', folder));
  const restore = (words: string) => run('restore', '--from', folder, ...words.split(' '));
  for (const [words, error] of Object.entries({
    '--topics orders': /orders exists.*--as/,
    '--topics orders,absent': /no topic that matches/,
    '--topics * --as one': /cannot get one name/,
    '--topics orders --as a/b': /not allowed/,
    '--as other': /needs --topics/,
  }))
    t.regex((await restore(words)).error, error);

  const target = await targetOf(folder);
  let appends = 0;
  const interrupted = runOf(
    client,
    ({ call }) => call === 'appendAt' && ++appends > 5 && Promise.reject(new Error('stop')),
  );
  await t.throwsAsync(restoreTopics(target, await newestIn(target), interrupted, { topics: ['orders'], as: '*.old' }));
  await t.throwsAsync(producer.send({ topic: 'orders.old', value: 'early' }), { message: /until it is restored/ });
  await producer.send({ topic: 'orders', value: 'meanwhile' });
  t.regex((await restore('--topics * --as *.old')).json.notes.join(), /readings.old: .*mapping.*retention is off/);
  t.deepEqual(await contentsOf(client, 'orders.old'), expected);
  t.deepEqual(await contentsOf(client, 'volatile.old'), await contentsOf(client, 'volatile'));
  const settingsOf = async (name: string) => (await admin.describeTopic(name)).topic.settings;
  t.deepEqual(await settingsOf('orders.old'), await settingsOf('orders'));
  t.regex((await restore('--topics orders --as orders.old')).json.notes.join(), /left as it is/);
  await admin.deleteTopic('orders');
  t.like(await restore('--topics orders'), { code: 0, json: { restored: ['orders'] } });
  await client.producer().send({ topic: 'orders', partition: 2, value: 'next' });
  t.like(await contentsOf(client, 'orders'), [...expected, { value: 'next' }]);
});

test('a single topic keeps a transaction whose commit was decided, but whose marker is not in the backup', async (t) => {
  const [{ client, run }, folder] = [await start(t), temporaryFolder(t)];
  await client
    .transactionalProducer({ transactionalId: 'writer' })
    .transaction((open) => open.sendBatch(messages('ledger', 2)));
  await run('create', '--to', folder);
  const target = await targetOf(folder);
  const manifest = await newestIn(target);
  // The topic loses its marker. The coordinator's log keeps its first three batches: the id, the partition and the decision.
  const logs = manifest.logs.map(async ({ pieces: [piece], ...log }) => {
    const all = [...batchesIn(await target.read(piece as never))];
    const batches = all.slice(0, isTransactionLog(log.log) ? 3 : -1);
    const next = all[batches.length];
    const [end, bytes] = [next ? readBaseOffset(next) : log.end, Buffer.concat(batches)];
    const shorter = { hash: target.cipher.hash(bytes), bytes: bytes.length, start: 0, end };
    await target.write(shorter, bytes);
    return { ...log, end, pieces: [shorter] };
  });
  await restoreTopics(target, { ...manifest, logs: await Promise.all(logs) }, runOf(client, Boolean), {
    topics: ['ledger'],
    as: 'copy',
  });
  t.deepEqual(await contentsOf(client, 'copy'), await contentsOf(client, 'ledger'));
});

test("a mirror's plain password is noted, and an encrypted one needs its key", async (t) => {
  const sasl = { user: 'admin', password: 'the-password-at-the-source' };
  const source = await start(t, { 'auth.enabled': true, 'admin.password': sasl.password });
  await source.admin.createTopic('orders');
  async function backUpMirror(keys: string) {
    const [standby, folder] = [await start(t, { 'auth.encryptionKeys': keys }), temporaryFolder(t)];
    await standby.admin.mirrors.create('old', { from: [`127.0.0.1:${source.kafkaPort}`], sasl });
    return { folder, notes: (await standby.run('create', '--to', folder)).json.notes.join() };
  }
  t.regex((await backUpMirror('')).notes, /mirror old: .*plain text/);
  const { folder, notes } = await backUpMirror('k'.repeat(32));
  t.is(notes, '');
  const [without, holder] = [
    await start(t),
    await start(t, { 'auth.encryptionKeys': ['x'.repeat(32), 'k'.repeat(32)] }),
  ];
  t.regex((await without.run('restore', '--from', folder)).error, /mirror old: .*which this node lacks/);
  t.is((await without.run('restore', '--from', folder, '--ignore-mirror-keys')).code, 0);
  t.is((await holder.run('restore', '--from', folder)).code, 0);
});
