/** produce: record batches to append, at most one for each partition. The batches are the raw bytes, in the order of the parts. */
import type { Fault } from '../../../model/faults.ts';
import type { Offset, Timestamp } from '../../../model/ids.ts';
import { JOBS_PER_REQUEST_MAX } from '../../../model/job.ts';
import { BATCH_BYTES_MAX, WAIT_MS_MAX } from '../../../model/limits.ts';
import type { Acks, ProduceReply, ProduceRequest } from '../../../requests/request.ts';
import type { TopicIdPartition } from '../../../requests/topic-id-partition.ts';
import { type Call, plain, splitRaw } from '../call.ts';
import { clientId, partitionFault, partitionFields, parts } from '../common-shapes.ts';
import { anyString, byField, flag, integer, list, natural, oneOf, optional, struct } from '../shape.ts';
import { transactionalId } from './transactions.ts';

interface RequestFields {
  readonly acks: Acks;
  readonly timeoutMs: number;
  readonly transaction?: string;
  readonly jobs?: Required<ProduceRequest>['jobs'];
  readonly parts: readonly (TopicIdPartition & { readonly length: number })[];
}
const requestFields = struct<RequestFields>({
  acks: oneOf('none', 'leader', 'all'),
  timeoutMs: integer(1, WAIT_MS_MAX),
  transaction: optional(transactionalId),
  jobs: optional(struct({ queue: clientId, count: integer(1, JOBS_PER_REQUEST_MAX) })),
  parts: parts(struct<RequestFields['parts'][number]>({ ...partitionFields, length: integer(1, BATCH_BYTES_MAX) })),
});

/** Repeated partitions are rejected, because a retry could not preserve the order of their batches. */
function namesTwice(topicPartitions: readonly TopicIdPartition[]): boolean {
  if (topicPartitions.length < 2) return false;
  const seen = new Set<string>();
  for (const { topic, partition } of topicPartitions) seen.add(`${topic}/${partition}`);
  return seen.size < topicPartitions.length;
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
type Part = Appended | (TopicIdPartition & { readonly fault: Fault });
const replyFields = struct<Pick<ProduceReply, 'jobs'> & { readonly parts: readonly Part[] }>({
  parts: parts(byField('fault', partitionFault, appended)),
  jobs: optional(
    struct<Required<ProduceReply>['jobs']>({
      added: list(flag, JOBS_PER_REQUEST_MAX),
      tokens: optional(list(anyString, JOBS_PER_REQUEST_MAX)),
    }),
  ),
});

export const produce: Call<'produce'> = {
  kind: 1,
  request: {
    write({ acks, timeoutMs, parts: given, transaction, jobs }) {
      const fields: RequestFields = {
        acks,
        timeoutMs,
        parts: given.map(({ topic, partition, batch }) => ({ topic, partition, length: batch.length })),
        ...(transaction && { transaction: transaction.id }),
        ...(jobs && { jobs }),
      };
      return { fields, raw: given.map((part) => part.batch) };
    },
    read(fields, raw, context) {
      const value = requestFields.read(fields, context);
      if (value === undefined) return undefined;
      if (namesTwice(value.parts)) return context.refuse('parts: duplicate partition');
      if (value.jobs && (value.parts.length !== 1 || value.acks !== 'all' || value.transaction !== undefined))
        return context.refuse('jobs: needs one part, acks "all" and no transaction');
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
          ...(value.jobs && { jobs: value.jobs }),
          ...(value.transaction !== undefined && { transaction: { id: value.transaction, joins: true } }),
        }
      );
    },
  },
  reply: plain<'produce', ProduceReply>('produce', replyFields),
};
