/** Retention by age and size. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import type { Memory } from '../../../../src/core/log/partition/chunk.ts';
import { PartitionLog } from '../../../../src/core/log/partition/partition-log.ts';
import { retain } from '../../../../src/core/log/partition/retention.ts';
import { id } from '../../../../src/model/ids.ts';
import { TOPIC_DEFAULTS } from '../../../../src/model/topics/topic.ts';
import { batch } from '../../../support/storage-world.ts';

function allocate(length: number): Memory {
  const memory: Memory = { bytes: new Uint8Array(length), retain: () => memory, release: () => {} };
  return memory;
}

test('the active segment is never deleted', (t) => {
  const settings = { ...TOPIC_DEFAULTS, engine: 'memory' as const, retentionMs: -1, retentionBytes: 0 };
  const log = new PartitionLog(id(64), settings, { crc32c, allocate });
  for (let each = 0; each < 3; each++) t.true((log.append(batch([`${each}`]), 1_000) as { ok: boolean }).ok);
  log.advanceHighWatermark();
  t.deepEqual(retain(log, 2_000), []);
  t.is(Number(log.logStartOffset), 0);
  t.is(Number(log.logEndOffset), 3);
});

test('retention applies only if the cleanup policy includes delete', (t) => {
  for (const bound of [{ retentionMs: 5_000 }, { retentionBytes: 0 }])
    for (const [cleanup, gone] of [
      ['delete', 1],
      ['compact', 0],
      ['compact,delete', 1],
    ] as const) {
      const kept = { retentionMs: -1, retentionBytes: -1, ...bound };
      const log = new PartitionLog(
        id(64),
        { ...TOPIC_DEFAULTS, engine: 'memory', ...kept, cleanup },
        { crc32c, allocate },
      );
      log.append(batch(['old'], 1_000), 1_000);
      log.advanceHighWatermark();
      log.roll(log.logEndOffset, 9_000);
      log.append(batch(['new'], 9_000), 9_000);
      log.advanceHighWatermark();
      t.is(retain(log, 10_000).length, gone, `${cleanup}, ${JSON.stringify(bound)}`);
    }
});
