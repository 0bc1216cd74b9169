/** produce: record batches to append, at most one for each partition. The batches are the raw bytes, in the order of the parts. */
import type { Fault } from '../../../model/faults.ts';
import type { Offset, Timestamp } from '../../../model/ids.ts';
import { BATCH_BYTES_MAX, WAIT_MS_MAX } from '../../../model/limits.ts';
import type { Acks, ProduceReply } from '../../../requests/request.ts';
import type { TopicIdPartition } from '../../../requests/topic-id-partition.ts';
import { type Call, plain, splitRaw } from '../call.ts';
import { partitionFault, partitionFields, parts } from '../common-shapes.ts';
import { byField, integer, natural, oneOf, optional, struct } from '../shape.ts';
import { transactionalId } from './transactions.ts';

interface RequestFields {
  readonly acks: Acks;
  readonly timeoutMs: number;
  readonly transaction?: string;
  readonly parts: readonly (TopicIdPartition & { readonly length: number })[];
}
const requestFields = struct<RequestFields>({
  acks: oneOf('none', 'leader', 'all'),
  timeoutMs: integer(1, WAIT_MS_MAX),
  transaction: optional(transactionalId),
  parts: parts(struct<RequestFields['parts'][number]>({ ...partitionFields, length: integer(1, BATCH_BYTES_MAX) })),
});

/** Repeated partitions are rejected, because a retry could not preserve the order of their batches. */
function namesTwice(places: readonly TopicIdPartition[]): boolean {
  if (places.length < 2) return false;
  const seen = new Set<string>();
  for (const { topic, partition } of places) seen.add(`${topic}/${partition}`);
  return seen.size < places.length;
}

type Appended = TopicIdPartition & {
  readonly baseOffset: Offset;
  readonly beginOffset: Offset;
  readonly appendedAt?: Timestamp;
};
const appended = struct<Appended>({
  ...partitionFields,
  baseOffset: natural(),
  beginOffset: natural(),
  appendedAt: optional(natural()),
});
const replyFields = struct<{ readonly parts: readonly (Appended | (TopicIdPartition & { readonly fault: Fault }))[] }>({
  parts: parts(byField('fault', partitionFault, appended)),
});

export const produce: Call<'produce'> = {
  kind: 1,
  request: {
    write({ acks, timeoutMs, parts: given, transaction }) {
      const fields: RequestFields = {
        acks,
        timeoutMs,
        parts: given.map(({ topic, partition, batch }) => ({ topic, partition, length: batch.length })),
        ...(transaction && { transaction: transaction.id }),
      };
      return { fields, raw: given.map((part) => part.batch) };
    },
    read(fields, raw, context) {
      const value = requestFields.read(fields, context);
      if (value === undefined) return undefined;
      if (namesTwice(value.parts)) return context.refuse('parts: duplicate partition');
      const joined = splitRaw(value.parts, raw, context, ({ topic, partition }, batch) => ({
        topic,
        partition,
        batch,
      }));
      return (
        joined && {
          call: 'produce',
          acks: value.acks,
          timeoutMs: value.timeoutMs,
          parts: joined,
          ...(value.transaction !== undefined && { transaction: { id: value.transaction, joins: true } }),
        }
      );
    },
  },
  reply: plain<'produce', ProduceReply>('produce', replyFields),
};
