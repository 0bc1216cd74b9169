/**
 * Adding partitions moves keys, so that a key has records in two partitions. Compaction, ordered queues and keyed actors
 * rely on one partition for each key: a deleted key would come back, and a key's messages would overtake each other. This
 * refuses such changes. Keyed actors and mirrors add their own partitions in the catalog, and do not pass here.
 */

import type { Unnumbered } from '../../runtime/ask.ts';
import { componentsOf } from '../../src/model/components/components.ts';
import { STORE_SOURCE } from '../../src/model/components/plugins.ts';
import { type Fault, fault, ok, type Result } from '../../src/model/faults.ts';
import { id, type PartitionId } from '../../src/model/ids.ts';
import { isReadOnly } from '../../src/model/mirror/link.ts';
import { definitionOf, QUEUE_DOCUMENTS } from '../../src/model/queues/named-queue.ts';
import type { QueueSettings } from '../../src/model/queues/queue.ts';
import { isCompacted, type Topic } from '../../src/model/topics/topic.ts';
import { gatherEach } from '../messaging/gather.ts';
import { type Task, wait } from '../messaging/task.ts';
import type { PartitionRequest, PartitionResponse } from '../partition/contract.ts';
import type { TopicChange } from './dependents/retention-impact.ts';
import { Survey } from './dependents/survey.ts';
import { consumes, listParts } from './named-queues/parts.ts';
import { allOk, RESPONSE_MS_MAX, type RequestContext } from './request-context.ts';

export type MeasuredLog = Extract<PartitionResponse, { readonly type: 'measured' }>;

const RETRY_MS = 100;

/** Asks each partition, and waits for those that have no leader. */
export function askLeaders<Type extends PartitionResponse['type']>(
  { actor, topics, monotonic }: RequestContext,
  logs: readonly PartitionId[],
  request: Unnumbered<PartitionRequest>,
  timeoutMs: number,
): Task<Result<Extract<PartitionResponse, { readonly type: Type }>>[]> {
  const deadline = monotonic() + timeoutMs;
  const ask = (log: PartitionId, then: (response: Result<never>) => void): void => {
    const settle = (response: PartitionResponse): void =>
      then(response.type === 'refused' ? { ok: false, fault: response.fault } : ok(response as never));
    const leader = () => topics.addressOf(log);
    actor.ask<PartitionRequest, PartitionResponse>(leader, { ...request }, settle, deadline, RETRY_MS);
  };
  return wait((resume) => gatherEach(logs, ask, resume));
}

/** Measures each log from its first record. Fails unless all of them answer. */
export function* measureLogs(context: RequestContext, logs: readonly PartitionId[]): Task<Result<MeasuredLog[]>> {
  return allOk(yield* askLeaders<'measured'>(context, logs, { type: 'measure', offset: id(0) }, RESPONSE_MS_MAX));
}

/** @param before counts a partition only if its first record is older than this, in Unix ms. */
export function* hasRecords(context: RequestContext, topic: Topic, before = Infinity): Task<Result<boolean>> {
  const logs = yield* measureLogs(context, topic.partitions);
  return logs.ok ? ok(logs.value.some(({ begin, end, timestamp }) => begin < end && timestamp < before)) : logs;
}

/** Whether the topic still has records from before it last gained partitions. */
export function* hasMovedKeys(context: RequestContext, topic: Topic): Task<Result<boolean>> {
  return topic.grownAt === undefined ? ok(false) : yield* hasRecords(context, topic, topic.grownAt);
}

/** A condition that cannot be determined refuses too, with its own fault. */
export function refuseIf(condition: Result<boolean>, message: string, hint: string): Fault | null {
  if (!condition.ok) return condition.fault;
  return condition.value ? { ...fault('INVALID_SETTING', message), hint } : null;
}

