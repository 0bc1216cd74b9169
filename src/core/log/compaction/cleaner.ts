/**
 * The CPU-heavy part of compaction, run in pool threads on one piece of a segment at a time: building the offset map,
 * and filtering out superseded records. The partition actor does the I/O.
 *
 * Tombstones are removed in two passes (KIP-534). A batch gets a delete horizon once all its tombstones are in the
 * offset map, and a pass after that time removes them. A batch that cannot be decoded is kept, along with all later
 * tombstones. A transaction marker is kept while any batch of its transaction remains.
 *
 * The tombstones after a batch that cannot be decoded stay because that batch may contain their keys, which would come
 * back without them.
 */

import type { Crc32c } from '../../../base/crc.ts';
import type { Offset, PartitionId } from '../../../model/ids.ts';
import { TIMESTAMP_MIN } from '../../../model/limits.ts';
import {
  CONTROL_FLAG,
  DELETE_HORIZON_FLAG,
  readAttributes,
  readBaseOffset,
  readBaseTimestamp,
  readBatchBytes,
  readCrc,
  readEpoch,
  readMaxTimestamp,
  readNextOffset,
  readProducerId,
  readRecordCount,
  TRANSACTIONAL_FLAG,
} from '../../../records/batch.ts';
import type { Codecs } from '../../../records/batch-policy.ts';
import { isTransactional, readMarker } from '../../../records/control.ts';
import { COMPACTED_FLAG, ENTRY_BYTES, INDEX_SEED, writeEntry } from '../format/entry.ts';
import { type ScanPiece, scanPiece } from '../inspect/checksum-scan.ts';
import { OpenBatch, type RawRecord, rewriteBatch } from './batch-filter.ts';
import { type HashKey, keysMax, OffsetMap } from './offset-map.ts';
import { type ErasureRule, emptySurvey, type Survey, sieve } from './sieve.ts';

/** Functions supplied by the pool thread. */
export interface CompactionTools extends Codecs {
  readonly crc32c: Crc32c;
  readonly hash: HashKey;
}

/** The inclusive offset range of an aborted transaction. */
export type AbortedRange = readonly [producer: number, first: number, last: number];

export interface KeysPiece extends ScanPiece {
  /** Shared memory of an {@link OffsetMap}. */
  readonly table: Uint8Array;
  /** Number of keys already in the map. */
  readonly count: number;
  /** The map already covers the records below this offset, or they are clean. */
  readonly from: Offset;
  readonly aborted: readonly AbortedRange[];
}
export interface KeysNoted {
  /** Indexes of corrupt batches. If there are any, the map was not changed. */
  readonly bad: readonly number[];
  readonly count: number;
  /** The map now covers the records below this offset. It falls short of the piece's end if the map is full. */
  readonly to: Offset;
}

export function noteKeys(piece: KeysPiece, tools: CompactionTools): KeysNoted {
  const bad = scanPiece(piece, tools.crc32c);
  if (bad.length > 0) return { bad, count: piece.count, to: piece.from };
  const table = new OffsetMap(piece.table);
  const max = keysMax(piece.table.length);
  let { count } = piece;
  let to = piece.from;
  for (const batch of batchesOf(piece.bytes)) {
    const open = isData(batch) && !isAborted(batch, piece.aborted) ? OpenBatch.open(batch, tools) : null;
    // Only a batch that overflows an empty map is split between runs, because its tombstones may then never expire.
    if (open !== null && count > 0 && count + readRecordCount(batch) > max) break;
    const [base, next] = [readBaseOffset(batch), readNextOffset(batch)];
    to = next;
    open?.each(({ key, offsetDelta }) => {
      const offset = (base + offsetDelta) as Offset;
      if (key === null || offset < piece.from || offset >= to) return;
      if (count === max) to = offset;
      else if (table.set(tools.hash(key), offset)) count++;
    });
    if (to < next) break;
  }
  return { bad, count, to };
}

export interface FilterPiece extends ScanPiece {
  readonly table: Uint8Array;
  readonly aborted: readonly AbortedRange[];
  readonly partition: PartitionId;
  /** Base offset of the output segment. `position` is where this piece goes in it. */
  readonly segment: Offset;
  readonly position: number;
  /** End offset of the segment. Its last batch is always kept, so that the range can be recovered from the files. */
  readonly end: Offset;
  /** In ms since the Unix epoch. */
  readonly now: number;
  /** The delete horizons up to this time have passed. Default: `now`. */
  readonly expiryTime?: number;
  readonly tombstoneRetentionMs: number;
  /** False if a damaged earlier segment may hold deleted keys. Tombstones and markers are then kept. */
  readonly tombstonesMayGo: boolean;
  /** Producers that have retained batches in a transaction still open at the start of this piece. */
  readonly open: readonly number[];
  /** True if an earlier batch could not be decoded. It may hold deleted keys, so tombstones are kept. */
  readonly afterUndecodable: boolean;
  /** Base offsets of each producer's latest batches. Their headers are kept so that producer state can be rebuilt. */
  readonly last: readonly number[];
  /** Takes the place of the table. */
  readonly erasure?: ErasureRule | undefined;
}
export interface Filtered {
  /** Whether tombstones or transaction markers may have been removed. */
  readonly purged: boolean;
  /** Indexes of corrupt batches. If there are any, the output is empty. */
  readonly bad: readonly number[];
  readonly bytes: Uint8Array;
  /** Index entries of the output batches. */
  readonly entries: Uint8Array;
  readonly maxTimestamp: number;
  /** Earliest delete horizon in the output, or -1. */
  readonly tombstonesUntil: number;
  /** Number of records and markers removed. */
  readonly removed: number;
  /** Carried over to the next {@link FilterPiece}, as is the field below. */
  readonly open: readonly number[];
  readonly afterUndecodable: boolean;
  /** Offsets of the removed transaction markers. */
  readonly markers: readonly number[];
  /** Only for an erasure. */
  readonly survey?: Survey;
}

