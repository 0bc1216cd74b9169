/** Extracts the key index's entries from batches. Runs in a pool thread, unless they are small. */

import { extraKeys } from '../../../filter/query.ts';
import { readCrc, readNextOffset, readRecordCount } from '../../../records/batch.ts';
import { isControl } from '../../../records/control.ts';
import { hashKey } from '../../../records/key-hash.ts';
import { PROPERTY } from '../../../records/properties.ts';
import { type Decompress, Records } from '../../../records/record.ts';
import { packEntries } from './key-run.ts';
import { openBatches } from './open-batches.ts';

export interface KeyEntries {
  readonly packed: Uint8Array;
  /** End offset and checksum of the last batch that was examined. */
  readonly next: number;
  readonly lastCrc: number;
}

/** A pool call ends after the batch that reaches this many keys. A single batch with more is indexed under {@link ANY_KEY}. */
const KEYS_MAX = 2 ** 17;

const MESSAGE_ID = new TextEncoder().encode(PROPERTY.messageId);
const KEYS = new TextEncoder().encode(PROPERTY.keys);

/** Every lookup also reads the batches with this hash, which no key has. */
export const ANY_KEY = 0;

/** The hash for the last offset of each batch without messages. A key may have it too. */
export const MARKER_KEY = 0xffff_ffff;

export const isMarker = (batch: Uint8Array): boolean => isControl(batch) || readRecordCount(batch) === 0;

export function keyEntries(bytes: Uint8Array, decompress: Decompress): KeyEntries {
  const pairs: number[] = [];
  let last = bytes;
  for (const { batch, body } of openBatches(bytes, decompress)) {
    last = batch;
    const before = pairs.length;
    if (isMarker(batch)) pairs.push(MARKER_KEY, readNextOffset(batch) - 1);
    else if (body !== null && !addKeys(new Records(batch, body), pairs)) {
      pairs.length = before;
      pairs.push(ANY_KEY, readNextOffset(batch) - 1);
    }
    if (pairs.length >= 2 * KEYS_MAX) break;
  }
  return { packed: packEntries(pairs), next: readNextOffset(last), lastCrc: readCrc(last) };
}

/** Returns false if the batch has too many keys. */
function addKeys(records: Records, pairs: number[]): boolean {
  const lengthMax = pairs.length + 2 * KEYS_MAX;
  const add = (key: Uint8Array | null | undefined): boolean =>
    !key || pairs.push(hashKey(key), records.offset) <= lengthMax;
  while (records.next()) {
    if (!add(records.key) || !add(records.header(MESSAGE_ID))) return false;
    const words = records.header(KEYS);
    if (words !== null) for (const word of extraKeys(words)) if (!add(word)) return false;
  }
  return true;
}
