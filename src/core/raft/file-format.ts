/**
 * Framing of the metadata log file. The first record holds the complete Raft state and is written by atomic
 * replacement. Later records are appended and fsynced one at a time, so only the last one can be torn.
 *
 *     length u32 | CRC-32C of the payload u32 | CRC-32C of these 8 bytes, seeded with the position u32 | payload
 *
 * Records start on block boundaries, so a torn append cannot damage the record before it.
 *
 * A node that has lost part of this file continues under a new identity, which `metadata.id` holds as one such record.
 */
import { readUint32, writeInt32 } from '../../base/bytes.ts';
import type { Crc32c } from '../../base/crc.ts';
import { BLOCK_BYTES } from '../../model/limits.ts';
import type { RaftWrite } from './messages.ts';

export const METADATA_LOG_PATH = 'metadata.log';
export const METADATA_ID_PATH = 'metadata.id';

/** The payload of a record. */
export interface StoredWrite extends RaftWrite {
  /** Counts the node's writes, for comparison with its mark. Absent in the records of earlier releases. */
  readonly sequence?: number;
  /** The mark was durably at least this high, so a lower one shows that the file of all marks went back in time. */
  readonly marked?: number;
}

const HEADER_BYTES = 12;

const framedLength = (payload: Uint8Array): number =>
  Math.ceil((HEADER_BYTES + payload.length) / BLOCK_BYTES) * BLOCK_BYTES;

export function frameRecord(payload: Uint8Array, position: number, crc32c: Crc32c): Uint8Array {
  const record = new Uint8Array(framedLength(payload));
  writeInt32(record, 0, payload.length);
  writeInt32(record, 4, crc32c(payload));
  writeInt32(record, 8, crc32c(record.subarray(0, 8), position));
  record.set(payload, HEADER_BYTES);
  return record;
}

/** Returns the payloads without a torn last record, or null if an earlier record is corrupt. */
export function readRecords(file: Uint8Array, crc32c: Crc32c): Uint8Array[] | null {
  const payloads: Uint8Array[] = [];
  let sawInvalid = false;
  for (let position = 0; position + HEADER_BYTES <= file.length; ) {
    const payload = payloadAt(file, position, crc32c);
    if (payload === null) sawInvalid = true;
    else if (sawInvalid) return null;
    else payloads.push(payload);
    position += payload === null ? BLOCK_BYTES : framedLength(payload);
  }
  return payloads.length === 0 ? null : payloads;
}

export const encodeIdentity = (directory: string, crc32c: Crc32c): Uint8Array =>
  frameRecord(new TextEncoder().encode(directory), 0, crc32c);

/** Returns null if the file is corrupt. */
export function decodeIdentity(file: Uint8Array, crc32c: Crc32c): string | null {
  const [payload] = readRecords(file, crc32c) ?? [];
  return payload === undefined ? null : new TextDecoder().decode(payload);
}

function payloadAt(file: Uint8Array, position: number, crc32c: Crc32c): Uint8Array | null {
  const length = readUint32(file, position);
  if (length === 0 || crc32c(file.subarray(position, position + 8), position) !== readUint32(file, position + 8))
    return null;
  const payload = file.subarray(position + HEADER_BYTES, position + HEADER_BYTES + length);
  return payload.length === length && crc32c(payload) === readUint32(file, position + 4) ? payload : null;
}