export function filterPiece(piece: FilterPiece, tools: CompactionTools): Filtered {
  const table = new OffsetMap(piece.table);
  const bad = scanPiece(piece, tools.crc32c);
  const kept: Uint8Array[] = [];
  const open = new Set(piece.open);
  const markers: number[] = [];
  let { afterUndecodable: sealed } = piece;
  let tombstonesUntil = -1;
  let removed = 0;
  let purged = false;
  const survey = emptySurvey();
  for (const batch of bad.length > 0 ? [] : batchesOf(piece.bytes)) {
    const isMarker = !isData(batch);
    const opened = OpenBatch.open(batch, tools);
    sealed ||= opened === null;
    if (opened === null) survey.firstOffset = Math.min(survey.firstOffset, readBaseOffset(batch));
    const effective = sealed ? { ...piece, tombstonesMayGo: false } : piece;
    const filter = (one: OpenBatch): FilteredBatch => {
      if (isMarker) return filterMarker(one, effective, open, tools);
      if (piece.erasure === undefined) return filterBatch(one, effective, table, tools);
      return eraseFrom(one, sieve(one, piece.partition, piece.erasure, survey), piece, tools);
    };
    const filtered = opened === null ? { batch, until: -1, removed: 0 } : filter(opened);
    removed += filtered.removed;
    purged ||= filtered.removed > 0 && piece.erasure === undefined && hasExpired(batch, piece.expiryTime ?? piece.now);
    if (filtered.until >= 0 && !sealed)
      tombstonesUntil = tombstonesUntil < 0 ? filtered.until : Math.min(tombstonesUntil, filtered.until);
    if (filtered.batch === null && isMarker) markers.push(readBaseOffset(batch));
    if (filtered.batch === null) continue;
    kept.push(filtered.batch);
    if (!isMarker && isTransactional(filtered.batch)) open.add(readProducerId(batch));
  }
  return {
    bad,
    ...pack(kept, piece),
    tombstonesUntil,
    removed,
    open: [...open],
    purged,
    afterUndecodable: sealed,
    markers,
    ...(piece.erasure && { survey }),
  };
}

/** The delete horizon to assign now, or -1 (never) if timestamp deltas from it could overflow. */
function horizonOf({ now, tombstoneRetentionMs }: FilterPiece): number {
  const horizon = now + tombstoneRetentionMs;
  return Number.isSafeInteger(horizon - TIMESTAMP_MIN) ? horizon : -1;
}

interface FilteredBatch {
  /** Null if the whole batch was removed. */
  readonly batch: Uint8Array | null;
  readonly until: number;
  readonly removed: number;
}

/**
 * Treats a marker like a tombstone: it gets a delete horizon once its transaction has no batches left, and a later pass
 * removes it.
 */
function filterMarker(marker: OpenBatch, piece: FilterPiece, open: Set<number>, tools: CompactionTools): FilteredBatch {
  const batch = marker.header;
  const untouched = { batch, until: -1, removed: 0 };
  const isEmpty = !open.delete(readProducerId(batch));
  if (!isEmpty || keepsHeader(batch, piece) || !piece.tombstonesMayGo || readMarker(batch) === null) return untouched;
  const until = readBaseTimestamp(batch);
  const hadHorizon = (readAttributes(batch) & DELETE_HORIZON_FLAG) !== 0;
  if (hadHorizon)
    return until <= (piece.expiryTime ?? piece.now) ? { batch: null, until: -1, removed: 1 } : { ...untouched, until };
  const horizon = horizonOf(piece);
  if (horizon < 0) return untouched;
  return {
    batch: rewriteBatch(marker, { stays: () => true, horizon }, tools, tools.crc32c),
    until: horizon,
    removed: 0,
  };
}

function filterBatch(open: OpenBatch, piece: FilterPiece, table: OffsetMap, tools: CompactionTools): FilteredBatch {
  const batch = open.header;
  const attributes = readAttributes(batch);
  const filter = new RecordFilter(batch, isAborted(batch, piece.aborted), piece, table, tools.hash);
  open.each((record) => filter.look(record));
  const hadHorizon = (attributes & DELETE_HORIZON_FLAG) !== 0;
  const horizon = !hadHorizon && filter.tombstones > 0 && filter.allNoted ? horizonOf(piece) : -1;
  const until = filter.tombstones === 0 ? -1 : hadHorizon ? readBaseTimestamp(batch) : horizon;
  if (filter.kept === 0 && !keepsHeader(batch, piece)) return { batch: null, until, removed: filter.removed };
  if (filter.removed === 0 && horizon < 0) return { batch, until, removed: 0 };
  let index = 0;
  const stays = (): boolean => filter.verdicts[index++] === true;
  return { batch: rewriteBatch(open, { stays, horizon }, tools, tools.crc32c), until, removed: filter.removed };
}

