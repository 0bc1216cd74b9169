/** The encoding of a replica's checkpoint. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import fc from 'fast-check';
import { pack } from '../../../../src/core/log/compaction/cleaner.ts';
import {
  type CheckpointBatch,
  decodeCheckpoint,
  encodeCheckpoint,
} from '../../../../src/core/log/format/checkpoint.ts';
import { id } from '../../../../src/model/ids.ts';
import { BatchBuilder } from '../../../../src/records/batch-builder.ts';
import { seedOf } from '../../../support/seeds.ts';

const batches = fc.array(
  fc.uint8Array({ maxLength: 50 }).map((value): CheckpointBatch => {
    const builder = new BatchBuilder(256);
    builder.add(1, null, value);
    const { entries, bytes } = pack([builder.finish(crc32c)], { partition: id(64), segment: id(0), position: 0 });
    return [entries, bytes];
  }),
  { maxLength: 4 },
);

test('a checkpoint is read back as written, and a flipped bit or a missing end is noticed', (t) => {
  const isIntact = (bytes: Uint8Array): boolean => {
    const decoded = decodeCheckpoint(bytes, crc32c);
    return typeof decoded !== 'string' && !decoded.batches.some(({ damaged }) => damaged);
  };
  fc.assert(
    fc.property(batches, fc.nat(0xffff), fc.nat(), (written, number, position) => {
      const bytes = encodeCheckpoint({ number }, written, crc32c);
      const at = position % bytes.length;
      t.like(decodeCheckpoint(bytes, crc32c), {
        number,
        batches: written.map(([, body]) => ({ body, damaged: false })),
      });
      t.false(isIntact(bytes.subarray(0, at)));
      t.false(isIntact(bytes.with(at, (bytes[at] ?? 0) ^ 1)));
    }),
    { seed: seedOf(1), numRuns: 300 },
  );
});
