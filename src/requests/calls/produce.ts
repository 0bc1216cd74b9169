/** The calls that append record batches. */
import type { Fault } from '../../model/faults.ts';
import type { Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp, TopicId } from '../../model/ids.ts';
import { BATCH_BYTES_MAX, WAIT_MS_MAX } from '../../model/limits.ts';
import { JOBS_PER_REQUEST_MAX } from '../../model/queues/job.ts';
import { call, ROUTINE } from '../call.ts';
import { loginOnly, type Need, need, onCluster } from '../needs.ts';
import { clientId, offset, partitionFields, partitionResults, parts } from '../shapes/common.ts';
import { type Direction, splitRaw } from '../shapes/direction.ts';
import { batchBytes, sumOf } from '../shapes/messages.ts';
import {
  anyString,
  flag,
  integer,
  internal,
  list,
  natural,
  oneOf,
  optional,
  struct,
  structOf,
  type TypeOf,
} from '../shapes/shape.ts';
import type { TopicIdPartition } from '../topic-id-partition.ts';
import { transactionalId } from './transactions.ts';

/**
 * `none`: no response. `leader`: respond once the leader meets the topic's durability setting. `all`: respond once
 * committed.
 */
export type Acks = 'none' | 'leader' | 'all';

/** A topic's id or its name. */
export type TopicKey = TopicId | string;

export interface ProduceRequest<Key extends TopicKey = TopicId> {
  readonly call: 'produce';
  readonly acks: Acks;
  /** The request fails with TIMED_OUT after this time; 1 to WAIT_MS_MAX. */
  readonly timeoutMs: number;
  /** Reply even with acks `none` if a batch is rejected, so that the protocol can signal the error. */
  readonly tellRefused?: boolean;
  /** Set for transactional batches. With `joins`, a partition's first batch adds it to the transaction (KIP-890). */
  readonly transaction?: { readonly id: string; readonly joins: boolean } | undefined;
  /** The only part has this many jobs. Once they are stored, the connection asks their queue as `confirmJobs` does. */
  readonly jobs?: { readonly queue: string; readonly count: number };
  /** At most one part for each partition. */
  readonly parts: readonly {
    readonly topic: Key;
    readonly partition: PartitionIndex;
    /** Exactly one record batch of version 2. */
    readonly batch: Uint8Array;
  }[];
}

export interface ProduceReply {
  readonly call: 'produce';
  /** How long the client must back off; absent if it is within its quota. */
  readonly throttleMs?: number;
  /** The queue's answer for a request with `jobs`. Absent if there is none, and the client then asks by itself. */
  readonly jobs?: { readonly added: readonly boolean[]; readonly tokens?: readonly string[] };
  readonly parts: readonly (TopicIdPartition &
    (
      | {
          readonly baseOffset: Offset;
          readonly beginOffset: Offset;
          /** The log append time, if the topic uses broker timestamps. */
          readonly appendedAt?: Timestamp;
        }
      | { readonly fault: Fault }
    ))[];
}

export const producedBytes = ({ parts }: Omit<ProduceRequest<TopicKey>, 'call'>): number => sumOf(parts, batchBytes);

/** The produce stage enforces these. */
export const PRODUCE_RIGHTS = {
  needs: ({ transaction }: Pick<ProduceRequest, 'transaction'>): readonly Need[] =>
    transaction === undefined ? loginOnly() : [need('write', 'transaction', transaction.id)],
  each: ['parts', 'write'],
} as const;

const requestFields = structOf({
  acks: oneOf('none', 'leader', 'all'),
  timeoutMs: integer(1, WAIT_MS_MAX),
  transaction: optional(transactionalId),
  jobs: optional(structOf({ queue: clientId, count: integer(1, JOBS_PER_REQUEST_MAX) })),
  parts: parts(structOf({ ...partitionFields, length: integer(1, BATCH_BYTES_MAX) })),
});

/** Repeated partitions are rejected, because a retry could not preserve the order of their batches. */
function namesTwice(topicPartitions: readonly TopicIdPartition[]): boolean {
  if (topicPartitions.length < 2) return false;
  const seen = new Set<string>();
  for (const { topic, partition } of topicPartitions) seen.add(`${topic}/${partition}`);
  return seen.size < topicPartitions.length;
}

/** The batches are the raw bytes, in the order of the parts. */
const request: Direction<Omit<ProduceRequest, 'call'>> = {
  write({ acks, timeoutMs, parts: given, transaction, jobs }) {
    const fields: TypeOf<typeof requestFields> = {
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
        acks: value.acks,
        timeoutMs: value.timeoutMs,
        parts: joined,
        ...(value.jobs && { jobs: value.jobs }),
        ...(value.transaction !== undefined && { transaction: { id: value.transaction, joins: true } }),
      }
    );
  },
};

const reply = struct<Omit<ProduceReply, 'call'>>({
  throttleMs: internal(),
  parts: partitionResults({ baseOffset: offset, beginOffset: offset, appendedAt: optional(natural<Timestamp>()) }),
  jobs: optional(
    structOf({ added: list(flag, JOBS_PER_REQUEST_MAX), tokens: optional(list(anyString, JOBS_PER_REQUEST_MAX)) }),
  ),
});

export const produceCalls = {
  produce: call({
    kind: 1,
    effect: 'change',
    ...PRODUCE_RIGHTS,
    audit: false,
    retry: 'by-caller',
    produces: producedBytes,
    request,
    reply,
  }),
  /** Returns a new producer id, for idempotent batches. */
  producer: call({
    kind: 10,
    ...ROUTINE,
    needs: onCluster('idempotentWrite'),
    request: {},
    reply: { producerId: natural<ProducerId>(), epoch: integer<ProducerEpoch>(0, 32_767) },
  }),
};