function eraseFrom(
  open: OpenBatch,
  verdicts: readonly boolean[],
  piece: FilterPiece,
  tools: CompactionTools,
): FilteredBatch {
  const removed = verdicts.filter((stays) => !stays).length;
  if (removed === verdicts.length && !keepsHeader(open.header, piece)) return { batch: null, until: -1, removed };
  let index = 0;
  const change = { stays: (): boolean => verdicts[index++] !== false, horizon: -1 };
  return { batch: removed === 0 ? open.header : rewriteBatch(open, change, tools, tools.crc32c), until: -1, removed };
}

const keepsHeader = (batch: Uint8Array, { end, last }: FilterPiece): boolean =>
  readNextOffset(batch) === end || last.includes(readBaseOffset(batch));

/** Decides which records of one batch are retained. */
class RecordFilter {
  readonly verdicts: boolean[] = [];
  kept = 0;
  removed = 0;
  /** Number of retained tombstones. */
  tombstones = 0;
  /** True if every retained tombstone is in the offset map, so this run removes all older records of its key. */
  allNoted: boolean;
  readonly #base: number;
  readonly #aborted: boolean;
  readonly #horizonPassed: boolean;
  readonly #table: OffsetMap;
  readonly #hash: HashKey;

  constructor(
    batch: Uint8Array,
    aborted: boolean,
    { now, expiryTime = now, tombstonesMayGo }: FilterPiece,
    table: OffsetMap,
    hash: HashKey,
  ) {
    this.allNoted = tombstonesMayGo;
    this.#base = readBaseOffset(batch);
    this.#aborted = aborted;
    const horizonPassed = hasExpired(batch, expiryTime);
    this.#horizonPassed = horizonPassed && tombstonesMayGo;
    this.#table = table;
    this.#hash = hash;
  }

  look({ key, offsetDelta, isTombstone }: RawRecord): void {
    const offset = this.#base + offsetDelta;
    // A keyless record predates the compact policy and is never superseded.
    const newest = key === null ? -1 : this.#table.newest(this.#hash(key));
    const isTomb = isTombstone && key !== null;
    const stays = !this.#aborted && offset >= newest && !(isTomb && this.#horizonPassed);
    this.verdicts.push(stays);
    if (stays) this.kept++;
    else this.removed++;
    if (!stays || !isTomb) return;
    this.tombstones++;
    if (newest !== offset) this.allNoted = false;
  }
}

const hasExpired = (batch: Uint8Array, now: number): boolean =>
  (readAttributes(batch) & DELETE_HORIZON_FLAG) !== 0 && readBaseTimestamp(batch) <= now;

const isData = (batch: Uint8Array): boolean => (readAttributes(batch) & CONTROL_FLAG) === 0;

function isAborted(batch: Uint8Array, aborted: readonly AbortedRange[]): boolean {
  if ((readAttributes(batch) & TRANSACTIONAL_FLAG) === 0) return false;
  const base = readBaseOffset(batch);
  const producer = readProducerId(batch);
  return aborted.some(([owner, first, last]) => owner === producer && first <= base && base <= last);
}

function* batchesOf(bytes: Uint8Array): Generator<Uint8Array, void, undefined> {
  for (let at = 0; at < bytes.length; at += readBatchBytes(bytes, at))
    yield bytes.subarray(at, at + readBatchBytes(bytes, at));
}

/** Concatenates the batches and builds their index entries. */
export function pack(
  batches: readonly Uint8Array[],
  { partition, segment, position }: Pick<FilterPiece, 'partition' | 'segment' | 'position'>,
): Pick<Filtered, 'bytes' | 'entries' | 'maxTimestamp'> {
  const bytes = new Uint8Array(batches.reduce((sum, batch) => sum + batch.length, 0));
  const entries = new Uint8Array(batches.length * ENTRY_BYTES);
  let maxTimestamp = -1;
  let at = 0;
  for (const [index, batch] of batches.entries()) {
    bytes.set(batch, at);
    const base = readBaseOffset(batch);
    const entry = {
      partition,
      base,
      next: readNextOffset(batch),
      segment,
      position: position + at,
      length: batch.length,
      epoch: readEpoch(batch),
      maxTimestamp: readMaxTimestamp(batch),
      crc: readCrc(batch),
      durable: readNextOffset(batch),
      flags: COMPACTED_FLAG,
    };
    writeEntry(entries, index * ENTRY_BYTES, entry, INDEX_SEED);
    maxTimestamp = Math.max(maxTimestamp, entry.maxTimestamp);
    at += batch.length;
  }
  return { bytes, entries, maxTimestamp };
}
