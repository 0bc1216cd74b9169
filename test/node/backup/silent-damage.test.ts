/** Damage to a shared object that a listing does not show. A new backup must not depend on such an object. */
import { utimesSync } from 'node:fs';
import test from 'ava';
import { largeFilesIn, SMALL_BYTES, setUp } from '../../support/backup/silent-damage.ts';
import { flipBit, temporaryFolder } from '../../support/backup/support.ts';
import { faultyS3 } from '../../support/faulty-s3.ts';

test.serial('a flipped bit in a folder is repaired, unless --no-recheck trusts the listing', async (t) => {
  const folder = temporaryFolder(t);
  const { run, expectRepair } = await setUp(t, folder);
  const [file = ''] = largeFilesIn(folder);
  flipBit(file);
  utimesSync(file, 0, 0);
  t.like(await run('create', '--no-recheck'), { code: 0, json: { writtenBytes: 0 } });
  await expectRepair();
});

test.serial('an object that a store lists but cannot return is uploaded under another name', async (t) => {
  const s3 = await faultyS3(t);
  const { run, expectRepair } = await setUp(t, 's3://bucket', s3.environment);
  const large = () => [...s3.objects].filter(([, { bytes }]) => bytes.length > SMALL_BYTES);
  const [[key, object] = []] = large();

  let isDown = false;
  s3.refusal = (method, asked) => {
    isDown ||= asked === key;
    return method === 'GET' && asked !== '' && isDown && 500;
  };
  t.like(await run('create', '--timeout', '1s'), { code: 1 }, 'an outage is not taken for a loss');

  // A lost volume, and then an encryption key that was disabled.
  const refusals = new Map<string, number>();
  s3.refusal = (method, asked) => method === 'GET' && (refusals.get(asked) ?? false);
  for (const status of [500, 400]) {
    refusals.set(large().at(-1)?.[0] ?? '', status);
    await expectRepair('--timeout', '3s');
  }
  t.deepEqual(
    large().map(([name]) => name),
    [key, `${key}.1`, `${key}.2`],
  );
  t.is(s3.objects.get(key ?? ''), object, 'the first may return, and earlier backups need it');
});
