/**
 * A replica's checkpoint replaces everything that the journal holds of the partition: recovery replays its batches, and
 * then only the journal entries that carry its number. Writing one makes a truncation or a reset atomic, and frees the
 * journal from batches that cannot be indexed because they are not committed.
 *
 * ```
 * header length u32 | header (checksummed JSON) | for each batch: index entry, batch
 * ```
 *
 * When a replica has to discard its whole log, it records that in a checkpoint before it deletes any file, so that
 * recovery can finish the deletion. A replica that has moved to another node leaves three small files on its old node,
 * until its topic is deleted.
 */
import { readUint32, writeInt32 } from '../../../base/bytes.ts';
import { join } from '../../../base/copy.ts';
import type { Crc32c } from '../../../base/crc.ts';
import type { Offset } from '../../../model/ids.ts';
import type { EpochHistory } from '../../../model/topics/epoch-history.ts';
import type { TailBatch } from '../partition/replay.ts';
import type { ProducersSnapshot } from '../producers/producers.ts';
import { decodeChecked, encodeChecked } from './checksummed-json.ts';
import { ENTRY_BYTES, INDEX_SEED, isEntryValid, mismatch, readEntry } from './entry.ts';

/** Checkpoint numbers take 16 bits of an index entry. 0 means that the partition has no checkpoint. */
export const CHECKPOINT_NUMBER_MAX = 0xffff;
const LENGTH_BYTES = 4;

/** The state of an empty log that continues another replica's at `start`. */
export interface LogOrigin {
  readonly start: Offset;
  readonly epochs: EpochHistory;
  readonly purgedTo: Offset;
  readonly producers: ProducersSnapshot;
}

export interface CheckpointHeader {
  readonly number: number;
  /** Present while the partition's other files have yet to be replaced. */
  readonly reset?: LogOrigin | undefined;
}

export interface Checkpoint extends CheckpointHeader {
  readonly batches: readonly TailBatch[];
}

export type CheckpointBatch = readonly [entry: Uint8Array, batch: Uint8Array];

export function encodeCheckpoint(
  header: CheckpointHeader,
  batches: readonly CheckpointBatch[],
  crc32c: Crc32c,
): Uint8Array {
  const json = encodeChecked({ ...header, count: batches.length }, crc32c);
  const length = new Uint8Array(LENGTH_BYTES);
  writeInt32(length, 0, json.length);
  return join([length, json, ...batches.flat()]);
}

/** Returns the checkpoint, or an error message. A corrupt batch with an intact entry is marked as damaged. */
export function decodeCheckpoint(bytes: Uint8Array, crc32c: Crc32c): Checkpoint | string {
  let at = LENGTH_BYTES + readUint32(bytes, 0);
  const decoded = at > bytes.length ? 'it is truncated' : decodeChecked(bytes.subarray(LENGTH_BYTES, at), crc32c);
  if (typeof decoded === 'string') return decoded;
  const { count, ...header } = decoded.value as CheckpointHeader & { readonly count: number };
  const batches: TailBatch[] = [];
  while (batches.length < count) {
    if (at + ENTRY_BYTES > bytes.length || !isEntryValid(bytes, at, INDEX_SEED, crc32c))
      return `entry ${batches.length} is corrupt`;
    const entry = readEntry(bytes, at);
    const body = bytes.subarray(at + ENTRY_BYTES, at + ENTRY_BYTES + entry.length);
    batches.push({ entry, body, damaged: mismatch(entry, body, 0, crc32c) !== null });
    at += ENTRY_BYTES + entry.length;
  }
  return { ...header, batches };
}
