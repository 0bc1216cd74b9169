/** Decompresses the batches of a read, within the budget of one pool call. */

import { DECOMPRESSED_BYTES_MAX, MIB } from '../../../model/limits.ts';
import { BATCH_HEADER_BYTES, batchesIn, codecOf, readAttributes } from '../../../records/batch.ts';
import type { Decompress } from '../../../records/record.ts';

export interface Opened {
  readonly batch: Uint8Array;
  /** The records section; null if it cannot be decompressed. */
  readonly body: Uint8Array | null;
}

const CALL_BYTES_MAX = 8 * MIB;

/** Yields at least the first batch. */
export function* openBatches(bytes: Uint8Array, decompress: Decompress): Generator<Opened> {
  let total = 0;
  for (const batch of batchesIn(bytes)) {
    const codec = codecOf(readAttributes(batch));
    const body = codec && decompress(codec, batch.subarray(BATCH_HEADER_BYTES), DECOMPRESSED_BYTES_MAX);
    yield { batch, body: body?.ok ? body.value : null };
    total += body?.ok ? body.value.length : CALL_BYTES_MAX;
    if (total >= CALL_BYTES_MAX) return;
  }
}
