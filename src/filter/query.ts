/** Lookups by key, message id and time. */

import { headerBytes, PROPERTY } from '../records/properties.ts';
import type { RecordHeader } from '../records/record.ts';

/** A message must meet all the given conditions. */
export interface MessageQuery {
  /** The record key, or one of the space-separated words of the `keys` header. */
  readonly key?: string;
  /** The `message-id` header. */
  readonly messageId?: string;
  /** Inclusive bounds on the timestamp, in Unix ms. */
  readonly since?: number;
  readonly until?: number;
}

export interface Searchable {
  readonly key: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
  readonly timestamp: number;
}

export const FOUND_PER_REQUEST_MAX = 1_000;
export const QUERY_CHARS_MAX = 4_096;

const SPACE = 0x20;

/** Splits the value of a `keys` header. */
export function* extraKeys(words: Uint8Array | undefined): Generator<Uint8Array> {
  for (let start = 0; words !== undefined && start < words.length; ) {
    const space = words.indexOf(SPACE, start);
    const end = space < 0 ? words.length : space;
    if (end > start) yield words.subarray(start, end);
    start = end + 1;
  }
}

const equal = (wanted: Uint8Array, bytes: Uint8Array | null | undefined): boolean =>
  bytes?.length === wanted.length && wanted.every((byte, index) => byte === bytes[index]);

function hasKey(record: Searchable, key: Uint8Array): boolean {
  if (equal(key, record.key)) return true;
  for (const word of extraKeys(headerBytes(record.headers, PROPERTY.keys))) if (equal(key, word)) return true;
  return false;
}

/** Every key and id by which a query can find the record. */
export function* termsOf({ key, headers }: Searchable): Generator<Uint8Array> {
  const messageId = headerBytes(headers, PROPERTY.messageId);
  if (key !== null) yield key;
  if (messageId !== undefined) yield messageId;
  yield* extraKeys(headerBytes(headers, PROPERTY.keys));
}

/** A query whose key and id need not be text. */
interface BinaryQuery extends Pick<MessageQuery, 'since' | 'until'> {
  readonly key: Uint8Array | undefined;
  readonly messageId: Uint8Array | undefined;
}

export function compileQuery(query: MessageQuery | BinaryQuery): (record: Searchable) => boolean {
  const { since = -Infinity, until = Infinity } = query;
  const [key, messageId] = [query.key, query.messageId].map((term) =>
    typeof term === 'string' ? new TextEncoder().encode(term) : term,
  );
  return (record) =>
    record.timestamp >= since &&
    record.timestamp <= until &&
    (key === undefined || hasKey(record, key)) &&
    (messageId === undefined || equal(messageId, headerBytes(record.headers, PROPERTY.messageId)));
}
