/**
 * A named queue has no part in an added partition until a worker receives from there. Counts, lists of messages, purges and
 * resets all begin with `listQueues`, so that call first declares the missing parts.
 */

import { groupBy } from '../../../src/base/collections.ts';
import type { Principal } from '../../../src/model/access/access.ts';
import { ok, type Result } from '../../../src/model/faults.ts';
import { id, type PartitionId, type PartitionIndex, type TopicId } from '../../../src/model/ids.ts';
import { declaredSettings, definitionOf, isPopQueue, QUEUE_DOCUMENTS } from '../../../src/model/queues/named-queue.ts';
import { coordinatorOfPartition } from '../../../src/model/queues/queue.ts';
import type { QueueReply, QueueRequest } from '../../../src/requests/calls/queues.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { askBriefly } from '../ask-queue-coordinator.ts';
import { queueCall } from '../queues.ts';
import { handle, handlerOf, type RequestContext, together } from '../request-context.ts';

/** A part that cannot be declared now is left to the next list. */
export const listQueuesCall = handlerOf(function* (context, request: RequestOf<'listQueues'>) {
  const listed = yield* handle(context, queueCall, request);
  if (!listed.ok) return listed;
  const parts = listed.value.queues.flatMap(({ queue, settings }) =>
    'topic' in queue && !isPopQueue(queue, settings) ? queue : [],
  );
  const byTopic = [...groupBy(parts, ({ name, topic }) => `${topic}/${name}`).values()];
  const declared = yield* together(
    byTopic.map((own) => declareAdded(context, own[0], new Set(own.map(({ partition }) => partition)))),
  );
  return declared.some((one) => one.ok && one.value > 0) ? yield* handle(context, queueCall, request) : listed;
});

/**
 * Starts a queue at the beginning of the partitions that its topic has gained, and returns their number.
 * @param known the partitions in which the queue is known to have a part.
 */
export function* declareAdded(
  context: RequestContext,
  { name, topic }: { readonly name: string; readonly topic: TopicId },
  known: ReadonlySet<number>,
  deadline?: number,
): Task<Result<number>> {
  const { metadata } = context;
  const logs = metadata.topic(topic)?.partitions ?? [];
  const definition = definitionOf(metadata.documents, name);
  if (known.size >= logs.length || definition.kind !== 'partition') return ok(0);
  const settings = declaredSettings(definition);
  const definitionsVersion = metadata.documents.version(QUEUE_DOCUMENTS);
  const partAt = (index: number) => ({ name, topic, partition: id<PartitionIndex>(index) });
  const ask = (index: number, request: QueueRequest, principal?: Principal): Task<Result<QueueReply>> => {
    const coordinator = coordinatorOfPartition(logs[index] as PartitionId);
    return wait((resume) => askBriefly(context, coordinator, request, resume, deadline, principal));
  };

  // A partition that is as old as the queue has the start that its creator chooses, and may be being declared now.
  const first = yield* ask(0, { call: 'describeQueue', queue: partAt(0) });
  if (!first.ok) return first.fault.code === 'UNKNOWN_QUEUE' ? ok(0) : first;
  const { partitionsAtStart = 0 } = first.value as QueueReply & { call: 'describeQueue' };
  const added = [...logs.keys()].filter((index) => index >= partitionsAtStart && !known.has(index));
  const declaration = { call: 'declareQueue', settings, definitionsVersion, from: 'begin' } as const;
  // The part counts against the share of the queue's user, and not that of a user who only looks at it.
  const replies = yield* together(added.map((at) => ask(at, { ...declaration, queue: partAt(at) }, definition.runAs)));
  return replies.find((reply) => !reply.ok) ?? ok(added.length);
}
