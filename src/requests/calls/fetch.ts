/** The calls that read and search partitions, and that delete their oldest records. */

import { FOUND_PER_REQUEST_MAX, QUERY_CHARS_MAX } from '../../filter/query.ts';
import type { Fault } from '../../model/faults.ts';
import type { Offset } from '../../model/ids.ts';
import { CLIENT_ID_CHARS_MAX, FETCH_BYTES_MAX, RESPONSE_BYTES_MAX } from '../../model/limits.ts';
import { call, FEW_PARTITIONS, internalDestructiveCall } from '../call.ts';
import { loginOnly, onTopicId } from '../needs.ts';
import {
  anyInteger,
  offset,
  offsetAt,
  offsetOrNone,
  pair,
  partitionFields,
  partitionResults,
  parts,
  places,
  waitMs,
} from '../shapes/common.ts';
import { type Direction, splitRaw } from '../shapes/direction.ts';
import { messageBytes, sumOf, withMessages } from '../shapes/messages.ts';
import {
  anyString,
  faultShape,
  flag,
  integer,
  internal,
  list,
  natural,
  optional,
  type Shape,
  structOf,
  text,
  type ValueOf,
} from '../shapes/shape.ts';
import type { OffsetAt, TopicIdPartition } from '../topic-id-partition.ts';

const SESSION_MAX = 2 ** 31 - 1;
const bytesMax = integer(1, FETCH_BYTES_MAX);
/** Set by Kafka clients. A replica serves the request only in this leader epoch (KIP-320). */
const leaderEpoch = internal<number | undefined>();

export type AbortedRecords = readonly [producerId: number, first: number];

const partFields = {
  ...partitionFields,
  fault: optional(faultShape),
  /** Log start offset. */
  begin: offset,
  /** High watermark. */
  end: offset,
  /** Last stable offset; equals `end` if absent. */
  stable: internal<Offset>(),
  /** Aborted transactions in this range. Each extends from its first offset to the producer's next marker. */
  aborted: optional(parts<AbortedRecords>(pair(natural()))),
};

export interface FetchedPart extends ValueOf<typeof partFields> {
  /** Complete record batches. The first may start before the requested offset; the client skips those records. */
  readonly bytes: Uint8Array;
}

export interface Fetched {
  /** How long the client must back off; if set, the reply has no records. */
  readonly throttleMs?: number;
  readonly session: number;
  /** Partitions with records or an error, plus those requested by `ends`. The session advances past the returned batches. */
  readonly parts: readonly FetchedPart[];
}

const replyFields = structOf({
  session: integer(0, SESSION_MAX),
  parts: parts(structOf({ ...partFields, length: integer(0, RESPONSE_BYTES_MAX) })),
});

/** Native clients always use read_committed, so `end` is the last stable offset. */
function fieldsOf({ bytes, stable, end, ...rest }: FetchedPart) {
  return { ...rest, end: stable ?? end, length: bytes.length };
}

/** The batches are the raw bytes, in the order of the parts. */
const fetched: Direction<Fetched> = {
  write({ session, parts: given }) {
    const fields = { session, parts: given.map(fieldsOf) };
    return { fields, raw: given.map((part) => part.bytes) };
  },
  read(fields, raw, context) {
    const value = replyFields.read(fields, context);
    if (value === undefined) return undefined;
    const joined = splitRaw(value.parts, raw, context, ({ length: _, ...part }, bytes) => ({ ...part, bytes }));
    return joined && { session: value.session, parts: joined };
  },
};

/** Reported for a lookup with `withTier`, if the partition is tiered. */
export interface TierBounds {
  /** The records before this offset are only in the remote store. */
  readonly localBegin: number;
  /** The records before this offset have been uploaded or deleted. */
  readonly uploadedTo: number;
}

/** `newest` selects the first record with the maximum timestamp, and `epoch` the end of that leader epoch. Native clients have neither. */
const anyOffsetAt: Shape<OffsetAt | 'newest' | { readonly epoch: number }> = offsetAt;

const term = optional(text(0, QUERY_CHARS_MAX));
const found = <T>(item: Shape<T>): Shape<readonly T[]> => list(item, FOUND_PER_REQUEST_MAX);

