/**
 * A partition's manifest lists its segments and its log start offset, and is replaced atomically. The log end offset
 * comes from the segment indexes and the journal instead.
 */

import type { Crc32c } from '../../../base/crc.ts';
import type { Offset, PartitionId } from '../../../model/ids.ts';
import type { EpochHistory } from '../../../model/topics/epoch-history.ts';
import type { SavedAppendTimes } from '../../../records/append-runs.ts';
import { decodeChecked, encodeChecked } from './checksummed-json.ts';

export const MANIFEST_VERSION = 2;

export interface SegmentRecord {
  readonly base: Offset;
  /** Incremented by each compaction, and part of the file names. */
  readonly generation: number;
  /** Exclusive end offset. For the open segment, only as far as it was indexed when the manifest was written. */
  readonly end: Offset;
  readonly bytes: number;
  readonly entries: number;
  readonly maxTimestamp: number;
  /** Time from which the segment ages. Absent in rebuilt manifests and those of older versions. */
  readonly agesFrom?: number | null;
  /** How long an append followed its batch's timestamp at most. Absent in rebuilt manifests and those of older versions. */
  readonly lateMs?: number;
  /** When the segment was opened, in ms since the Unix epoch. */
  readonly openedAt: number;
  /** Closed to appends and fully indexed. */
  readonly sealed: boolean;
  /** Earliest delete horizon in the segment, or -1. */
  readonly tombstonesUntil: number;
}

export interface Manifest {
  readonly partition: PartitionId;
  /** Log start offset. Earlier records may still be in the files. */
  readonly begin: Offset;
  /** Set by a clean shutdown: no journal holds data of the partition. Cleared before the next flush. */
  readonly clean: boolean;
  /** First offset that has not been compacted. */
  readonly cleanedTo: Offset;
  /** Whether a producer state file exists. */
  readonly producers: boolean;
  /** Ascending and without gaps; only the last one may be open. */
  readonly segments: readonly SegmentRecord[];
  /** Absent in rebuilt manifests and those of older versions. */
  readonly appendTimes?: SavedAppendTimes;
  /** Only in a cluster. Later epochs are recovered from the journal, or from the open segment's index. */
  readonly epochs?: EpochHistory;
  /** Only in a cluster: compaction may have removed tombstones and transaction markers below this offset. */
  readonly purgedTo?: Offset;
}

export function encodeManifest(manifest: Manifest, crc32c: Crc32c): Uint8Array {
  return encodeChecked({ version: MANIFEST_VERSION, ...manifest }, crc32c);
}

/** Returns the manifest, or an error message. */
export function decodeManifest(bytes: Uint8Array, crc32c: Crc32c): Manifest | string {
  const decoded = decodeChecked(bytes, crc32c);
  if (typeof decoded === 'string') return decoded;
  // The checksum matched, so the value has the shape that encodeManifest wrote.
  const { version, ...manifest } = decoded.value as Manifest & {
    readonly version: number;
  };
  if (version !== MANIFEST_VERSION) return `it has version ${version}, this node knows ${MANIFEST_VERSION}`;
  return manifest;
}
