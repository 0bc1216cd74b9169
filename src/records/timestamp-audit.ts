/**
 * Verifies the max timestamp in the headers of compressed batches, which retention and lookups by time depend on. Some
 * clients get it wrong: sarama before 1.45.1 always sends -1. Decompressing every batch would be too expensive, so a
 * header is trusted only if it is plausible and the connection has a record of correct headers.
 */

import type { Crc32c } from '../base/crc.ts';
import type { Fault } from '../model/faults.ts';
import { DECOMPRESSED_BYTES_MAX } from '../model/limits.ts';
import {
  BATCH_HEADER_BYTES,
  codecOf,
  readAttributes,
  readBaseTimestamp,
  readMaxTimestamp,
  readRecordCount,
  stampMaxTimestamp,
} from './batch.ts';
import { scanRecords } from './batch-check.ts';
import type { Decompress } from './record.ts';

/** A max timestamp further than this from the broker's clock is always verified. */
export const PLAUSIBLE_SKEW_MS = 60_000;
/** Correct headers after which a connection's plausible headers are trusted. */
export const BATCHES_UNTIL_TRUSTED = 32;
/** A pool call stops after decompressing this much, so that one request cannot occupy a thread for long. */
const CALL_BYTES_MAX = 2 * DECOMPRESSED_BYTES_MAX;

/** The records' real max timestamp, a fault if one is out of range, or null if the batch was not decoded. */
export type AuditResult = number | Fault | null;

/** Chooses which of one connection's batches to verify, and corrects their headers. */
export class TimestampAudit {
  #correctHeaders = 0;
  #sawWrongHeader = false;

  /** Whether to decompress the batch, which need not be validated yet. */
  selects(batch: Uint8Array, now: number): boolean {
    if (codecOf(readAttributes(batch)) === 'none') return false;
    const base = readBaseTimestamp(batch);
    const max = readMaxTimestamp(batch);
    if (this.#sawWrongHeader || max < base || Math.abs(max - now) > PLAUSIBLE_SKEW_MS) return true;
    if (readRecordCount(batch) === 1) return max !== base;
    return this.#correctHeaders < BATCHES_UNTIL_TRUSTED;
  }

  /** Corrects a valid batch's header in place. Returns a fault if the batch must be rejected. */
  apply(batch: Uint8Array, result: AuditResult, now: number, crc32c: Crc32c): Fault | null {
    const claimed = readMaxTimestamp(batch);
    if (result === null) {
      // Retention relies on old timestamps being verified, so an unverified one must not reach the log.
      if (claimed < now - PLAUSIBLE_SKEW_MS) stampMaxTimestamp(batch, now, crc32c);
    } else if (typeof result !== 'number') return result;
    else if (result === claimed) this.#correctHeaders++;
    else {
      this.#sawWrongHeader = true;
      stampMaxTimestamp(batch, result, crc32c);
    }
    return null;
  }
}

/** Decompresses the batches and finds the max timestamp of each. Runs in a pool thread. */
export function auditBatches(batches: readonly Uint8Array[], decompress: Decompress): AuditResult[] {
  let budget = CALL_BYTES_MAX;
  return batches.map((batch) => {
    const codec = codecOf(readAttributes(batch));
    if (codec === undefined || budget <= 0) return null;
    const records = decompress(codec, batch.subarray(BATCH_HEADER_BYTES), DECOMPRESSED_BYTES_MAX);
    budget -= records.ok ? records.value.length : DECOMPRESSED_BYTES_MAX;
    if (!records.ok) return null;
    const max = scanRecords(batch, records.value);
    return typeof max === 'number' || max.code === 'INVALID_TIMESTAMP' ? max : null;
  });
}
