/** Turns a replicated range into batches that cover every offset, so that a copy of a compacted log has no gaps. */

import { writeInt32, writeInt64 } from '../../base/bytes.ts';
import type { Crc32c } from '../../base/crc.ts';
import type { Epoch, Offset, ProducerEpoch, ProducerId } from '../../model/ids.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  batchesIn,
  NO_PRODUCER,
  readBaseOffset,
  readNextOffset,
  stampBatch,
  stampProducer,
} from '../../records/batch.ts';
import type { Range } from './protocol.ts';

/** A batch's last offset delta is a 32-bit integer. */
const BATCH_OFFSETS_MAX = 2 ** 31 - 1;
const ANONYMOUS = {
  producerId: NO_PRODUCER as ProducerId,
  producerEpoch: NO_PRODUCER as ProducerEpoch,
  baseSequence: NO_PRODUCER,
};

/** Yields the batches from `from` to the range's end. Only a batch without records can straddle either bound. */
export function* batchesOfRange(
  { bytes, end, batchEpoch }: Pick<Range, 'bytes' | 'end' | 'batchEpoch'>,
  from: Offset,
  crc32c: Crc32c,
): Generator<Uint8Array> {
  let next = from;
  for (const batch of bytes === undefined ? [] : batchesIn(bytes)) {
    const base = readBaseOffset(batch);
    if (base < next || readNextOffset(batch) > end) continue;
    if (base > next) yield* emptyBatches(next, base, batchEpoch, crc32c);
    next = readNextOffset(batch);
    yield batch;
  }
  if (end > next) yield* emptyBatches(next, end, batchEpoch, crc32c);
}

/** Batches without records, like those that compaction leaves at the end of a segment. */
function* emptyBatches(from: number, to: number, epoch: Epoch, crc32c: Crc32c): Generator<Uint8Array> {
  for (let base = from; base < to; base += BATCH_OFFSETS_MAX) {
    const batch = new Uint8Array(BATCH_HEADER_BYTES);
    stampBatch(batch, 0, base as Offset, epoch);
    writeInt32(batch, 8, BATCH_HEADER_BYTES - 12);
    batch[16] = BATCH_MAGIC;
    writeInt32(batch, 23, Math.min(to - base, BATCH_OFFSETS_MAX) - 1);
    writeInt64(batch, 27, -1);
    writeInt64(batch, 35, -1);
    stampProducer(batch, ANONYMOUS, crc32c);
    yield batch;
  }
}
