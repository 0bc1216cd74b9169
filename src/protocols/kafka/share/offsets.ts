/** DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets. */

import { failed, ok, type Result } from '../../../model/faults.ts';
import type { PartitionIndex } from '../../../model/ids.ts';
import { declaredSettings } from '../../../model/queues/named-queue.ts';
import type { PartitionQueueRef, QueueReport } from '../../../model/queues/queue.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import { errorFields } from '../acls.ts';
import { alterShareGroupOffsets } from '../calls/alter-share-group-offsets.ts';
import { deleteShareGroupOffsets } from '../calls/delete-share-group-offsets.ts';
import { describeShareGroupOffsets } from '../calls/describe-share-group-offsets.ts';
import type { RequestOf } from '../codec/call.ts';
import { uuid } from '../codec/schema.ts';
import { errors } from '../faults.ts';
import { checkGroup } from '../group-names.ts';
import { ask, type HandlerSteps, resultOf } from '../handler-steps.ts';
import { lookUp, lookUpIds } from '../look-up.ts';
import { type Peer, service } from '../service.ts';
import { checkEmpty, groupError, undoField } from './membership.ts';

type Part = QueueReport & { readonly queue: PartitionQueueRef };

const errorIn = (result: Result<unknown>) => (result.ok ? { errorCode: errors.NONE } : groupError(result.fault));
const uuidOf = (topic: Result<Topic>, peer: Peer): string =>
  topic.ok ? peer.topics.ids.uuidOf(topic.value.id) : uuid.zero;
const partsIn = (parts: readonly Part[], topic: Result<Topic>): Part[] =>
  parts.filter(({ queue }) => topic.ok && queue.topic === topic.value.id);

function* partsOf(name: string): HandlerSteps<Result<Part[]>> {
  const listed = yield* ask<'listQueues'>({ call: 'listQueues', name, brief: true });
  return listed.ok ? ok(listed.value.queues.filter((report): report is Part => 'topic' in report.queue)) : listed;
}

function* withTopics<T extends { readonly topicName: string }>(
  entries: readonly T[],
): HandlerSteps<(T & { topic: Result<Topic> })[]> {
  const found = yield* lookUp(entries, ({ topicName }) => topicName);
  return found.map(([entry, topic]) => ({ ...entry, topic }));
}

export const serveDescribeShareGroupOffsets = service(describeShareGroupOffsets, function* (request, peer) {
  const groups = [];
  for (const group of request.groups) groups.push(yield* describeOffsets(group, peer));
  return { groups };
});

function* describeOffsets(
  { groupId, topics: requested }: RequestOf<typeof describeShareGroupOffsets>['groups'][number],
  peer: Peer,
) {
  const denied = peer.access.authorize('describe', { type: 'group', name: groupId });
  if (denied !== null) return { groupId, topics: [], ...errorFields(denied) };
  const parts = yield* partsOf(groupId);
  if (!parts.ok) return { groupId, topics: [], ...errorIn(parts) };
  const wanted = requested === null ? yield* consumedTopics(parts.value) : yield* withTopics(requested);
  const topics = wanted.map(({ topic, topicName, partitions }) => {
    const byIndex = new Map<number, Part>(partsIn(parts.value, topic).map((part) => [part.queue.partition, part]));
    const described = partitions.map((partitionIndex) => {
      const part = byIndex.get(partitionIndex);
      const lag = part === undefined ? -1 : part.ready + part.leased + part.delayed + part.parked;
      return { partitionIndex, startOffset: part?.start ?? -1, leaderEpoch: -1, lag, errorCode: errors.NONE };
    });
    return { topicName, topicId: uuidOf(topic, peer), partitions: described };
  });
  return { groupId, topics, errorCode: errors.NONE };
}

function* consumedTopics(parts: readonly Part[]) {
  const topics = yield* lookUpIds([...new Set(parts.map(({ queue }) => queue.topic))]);
  return topics
    .filter((topic) => topic.ok)
    .map((topic) => ({
      topic,
      topicName: topic.value.name,
      partitions: partsIn(parts, topic).map(({ queue }) => queue.partition),
    }));
}

/** As in Kafka, a missing group is created. */
export const serveAlterShareGroupOffsets = service(alterShareGroupOffsets, function* ({ groupId: name, topics }, peer) {
  const error = checkGroup(name) ?? (yield* checkEmpty(name));
  if (error !== null && error.code !== 'UNKNOWN_GROUP') return { ...groupError(error), responses: [] };
  const created = yield* ask<'defineQueue'>({ call: 'defineQueue', name, create: 'share' });
  if (!created.ok) return { ...errorIn(created), responses: [] };
  if (error !== null && created.value.definition.kind === 'indexed') return { ...groupError(error), responses: [] };
  const settings = declaredSettings(created.value.definition);
  const undo = error === null && (yield* undoField());
  function* reset(topic: Topic, partition: number, to: number): HandlerSteps<Result<unknown>> {
    const queue = { name, topic: topic.id, partition: partition as PartitionIndex };
    const declared = yield* ask<'declareQueue'>({ call: 'declareQueue', queue, settings, from: to });
    return declared.ok ? yield* ask<'resetQueue'>({ call: 'resetQueue', queue, to, ...undo }) : declared;
  }
  const responses = [];
  for (const { topic, topicName, partitions: requested } of yield* withTopics(topics)) {
    const partitions = [];
    for (const { partitionIndex, startOffset } of requested)
      partitions.push({
        partitionIndex,
        ...errorIn(topic.ok ? yield* reset(topic.value, partitionIndex, startOffset) : topic),
      });
    responses.push({ topicName, topicId: uuidOf(topic, peer), partitions });
  }
  return { errorCode: errors.NONE, responses };
});

export const serveDeleteShareGroupOffsets = service(deleteShareGroupOffsets, function* ({ groupId, topics }, peer) {
  const error = checkGroup(groupId) ?? (yield* checkEmpty(groupId));
  if (error !== null) return { ...groupError(error), responses: [] };
  const parts = yield* partsOf(groupId);
  if (!parts.ok) return { ...errorIn(parts), responses: [] };
  const undo = yield* undoField();
  const responses = [];
  for (const { topic, topicName } of yield* withTopics(topics)) {
    const replies = yield partsIn(parts.value, topic).map(({ queue }) => ({ call: 'deleteQueue', queue, ...undo }));
    const outcome =
      topic.ok && replies.length === 0
        ? failed('UNKNOWN_TOPIC', `share group ${groupId} has no offsets for ${topicName}`)
        : (replies.map((reply) => resultOf('deleteQueue', reply)).find((deleted) => !deleted.ok) ?? topic);
    responses.push({ topicName, topicId: uuidOf(topic, peer), ...errorIn(outcome) });
  }
  return { errorCode: errors.NONE, responses };
});