export const fetchCalls = {
  /** Reads partitions in an incremental session, so that an idle consumer of many partitions costs little. */
  fetch: call({
    kind: 2,
    effect: 'read',
    // A fetch session outlives its request, so it checks the read right at every read and response.
    needs: loginOnly,
    retry: 'by-caller',
    fetches: ({ parts }) => sumOf(parts, ({ bytes }) => bytes.length),
    request: {
      /** 0 opens a session, whose id is returned in the reply. A session runs one fetch at a time. */
      session: integer(0, SESSION_MAX),
      /** Partitions to add to the session, or to move to another offset. */
      add: parts(structOf({ ...partitionFields, offset, bytesMax, leaderEpoch })),
      drop: places,
      /** Respond once this many bytes are available or `waitMs` has elapsed; 0 responds at once. */
      bytesMin: integer(0, FETCH_BYTES_MAX),
      /** Response size limit. The first batch may exceed it, so that the consumer always makes progress. */
      bytesMax,
      waitMs,
      /** Closes the session and returns an empty reply. */
      close: optional(flag),
      /** An SQL92 condition, read when the session opens. Batches keep their offset range but only the matching records. */
      filter: optional(anyString),
      /** The client's rack, read when the session opens. A node in that rack reads its own in-sync replicas. */
      rack: optional(text(1, CLIENT_ID_CHARS_MAX)),
      /** Also report the offsets of partitions that were read but had no records: all of them, or only newly added ones. */
      ends: internal<'all' | 'added'>(),
      /** Use read_uncommitted: include open transactions and omit the list of aborted ones. */
      uncommitted: internal<boolean>(),
      /** Only the first batch of the response may exceed a partition's `bytesMax` (KIP-74). Otherwise that limit is soft. */
      strictLimits: internal<boolean>(),
      /** For a mirror, which must not have records that a power failure can take away here. Read when the session opens. */
      flushed: internal<boolean>(),
    },
    reply: fetched,
  }),
  /** A time lookup returns the first record at or after that time, or the end offset. `timestamp` is that record's, or -1. */
  offsets: call({
    kind: 3,
    effect: 'read',
    needs: loginOnly,
    each: ['parts', 'describe'],
    large: (r) => r.parts.length > FEW_PARTITIONS,
    request: {
      parts: parts(structOf({ ...partitionFields, at: anyOffsetAt, leaderEpoch, withTier: internal<boolean>() })),
      uncommitted: internal<boolean>(),
    },
    reply: {
      parts: partitionResults({
        offset,
        timestamp: offsetOrNone,
        epoch: internal<number>(),
        tier: internal<TierBounds>(),
      }),
    },
  }),
  /** Searches the committed records of one partition in offset order, for a `MessageQuery`. The work per request is bounded. */
  findMessages: call({
    kind: 113,
    effect: 'read',
    needs: onTopicId('read'),
    rechecked: true,
    large: true,
    fetches: messageBytes,
    request: {
      ...partitionFields,
      key: term,
      messageId: term,
      since: optional(natural()),
      until: optional(natural()),
      /** Defaults to the log start offset. */
      offset: optional(offset),
      countMax: integer(1, FOUND_PER_REQUEST_MAX),
      /** In place of all other conditions: finds the last message with each of these `message-id`s. */
      latest: optional(found(text(1, QUERY_CHARS_MAX))),
      /** With `latest`: for each id a start offset and an exclusive end, between which its first message is wanted instead. */
      firstIn: optional(found(list(natural(), 2))),
      /** In place of messages: finds the offsets from `offset` on that markers take. */
      markers: optional(flag),
      /** With `latest`, in place of messages: finds the offsets at which those ids may be. */
      hits: internal<true>(),
    },
    reply: withMessages('messages', found(structOf({ ...partitionFields, offset, timestamp: anyInteger })), {
      /** The `offset` that continues the search. Absent once it has reached the end of the log. */
      next: optional(offset),
      markers: optional(found(natural())),
      /** How many of the leading ids of `latest` the reply covers; at least one. */
      answered: optional(natural()),
      /** Single offsets, and for an id with many, the first and the last. */
      hits: internal<readonly (readonly number[])[]>(),
    }),
  }),
  /** Permanently deletes the records before an offset by advancing the log start offset. */
  deleteRecords: internalDestructiveCall<
    { parts: readonly (TopicIdPartition & { readonly before: Offset })[] },
    { parts: readonly (TopicIdPartition & ({ readonly begin: Offset } | { readonly fault: Fault }))[] }
  >({ effect: 'destroy', needs: loginOnly, each: ['parts', 'delete'], large: (r) => r.parts.length > FEW_PARTITIONS }),
};