/** @param count the number of partitions that the change asks for. */
export function* checkKeyPlacement(
  context: RequestContext,
  [topic, after]: TopicChange,
  count = 0,
): Task<Fault | null> {
  if (isReadOnly(topic.mirror)) return null;
  const grows = count > topic.partitions.length;
  const becomesCompacted = isCompacted(after) && !isCompacted(topic.settings);
  // A plugin's store is written by partition, and not by key.
  const movesKeys = grows && topic.configText?.[STORE_SOURCE] === undefined;
  return (
    (movesKeys && isCompacted(after) ? yield* checkCompactedGrowth(context, topic) : null) ??
    (movesKeys ? yield* checkKeyedActors(context, topic) : null) ??
    (grows ? yield* checkOrderedQueues(context, topic) : null) ??
    (becomesCompacted ? yield* checkCompaction(context, topic) : null)
  );
}

function* checkCompactedGrowth(context: RequestContext, topic: Topic): Task<Fault | null> {
  return refuseIf(
    yield* hasRecords(context, topic),
    `topic ${topic.name} is compacted and has records, so it cannot gain partitions: keys would move, and deleted ones would come back`,
    'Create a topic with more partitions, and copy the records to it.',
  );
}

/** A queue without a backlog counts too, because a running producer goes on with the former partitions for a while. */
function* checkOrderedQueues(context: RequestContext, topic: Topic): Task<Fault | null> {
  const queue = yield* findQueue(context, topic, ({ ordered = 'none' }) => ordered !== 'none');
  if (!queue.ok) return queue.fault;
  if (queue.value === undefined) return null;
  return refuseIf(
    yield* hasRecords(context, topic),
    `${queue.value} is ordered, so topic ${topic.name} cannot gain partitions while it has records: later messages of a key could overtake earlier ones`,
    'Stop the producers, let the queue finish, and delete it. Then add the partitions, create the queue with "--from end", and start the producers.',
  );
}

/** Actors without a backlog count too, for the same reason. */
function* checkKeyedActors(context: RequestContext, topic: Topic): Task<Fault | null> {
  const actors = componentsOf(context.metadata.documents)
    .readersOf(topic.name)
    .find(({ kind }) => kind === 'actors');
  if (actors === undefined) return null;
  const plugin = new Survey(context).mayDescribe('group', actors.group) ? `plugin ${actors.name}` : 'a plugin';
  return refuseIf(
    yield* hasRecords(context, topic),
    `the keyed actors of ${plugin} read topic ${topic.name}, so it cannot gain partitions while it has records: later messages of a key could overtake earlier ones`,
    'Stop the producers, let the actors catch up, and remove the plugin, which keeps its state. Then add the partitions, add the plugin again, and start the producers.',
  );
}

function* checkCompaction(context: RequestContext, topic: Topic): Task<Fault | null> {
  const queue = yield* findQueue(context, topic, ({ jobs }) => jobs === true);
  if (!queue.ok) return queue.fault;
  if (queue.value !== undefined)
    return fault(
      'INVALID_SETTING',
      `topic ${topic.name} has the jobs of ${queue.value}, which compaction would delete`,
    );
  return refuseIf(
    yield* hasMovedKeys(context, topic),
    `topic ${topic.name} has records from before it gained partitions, so it cannot be compacted: deleted keys would come back`,
    'Wait until retention has deleted those records, or copy the records to a new compacted topic.',
  );
}

/** Finds a queue that consumes the topic, and returns it as an error may name it to this user. */
function* findQueue(
  context: RequestContext,
  topic: Topic,
  hasSettings: (settings: Partial<QueueSettings>) => boolean,
): Task<Result<string | undefined>> {
  const { documents } = context.metadata;
  const matches = (name: string): boolean => hasSettings(definitionOf(documents, name).settings);
  if (!documents.list(QUEUE_DOCUMENTS).some(({ key }) => matches(key))) return ok(undefined);
  const parts = yield* listParts(context);
  if (!parts.ok) return parts;
  const name = parts.value.find((part) => consumes(part, topic.id) && matches(part.queue.name))?.queue.name;
  return ok(name && (new Survey(context).mayDescribe('group', name) ? `queue ${name}` : "another user's queue"));
}
