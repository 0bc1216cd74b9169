/**
 * Recovers what a damaged batch meant for producer state. If an abort marker were skipped, its producer's next commit
 * would cover the aborted records too.
 *
 * If only the index entry is corrupt, the marker itself is read.
 *
 * Only a few different markers could end a given transaction, so recovery finds the right one by comparing their
 * checksums with the one in the index entry.
 *
 * Two further rules keep a marker's loss from going unnoticed. If a write group is lost together with both copies of
 * its index entries, a standalone node treats the transactions that may have had a marker in it as unresolved. The
 * journal also adds an empty group after an abort marker, because the loss of its very last write would look like a
 * torn tail.
 */

import { readInt32 } from '../../../base/bytes.ts';
import type { Crc32c } from '../../../base/crc.ts';
import {
  BATCH_HEADER_BYTES,
  hasValidCrc,
  readBaseOffset,
  readBatchBytes,
  readCrc,
  readNextOffset,
  stampBatch,
} from '../../../records/batch.ts';
import { markerBatch } from '../../../records/control.ts';
import type { Entry } from '../format/entry.ts';
import type { Producers } from './producers.ts';
import type { PartitionTransactions } from './transactions.ts';

/** Distance of a marker's coordinator epoch from its end. */
const COORDINATOR_EPOCH_FROM_END = 5;
const MARKER_BYTES = 78;

/** Applies the batches that checksums prove to have been there, and records the loss of the others. */
export function salvage(entry: Entry, body: Uint8Array, producers: Producers, crc32c: Crc32c): void {
  const intact = intactBatches(entry, body, crc32c);
  let provedTo = entry.base;
  for (const batch of intact.length > 0 ? intact : rebuiltMarker(entry, body, producers.transactions, crc32c)) {
    producers.append(batch);
    provedTo = readNextOffset(batch);
  }
  if (provedTo < entry.next && mayHoldMarker(entry)) producers.lose(provedTo);
}

/** An entry without a checksum or a length stands for lost entries. */
const mayHoldMarker = ({ base, next, length, crc }: Entry): boolean =>
  crc === 0 || length === 0 || (next === base + 1 && length === MARKER_BYTES);

/** If only index entries are corrupt, the batches still match their own checksums. */
function intactBatches({ base, next }: Entry, body: Uint8Array, crc32c: Crc32c): Uint8Array[] {
  const batches: Uint8Array[] = [];
  for (let at = 0, offset = base; body.length - at >= BATCH_HEADER_BYTES; ) {
    const length = readBatchBytes(body, at);
    if (length < BATCH_HEADER_BYTES || length > body.length - at) break;
    const batch = body.subarray(at, at + length);
    if (readBaseOffset(batch) !== offset || !hasValidCrc(batch, 0, crc32c) || readNextOffset(batch) > next) break;
    batches.push(batch);
    at += length;
    offset = readNextOffset(batch);
  }
  return batches;
}

/** Only a few markers can end an open transaction, and the entry has the checksum of the right one. */
function rebuiltMarker(
  entry: Entry,
  body: Uint8Array,
  transactions: PartitionTransactions,
  crc32c: Crc32c,
): Uint8Array[] {
  if (entry.next !== entry.base + 1 || entry.maxTimestamp < 0 || body.length < BATCH_HEADER_BYTES) return [];
  const coordinatorEpochs = new Set([0, readInt32(body, body.length - COORDINATOR_EPOCH_FROM_END)]);
  for (const { producerId: producer, epoch: began } of transactions.undecided)
    for (const epoch of [began, began + 1])
      for (const coordinatorEpoch of coordinatorEpochs)
        for (const commit of [false, true]) {
          const marker = markerBatch({ producer, epoch, commit, coordinatorEpoch, at: entry.maxTimestamp }, crc32c);
          if (marker.length !== entry.length || readCrc(marker) !== entry.crc) continue;
          stampBatch(marker, 0, entry.base, entry.epoch);
          return [marker];
        }
  return [];
}
