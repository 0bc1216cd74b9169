/** Finds the committed records of a read that match a query. Runs in a pool thread, unless the read is small. */

import { compileQuery, type MessageQuery } from '../../../filter/query.ts';
import { MIB } from '../../../model/limits.ts';
import { contentBytes, type PublishedMessage } from '../../../model/message.ts';
import { readNextOffset } from '../../../records/batch.ts';
import { committedIn } from '../../../records/committed-batches.ts';
import { hashKey } from '../../../records/key-hash.ts';
import { headerText, PROPERTY } from '../../../records/properties.ts';
import { type Decompress, Records } from '../../../records/record.ts';
import { openBatches } from './open-batches.ts';

export interface SearchInput {
  readonly bytes: Uint8Array;
  readonly aborted: Parameters<typeof committedIn>[1];
  /** A list stands for any of these `message-id`s. */
  readonly query: MessageQuery | readonly string[];
  /** Earlier records are ignored. */
  readonly from: number;
  /** Records from this offset on are not examined. */
  readonly to?: number | undefined;
  readonly countMax: number;
}

export type Match = Omit<PublishedMessage, 'topic' | 'partition'>;

export interface Matches {
  readonly matches: readonly Match[];
  readonly bytes: number;
  /** The first offset that was not examined. */
  readonly next: number;
}

/** A search pauses once its matches reach this size. */
export const MATCHED_BYTES_MAX = MIB;

const copyOf = (bytes: Uint8Array | null): Uint8Array | null => bytes && new Uint8Array(bytes);

/** Only a record with a matching hash has its headers decoded. */
function hasAnyId(ids: readonly string[]): (record: Records) => boolean {
  const wanted = new Set<string | undefined>(ids);
  const encoder = new TextEncoder();
  const hashes = new Set(ids.map((id) => hashKey(encoder.encode(id))));
  const name = encoder.encode(PROPERTY.messageId);
  return (record) => {
    const id = record.header(name);
    return id !== null && hashes.has(hashKey(id)) && wanted.has(headerText(record.headers, PROPERTY.messageId));
  };
}

/** Records that cannot be decoded match nothing. */
export function searchBatches(input: SearchInput, decompress: Decompress): Matches {
  const isMatch = Array.isArray(input.query) ? hasAnyId(input.query) : compileQuery(input.query as MessageQuery);
  const committed = new Set(Array.from(committedIn(input.bytes, input.aborted), (batch) => readNextOffset(batch)));
  const matches: Match[] = [];
  let bytes = 0;
  let next = input.from;
  for (const { batch, body } of openBatches(input.bytes, decompress)) {
    next = readNextOffset(batch);
    if (body === null || !committed.has(readNextOffset(batch))) continue;
    const records = new Records(batch, body);
    for (records.skipBefore(input.from); records.next(); ) {
      if (input.to !== undefined && records.offset >= input.to) return { matches, bytes, next: records.offset };
      if (!isMatch(records)) continue;
      const { offset, timestamp } = records;
      const headers = records.headers.map(({ key, value }) => ({ key, value: copyOf(value) }));
      matches.push({ offset, timestamp, key: copyOf(records.key), value: copyOf(records.value), headers });
      bytes += contentBytes(records);
      if (matches.length >= input.countMax || bytes >= MATCHED_BYTES_MAX) return { matches, bytes, next: offset + 1 };
    }
  }
  return { matches, bytes, next };
}
