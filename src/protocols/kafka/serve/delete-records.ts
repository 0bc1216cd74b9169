/**
 * DeleteRecords: advances log start offsets. If a partition is repeated, its last entry wins and it gets one response.
 */
import type { Fault, Result } from '../../../model/faults.ts';
import { id, type Offset } from '../../../model/ids.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import type { TopicIdPartition } from '../../../requests/topic-id-partition.ts';
import { type DeleteRecordsRequest as Asked, deleteRecords } from '../calls/delete-records.ts';
import { type ErrorCode, errorOf, errors } from '../faults.ts';
import { ask, type HandlerSteps } from '../handler-steps.ts';
import { lookUp } from '../look-up.ts';
import { type Peer, service } from '../service.ts';

/** Requests deletion up to the high watermark. */
const TO_END = -1;

/** A valid partition of a request, and its response entry. */
interface PartitionToTrim {
  readonly name: string;
  readonly place: TopicIdPartition;
  readonly before: number;
  readonly response: { errorCode: ErrorCode; lowWatermark: number };
}

export const serveDeleteRecords = service(deleteRecords, function* (request, peer) {
  const valid: PartitionToTrim[] = [];
  const found = yield* lookUp([...lastOffsetByPartition(request.topics)], ([name]) => name);
  const topics = found.map(([[name, offsets], topic]) => ({
    name,
    partitions: [...offsets].map(([partitionIndex, before]) => {
      const errorCode = topic.ok ? validate(topic.value, partitionIndex, before) : errorOf(topic.fault.code);
      const response = { partitionIndex, errorCode, lowWatermark: -1 };
      if (topic.ok && errorCode === errors.NONE)
        valid.push({ name, place: { topic: topic.value.id, partition: id(partitionIndex) }, before, response });
      return response;
    }),
  }));
  const bounded = yield* withEndOffsets(valid, peer);
  if (bounded.length > 0) {
    const parts = bounded.map(({ place, before }) => ({ ...place, before: id<Offset>(before) }));
    const deleted = yield* ask<'deleteRecords'>({ call: 'deleteRecords', parts });
    for (const [{ response }, { begin }] of succeeded(bounded, deleted, peer)) response.lowWatermark = begin;
  }
  return { topics: topics.filter(({ partitions }) => partitions.length > 0) };
});

/** Groups the offsets by topic and partition, keeping the last of any duplicates. */
function lastOffsetByPartition(topics: Asked['topics']): ReadonlyMap<string, ReadonlyMap<number, number>> {
  const all = new Map<string, Map<number, number>>();
  for (const { name, partitions } of topics) {
    const offsets = all.get(name) ?? new Map<number, number>();
    all.set(name, offsets);
    for (const { partitionIndex, offset } of partitions) offsets.set(partitionIndex, offset);
  }
  return all;
}

/** Records cannot be deleted by offset from a compact-only topic. */
function validate({ settings }: Topic, index: number, before: number): ErrorCode {
  if (index < 0) return errors.UNKNOWN_TOPIC_OR_PARTITION;
  if (settings.cleanup === 'compact') return errors.POLICY_VIOLATION;
  return before < TO_END ? errors.OFFSET_OUT_OF_RANGE : errors.NONE;
}

/** Replaces `TO_END` with the high watermark, and leaves out the partitions whose lookup fails. */
function* withEndOffsets(all: readonly PartitionToTrim[], peer: Peer): HandlerSteps<readonly PartitionToTrim[]> {
  const toEnd = all.filter(({ before }) => before === TO_END);
  if (toEnd.length === 0) return all;
  const parts = toEnd.map(({ place }) => ({ ...place, at: 'end' as const }));
  const ends = yield* ask<'offsets'>({ call: 'offsets', parts, uncommitted: true });
  const resolved = succeeded(toEnd, ends, peer).map(([one, { offset }]) => ({ ...one, before: offset }));
  return [...all.filter(({ before }) => before !== TO_END), ...resolved];
}

/** Records the errors of a request in the response entries, and returns the other partitions with their results. */
function succeeded<Part extends object>(
  requested: readonly PartitionToTrim[],
  outcome: Result<{ readonly parts: readonly Part[] }>,
  { topics }: Peer,
) {
  return requested.flatMap((one, index) => {
    const part = outcome.ok ? outcome.value.parts[index] : undefined;
    if (!outcome.ok && outcome.fault.isProtected) one.response.errorCode = errors.POLICY_VIOLATION;
    else if (part === undefined) one.response.errorCode = errors.NOT_LEADER_OR_FOLLOWER;
    else if ('fault' in part)
      one.response.errorCode = topics.errorOf(part.fault as Fault, { name: one.name, id: '' }, false);
    else return [[one, part as Exclude<Part, { readonly fault: Fault }>] as const];
    return [];
  });
}
