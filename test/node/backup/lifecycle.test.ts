/** Backups share objects of any age, which a bucket's rules archive, expire and unlock by their age. */
import test, { type ExecutionContext } from 'ava';
import { backup, contentsOf, messages, start } from '../../support/backup/support.ts';
import { faultyS3, type S3Object } from '../../support/faulty-s3.ts';

const DAY_MS = 86_400_000;
const archived = (storageClass: string) => (object: S3Object) =>
  Object.assign(object, { storageClass, isArchived: true });

async function setUp(t: ExecutionContext) {
  const [source, s3] = [await start(t), await faultyS3(t)];
  await source.producer.sendBatch(messages('orders', 20, 5_000));
  const run = (command: string, ...args: string[]) =>
    backup([command, command === 'create' ? '--to' : '--from', 's3://bucket', ...args], {
      ...s3.environment,
      CALLBOARD_SERVER: source.server,
    });
  const records = () => [...s3.objects].find(([, { bytes }]) => bytes.length > 100_000) as [string, S3Object];
  const first = await run('create');
  t.is(first.code, 0, first.error);
  return { s3, run, records, firstId: first.json.id as string };
}

test.serial('a backup uploads again what a restore could not read, and shares the rest', async (t) => {
  const { s3, run, records } = await setUp(t);
  const FAULTS: Record<string, (object: S3Object, key: string) => unknown> = {
    'Glacier Flexible Retrieval': archived('GLACIER'),
    'Deep Archive': archived('DEEP_ARCHIVE'),
    'an archive tier of Intelligent-Tiering': archived('INTELLIGENT_TIERING'),
    "another store's archive class": archived('ColdArchive'),
    'a temporary copy from Glacier': (object) => Object.assign(object, { storageClass: 'GLACIER' }),
    truncated: (object) => Object.assign(object, { bytes: object.bytes.subarray(1) }),
    expired: (_, key) => s3.objects.delete(key),
  };
  for (const [name, harm] of Object.entries(FAULTS))
    for (const flag of ['--no-recheck', '--recheck']) {
      const [key, object] = records();
      harm(object, key);
      const { code, json, error } = await run('create', flag);
      t.is(code, 0, error);
      t.regex(json.notes.join(), /archived, missing or damaged objects \(1\)/, name);
      t.like(records()[1], { storageClass: 'STANDARD' }, name);
      t.is((await run('verify', '--id', json.id)).code, 0, name);
    }
  for (const storageClass of ['STANDARD_IA', 'GLACIER_IR', 'INTELLIGENT_TIERING', 'COLDLINE']) {
    records()[1].storageClass = storageClass;
    s3.movedBytes = 0;
    t.like(await run('create'), { code: 0, json: { notes: { length: 0 } } });
    t.true(s3.movedBytes < 100_000, storageClass);
  }

  s3.refusal = (method, key) => {
    // The metadata is uploaded after all records.
    if (method === 'PUT' && key.startsWith('data/')) archived('GLACIER')(records()[1]);
    return false;
  };
  for (const [key, { bytes }] of s3.objects) if (bytes[0] === '['.charCodeAt(0)) s3.objects.delete(key);
  const raced = await run('create');
  t.is(raced.code, 1);
  t.regex(raced.error, /changed during the backup: data\/\w+ is in an archive storage class/);
});

test.serial('archived backups do not count in a prune, and do not block newer ones', async (t) => {
  const { s3, run, records, firstId } = await setUp(t);
  const { id } = (await run('create')).json;
  archived('GLACIER')(records()[1]);
  t.like(await run('prune', '--keep', '1'), { code: 0, json: { kept: [firstId, id], notes: { length: 2 } } });
  t.like(await run('verify'), { code: 5 });

  for (const object of s3.objects.values()) archived('DEEP_ARCHIVE')(object);
  const empty = await start(t);
  const restore = () =>
    backup(['restore', '--from', 's3://bucket'], { ...s3.environment, CALLBOARD_SERVER: empty.server });
  t.regex((await restore()).error, /must first be restored in the store/);
  t.is((await run('create')).code, 0);
  const states = (await run('list')).json.map(({ state }: { state: string }) => state);
  t.deepEqual(states, ['archived', 'archived', 'complete']);
  t.regex((await run('prune', '--keep', '1')).error, /cannot tell which objects backup \S+ needs/);
  t.is((await restore()).code, 0);
  t.is((await contentsOf(empty.client, 'orders')).length, 20);
});

test.serial('an object is shared only during the first half of its expiry or lock period', async (t) => {
  const { s3, run, records } = await setUp(t);
  for (const rule of [
    { expiryMs: 30 * DAY_MS, lockMs: 0 },
    { expiryMs: 0, lockMs: 30 * DAY_MS },
    { expiryMs: 365 * DAY_MS, lockMs: 30 * DAY_MS },
  ])
    for (const days of [14, 16, 31]) {
      Object.assign(s3, rule);
      const modifiedAt = Date.now() - days * DAY_MS;
      records()[1].modifiedAt = modifiedAt;
      const { code, json } = await run('create');
      t.is(code, 0);
      t.is(records()[1].modifiedAt > modifiedAt, days > 15, `${days} days with ${JSON.stringify(rule)}`);
      t.is(/a lifecycle rule expires/.test(json.notes.join()), rule.expiryMs > 0);
    }
});
