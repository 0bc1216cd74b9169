/** A store that answers the probe's reads, but takes no upload, shows as failing too. */
import test from 'ava';
import { ok } from '../../../src/model/faults.ts';
import type { RemoteCall } from '../../../src/model/topics/remote.ts';
import { StoreFailures } from '../../../src/node/remote/failures.ts';

test('uploads count as hanging only while none of them ends', (t) => {
  let now = 0;
  const failures = new StoreFailures(() => now);
  const uploadOf = (partition: number) => ({ type: 'sync', uploadTo: 5, head: { partition, end: 0 } }) as RemoteCall;
  for (const partition of [1, 2]) failures.started(uploadOf(partition));
  now = 20_000;
  failures.ended(uploadOf(1), ok(null));
  now = 40_000;
  t.is(failures.problem, null);
  now = 50_000;
  t.deepEqual(failures.problem, { failingMs: 30_000, error: 'uploads get no response' });
  failures.ended(uploadOf(2), ok(null));
  now = 100_000;
  t.is(failures.problem, null);
});
