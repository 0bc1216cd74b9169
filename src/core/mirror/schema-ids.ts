/** Finds the schema ids that records start with, as Confluent's serializers write them. Runs in a pool thread. */

import type { Crc32c } from '../../base/crc.ts';
import { DECOMPRESSED_BYTES_MAX } from '../../model/limits.ts';
import { batchesIn, hasValidCrc } from '../../records/batch.ts';
import { type Decompress, openRecords } from '../../records/record.ts';

export interface SchemaIdSearch {
  /** Each has batches as a fetch returns them, so the last one may be cut short. */
  readonly runs: readonly Uint8Array[];
  readonly idMax: number;
}

/** A zero byte, and then the id in four bytes. */
const idOf = (payload: Uint8Array | null): number =>
  payload !== null && payload.length >= 5 && payload[0] === 0
    ? new DataView(payload.buffer, payload.byteOffset, 5).getUint32(1)
    : 0;

/** Returns the distinct ids of the keys and values in each run. */
export function schemaIdsIn({ runs, idMax }: SchemaIdSearch, decompress: Decompress, crc32c: Crc32c): number[][] {
  return runs.map((bytes) => {
    const ids = new Set<number>();
    for (const batch of batchesIn(bytes)) {
      const records = hasValidCrc(batch, 0, crc32c) ? openRecords(batch, decompress, DECOMPRESSED_BYTES_MAX) : null;
      while (records?.ok && !records.value.control && records.value.next())
        ids.add(idOf(records.value.key)).add(idOf(records.value.value));
    }
    return [...ids].filter((id) => id > 0 && id <= idMax);
  });
}
