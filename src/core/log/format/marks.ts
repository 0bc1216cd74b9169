/**
 * A cluster node's `marks` file records how far each of its replicas had come, apart from the replica's own files. A
 * mark is written after the data is durable and may lag behind it, so a replica that ends before its mark has lost data,
 * while a torn tail never reaches a mark. Each partition has a slot at `id * 32`; the metadata log uses that of id 0.
 *
 *     durable i64 | committed i64 | flushed i64 | checkpoint u32 | CRC-32C of these bytes, seeded with the id u32
 */
import { readInt64, readUint32, writeInt32, writeInt64 } from '../../../base/bytes.ts';
import type { Crc32c } from '../../../base/crc.ts';
import type { PartitionId } from '../../../model/ids.ts';
import { CHECKPOINT_NUMBER_MAX } from './checkpoint.ts';

export const MARKS_PATH = 'marks';
export const MARK_BYTES = 32;
const CRC_AT = 28;

export interface Mark {
  /** End of the fsynced batches. For the metadata log, the number of its last durable write. */
  durable: number;
  /** The high watermark. */
  committed: number;
  /** End of the batches that recovery finds without the journal. */
  flushed: number;
  /** The offsets hold only for this checkpoint, because every truncation and reset writes a new one. */
  checkpoint: number;
}

export const NO_MARK: Readonly<Mark> = { durable: 0, committed: 0, flushed: 0, checkpoint: 0 };

export const markPosition = (partition: PartitionId): number => partition * MARK_BYTES;

export function encodeMark(partition: PartitionId, mark: Readonly<Mark>, crc32c: Crc32c): Uint8Array {
  const bytes = new Uint8Array(MARK_BYTES);
  writeInt64(bytes, 0, mark.durable);
  writeInt64(bytes, 8, mark.committed);
  writeInt64(bytes, 16, mark.flushed);
  writeInt32(bytes, 24, mark.checkpoint);
  writeInt32(bytes, CRC_AT, crc32c(bytes.subarray(0, CRC_AT), partition));
  return bytes;
}

/** An unwritten or corrupt slot proves nothing. */
export function decodeMark(partition: PartitionId, bytes: Uint8Array, crc32c: Crc32c): Readonly<Mark> {
  if (bytes.length < MARK_BYTES || readUint32(bytes, CRC_AT) !== crc32c(bytes.subarray(0, CRC_AT), partition))
    return NO_MARK;
  return {
    durable: readInt64(bytes, 0),
    committed: readInt64(bytes, 8),
    flushed: readInt64(bytes, 16),
    checkpoint: readUint32(bytes, 24),
  };
}

/** Whether the mark was made under a later checkpoint than the one on disk. The numbers wrap around. */
export function isAheadOf({ checkpoint: marked }: Readonly<Mark>, checkpoint: number): boolean {
  if (marked === 0 || marked === checkpoint) return false;
  return checkpoint === 0 || (marked - checkpoint + CHECKPOINT_NUMBER_MAX) % CHECKPOINT_NUMBER_MAX < 1_024;
}

/** Whether an invalid slot of the metadata log may be the mix of two valid ones, which a crash can leave behind. */
export const mayBeTorn = (slot: Uint8Array): boolean => slot.some(Boolean) && !slot.subarray(8, CRC_AT).some(Boolean);
