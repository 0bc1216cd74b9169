/**
 * fetch: reads partitions in an incremental session. The response's raw bytes are the batches, in the order of `parts`.
 */
import type { Fault } from '../../../model/faults.ts';
import type { Offset } from '../../../model/ids.ts';
import { CLIENT_ID_CHARS_MAX, FETCH_BYTES_MAX, RESPONSE_BYTES_MAX, WAIT_MS_MAX } from '../../../model/limits.ts';
import type { AbortedRecords, FetchReply, FetchRequest } from '../../../requests/request.ts';
import type { TopicIdPartition } from '../../../requests/topic-id-partition.ts';
import { type Call, plain, splitRaw } from '../call.ts';
import { pair, partitionFields, parts, places } from '../common-shapes.ts';
import { anyString, faultShape, flag, integer, natural, optional, struct, text } from '../shape.ts';

const SESSION_MAX = 2 ** 31 - 1;
const bytesMax = integer(1, FETCH_BYTES_MAX);

const requestFields = struct<Omit<FetchRequest, 'call' | 'ends' | 'uncommitted' | 'flushed' | 'strictLimits'>>({
  session: integer(0, SESSION_MAX),
  add: parts(
    struct<Omit<FetchRequest['add'][number], 'leaderEpoch'>>({ ...partitionFields, offset: natural(), bytesMax }),
  ),
  drop: places,
  bytesMin: integer(0, FETCH_BYTES_MAX),
  bytesMax,
  waitMs: integer(0, WAIT_MS_MAX),
  close: optional(flag),
  filter: optional(anyString),
  rack: optional(text(1, CLIENT_ID_CHARS_MAX)),
});

type Part = TopicIdPartition & {
  readonly fault?: Fault;
  readonly begin: Offset;
  readonly end: Offset;
  readonly aborted?: readonly AbortedRecords[];
  readonly length: number;
};
const replyFields = struct<{ readonly session: number; readonly parts: readonly Part[] }>({
  session: integer(0, SESSION_MAX),
  parts: parts(
    struct<Part>({
      ...partitionFields,
      fault: optional(faultShape),
      begin: natural(),
      end: natural(),
      aborted: optional(parts(pair(natural()))),
      length: integer(0, RESPONSE_BYTES_MAX),
    }),
  ),
});

/** Native clients always use read_committed, so `end` is the last stable offset. */
function fieldsOf({ bytes, stable, end, ...rest }: FetchReply['parts'][number]) {
  return { ...rest, end: stable ?? end, length: bytes.length };
}

export const fetch: Call<'fetch'> = {
  kind: 2,
  request: plain<'fetch', FetchRequest>('fetch', requestFields),
  reply: {
    write({ session, parts: given }) {
      const fields = { session, parts: given.map(fieldsOf) };
      return { fields, raw: given.map((part) => part.bytes) };
    },
    read(fields, raw, context) {
      const value = replyFields.read(fields, context);
      if (value === undefined) return undefined;
      const joined = splitRaw(value.parts, raw, context, ({ length: _, ...part }, bytes) => ({ ...part, bytes }));
      return joined && { call: 'fetch', session: value.session, parts: joined };
    },
  },
};
