/** Memory use of a partition's log. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import type { Memory } from '../../../../src/core/log/partition/chunk.ts';
import { PartitionLog } from '../../../../src/core/log/partition/partition-log.ts';
import { id } from '../../../../src/model/ids.ts';
import { KIB, MIB } from '../../../../src/model/limits.ts';
import { TOPIC_DEFAULTS } from '../../../../src/model/topics/topic.ts';
import { batch } from '../../../support/storage-world.ts';

let allocated = 0;
function allocate(length: number): Memory {
  allocated += length;
  const memory: Memory = {
    bytes: new Uint8Array(length),
    retain: () => memory,
    release: () => {
      allocated -= length;
    },
  };
  return memory;
}

test('chunks grow with use, but repeated truncation does not leave large, nearly empty ones', (t) => {
  const log = new PartitionLog(id(64), { ...TOPIC_DEFAULTS, batchBytesMax: MIB }, { crc32c, allocate });
  const small = batch(['small']);
  const large = batch(['x'.repeat(60 * KIB)]);
  while (log.logEndOffset < 200) log.append(large, 1_000);
  t.is(log.chunks.at(-1)?.memory.bytes.length, 2 * MIB);
  log.journaled(log.logEndOffset, true);
  const before = allocated;
  const rounds = 20;
  for (let round = 0; round < rounds; round++) {
    log.append(small, 1_000);
    log.journaled(log.logEndOffset, true);
    log.append(small, 1_000);
    log.discardUnacknowledged();
  }
  t.is(Number(log.logEndOffset), 200 + rounds, 'acknowledged batches are kept');
  t.true(allocated - before <= rounds * 32 * KIB, `${(allocated - before) / KIB} KiB for ${rounds} small batches`);
});
