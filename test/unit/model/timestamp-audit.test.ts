/** Which compressed batches have their max timestamp verified, and what happens when verification is impossible. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { decompress } from '../../../src/compression/compression.ts';
import { readMaxTimestamp } from '../../../src/records/batch.ts';
import { checkBatch } from '../../../src/records/batch-check.ts';
import { auditBatches, BATCHES_UNTIL_TRUSTED, TimestampAudit } from '../../../src/records/timestamp-audit.ts';
import { datedBatch } from '../../support/batches.ts';

const NOW = 1_800_000_000_000;
const gzipped = (max: number, base = NOW): Uint8Array => datedBatch(base, [0, 5], { codec: 'gzip', max });

test('plausible headers are trusted after a run of correct ones, until one is wrong', (t) => {
  const audit = new TimestampAudit();
  const correct = gzipped(NOW + 5);
  for (let count = 0; count < BATCHES_UNTIL_TRUSTED; count++) {
    t.true(audit.selects(correct, NOW));
    audit.apply(correct, NOW + 5, NOW, crc32c);
  }
  t.false(audit.selects(correct, NOW));
  for (const batch of [gzipped(-1), gzipped(NOW - 1), gzipped(NOW * 1_000), gzipped(5, 0)])
    t.true(audit.selects(batch, NOW));
  audit.apply(gzipped(-1), NOW + 5, NOW, crc32c);
  t.true(audit.selects(correct, NOW));
});

test('an old header that cannot be verified is raised to the current time', (t) => {
  const batch = gzipped(5, 0);
  t.deepEqual(auditBatches([batch, batch.subarray(0, -9)], decompress), [5, null]);
  t.is(new TimestampAudit().apply(batch, null, NOW, crc32c), null);
  t.is(Number(readMaxTimestamp(batch)), NOW);
  t.is(checkBatch(batch, crc32c), null);
});
