/** DescribeTopicPartitions: topics with their partitions by name, in pages. */

import { ok, type Result } from '../../../model/faults.ts';
import { isOffsetsTopic } from '../../../model/topics/offsets-topic.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import { operationsOn } from '../acls.ts';
import {
  type DescribeTopicPartitionsRequest,
  type DescribeTopicPartitionsResponse,
  describeTopicPartitions,
} from '../calls/describe-topic-partitions.ts';
import { NO_UUID } from '../codec/reader.ts';
import { errors } from '../faults.ts';
import { ask, type HandlerSteps, zip } from '../handler-steps.ts';
import { lookUpReadable } from '../look-up.ts';
import { Disconnect, type Peer, service } from '../service.ts';
import { errorOfNamed } from '../topic-names.ts';
import { describePartition } from '../topology.ts';

type ResponseEntry = DescribeTopicPartitionsResponse['topics'][number];
type Cursor = NonNullable<DescribeTopicPartitionsRequest['cursor']>;

/** Maximum partitions per page; the same as Kafka's default. */
const PARTITIONS_MAX = 2_000;

export const serveDescribeTopicPartitions = service(describeTopicPartitions, function* (request, peer) {
  const { cursor, responsePartitionLimit, topics: wanted } = request;
  if (cursor !== null && !isAmong(wanted, cursor))
    return { topics: wanted.map(({ name }) => missing(name, errors.INVALID_REQUEST)), nextCursor: null };
  const found = yield* find(wanted.map(({ name }) => name));
  // The response has no top-level error code, and an empty list would mean "no topics", so disconnect instead.
  if (!found.ok) return new Disconnect(found.fault);
  let left = Math.min(Math.max(responsePartitionLimit, 1), PARTITIONS_MAX);
  const topics: ResponseEntry[] = [];
  let nextCursor: Cursor | null = null;
  for (const [topicName, topic] of found.value) {
    if (cursor !== null && topicName < cursor.topicName) continue;
    if (left === 0) {
      nextCursor = { topicName, partitionIndex: 0 };
      break;
    }
    if (!topic.ok) {
      topics.push(missing(topicName, errorOfNamed(topic.fault, topicName)));
      continue;
    }
    const from = cursor?.topicName === topicName ? cursor.partitionIndex : 0;
    const count = Math.min(left, Math.max(topic.value.partitions.length - from, 0));
    topics.push(describe(topic.value, from, from + count, peer));
    left -= count;
    if (from + count < topic.value.partitions.length) {
      nextCursor = { topicName, partitionIndex: from + count };
      break;
    }
  }
  return { topics, nextCursor };
});

/** A cursor must point into one of the requested topics. */
function isAmong(wanted: DescribeTopicPartitionsRequest['topics'], { topicName, partitionIndex }: Cursor): boolean {
  return partitionIndex >= 0 && (wanted.length === 0 || wanted.some(({ name }) => name === topicName));
}

type Found = readonly (readonly [name: string, topic: Result<Topic>])[];

/** Looks up the named topics, or all topics if none is named, sorted by name. */
function* find(names: readonly string[]): HandlerSteps<Result<Found>> {
  if (names.length === 0) {
    const listed = yield* ask<'topics'>({ call: 'topics' });
    if (!listed.ok) return listed;
    return ok(sorted(listed.value.topics.map((topic) => [topic.name, ok(topic)] as const)));
  }
  const distinct = [...new Set(names)];
  return ok(sorted(zip(distinct, yield* lookUpReadable(distinct, false))));
}

const sorted = (found: Found): Found => [...found].sort(([one], [other]) => (one < other ? -1 : 1));

function missing(name: string, errorCode: number): ResponseEntry {
  return { errorCode, name, topicId: NO_UUID, isInternal: false, partitions: [] };
}

function describe(topic: Topic, from: number, to: number, { broker, topics, access }: Peer): ResponseEntry {
  const { id, name, partitions } = topic;

  return {
    errorCode: errors.NONE,
    name,
    topicId: topics.ids.uuidOf(id),
    isInternal: isOffsetsTopic(id),
    partitions: partitions.slice(from, to).map((_id, index) => ({
      ...describePartition(broker, topic, from + index),
      eligibleLeaderReplicas: [],
      lastKnownElr: [],
    })),
    topicAuthorizedOperations: operationsOn(access, 'topic', topic.name),
  };
}
