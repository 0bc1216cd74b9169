/**
 * DeleteRecords: advances log start offsets. If a partition is repeated, its last entry wins and it gets one response.
 */
import { appendTo } from '../../../model/collections.ts';
import { id, type Offset, type PartitionIndex } from '../../../model/ids.ts';
import type { Topic } from '../../../model/topic.ts';
import type { DeleteRecordsRequest } from '../../../requests/request.ts';
import type { TopicIdPartition } from '../../../requests/topic-id-partition.ts';
import {
  type DeleteRecordsRequest as Asked,
  type DeleteRecordsResponse,
  deleteRecords,
} from '../calls/delete-records.ts';
import { type ErrorCode, errorOf, errors } from '../faults.ts';
import { ask, type HandlerSteps } from '../handler-steps.ts';
import { lookUp } from '../look-up.ts';
import { type Peer, service } from '../service.ts';

type ResponseEntry = DeleteRecordsResponse['topics'][number]['partitions'][number];
type Part = DeleteRecordsRequest['parts'][number];

/** Requests deletion up to the high watermark. */
const TO_END = -1;

/** One partition of a request. */
interface Wanted {
  readonly name: string;
  readonly index: number;
  readonly before: number;
  readonly place: TopicIdPartition | undefined;
  errorCode: ErrorCode;
  lowWatermark: number;
}

export const serveDeleteRecords = service(deleteRecords, function* (request, peer) {
  const all = yield* find(lasts(request.topics));
  const parts = yield* boundsOf(all, peer);
  const requested = [...parts.keys()];
  const deleted =
    requested.length === 0
      ? undefined
      : yield* ask<'deleteRecords'>({ call: 'deleteRecords', parts: [...parts.values()] });
  requested.forEach((one, index) => {
    const outcome = deleted?.ok === true ? deleted.value.parts[index] : undefined;
    if (outcome === undefined) one.errorCode = errors.NOT_LEADER_OR_FOLLOWER;
    else if ('fault' in outcome) one.errorCode = peer.topics.errorOf(outcome.fault, { name: one.name, id: '' }, false);
    else one.lowWatermark = outcome.begin;
  });
  const topics = new Map<string, ResponseEntry[]>();
  for (const { name, index, errorCode, lowWatermark } of all) {
    appendTo(topics, name, { partitionIndex: index, errorCode, lowWatermark });
  }
  return { topics: [...topics].map(([name, partitions]) => ({ name, partitions })) };
});

type Lasts = ReadonlyMap<string, ReadonlyMap<number, number>>;

/** Groups the offsets by topic and partition, keeping the last of any duplicates. */
function lasts(topics: Asked['topics']): Lasts {
  const all = new Map<string, Map<number, number>>();
  for (const { name, partitions } of topics) {
    const offsets = all.get(name) ?? new Map<number, number>();
    all.set(name, offsets);
    for (const { partitionIndex, offset } of partitions) offsets.set(partitionIndex, offset);
  }
  return all;
}

function* find(requested: Lasts): HandlerSteps<readonly Wanted[]> {
  const found = yield* lookUp([...requested.keys()], false);
  return [...requested].flatMap(([name, offsets], at) => {
    const topic = found[at];
    return [...offsets].map(([index, before]): Wanted => {
      const there = topic?.ok === true && index >= 0;
      const place = there ? { topic: topic.value.id, partition: index as PartitionIndex } : undefined;
      const errorCode =
        topic?.ok === true ? validate(topic.value, index, before) : errorOf(topic?.fault.code ?? 'INTERNAL');
      return { name, index, before, place, errorCode, lowWatermark: -1 };
    });
  });
}

/** Records cannot be deleted by offset from a compact-only topic. */
function validate({ settings }: Topic, index: number, before: number): ErrorCode {
  if (index < 0) return errors.UNKNOWN_TOPIC_OR_PARTITION;
  if (settings.cleanup === 'compact') return errors.POLICY_VIOLATION;
  return before < TO_END ? errors.OFFSET_OUT_OF_RANGE : errors.NONE;
}

/** Computes each partition's new log start offset, looking up the high watermark where needed. */
function* boundsOf(all: readonly Wanted[], peer: Peer): HandlerSteps<ReadonlyMap<Wanted, Part>> {
  const parts = new Map<Wanted, Part>();
  const toEnd: Wanted[] = [];
  for (const one of all) {
    if (one.place === undefined || one.errorCode !== errors.NONE) continue;
    if (one.before === TO_END) toEnd.push(one);
    else parts.set(one, { ...one.place, before: id<Offset>(one.before) });
  }
  if (toEnd.length === 0) return parts;
  const topicPartitions = toEnd.flatMap(({ place }) => (place === undefined ? [] : [{ ...place, at: 'end' as const }]));
  const ends = yield* ask<'offsets'>({ call: 'offsets', parts: topicPartitions, uncommitted: true });
  toEnd.forEach((one, index) => {
    const end = ends.ok ? ends.value.parts[index] : undefined;
    if (end === undefined || one.place === undefined) one.errorCode = errors.NOT_LEADER_OR_FOLLOWER;
    else if ('fault' in end) one.errorCode = peer.topics.errorOf(end.fault, { name: one.name, id: '' }, false);
    else parts.set(one, { ...one.place, before: end.offset });
  });
  return parts;
}
