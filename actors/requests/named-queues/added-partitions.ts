/**
 * A named queue has no part in an added partition until a worker receives from there. Counts, lists of messages, purges and
 * resets all begin with `listQueues`, so that call first declares the missing parts.
 */

import { groupBy } from '../../../src/base/collections.ts';
import { ok, type Result } from '../../../src/model/faults.ts';
import { id, type PartitionId, type PartitionIndex, type TopicId } from '../../../src/model/ids.ts';
import { declaredSettings, definitionOf, isPopQueue, QUEUE_DOCUMENTS } from '../../../src/model/queues/named-queue.ts';
import { coordinatorOfPartition } from '../../../src/model/queues/queue.ts';
import type { QueueReply, QueueRequest } from '../../../src/requests/calls/queues.ts';
import { gatherEach } from '../../messaging/gather.ts';
import { runTask, type Task, wait } from '../../messaging/task.ts';
import { askBriefly } from '../ask-queue-coordinator.ts';
import { queueCall } from '../queues.ts';
import { type Done, NO_HOLDS, type RequestContext } from '../request-context.ts';

/** A part that cannot be declared now is left to the next list. */
export function listQueuesCall(context: RequestContext, request: QueueRequest, done: Done): void {
  queueCall(context, request, (reply) => {
    if (reply?.call !== 'listQueues') return done(reply, NO_HOLDS);
    const parts = reply.queues.flatMap(({ queue, settings }) =>
      'topic' in queue && !isPopQueue(queue, settings) ? queue : [],
    );
    gatherEach(
      [...groupBy(parts, ({ name, topic }) => `${topic}/${name}`).values()],
      (own, then: (declared: Result<number>) => void) =>
        runTask(declareAdded(context, own[0], new Set(own.map(({ partition }) => partition))), then),
      (all) => (all.some((one) => one.ok && one.value > 0) ? queueCall(context, request, done) : done(reply, NO_HOLDS)),
    );
  });
}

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
  const coordinatorAt = (index: number) => coordinatorOfPartition(logs[index] as PartitionId);

  // A partition that is as old as the queue has the start that its creator chooses, and may be being declared now.
  const first = yield* wait<Result<QueueReply>>((then) =>
    askBriefly(context, coordinatorAt(0), { call: 'describeQueue', queue: partAt(0) }, then, deadline),
  );
  if (!first.ok) return first.fault.code === 'UNKNOWN_QUEUE' ? ok(0) : first;
  const { partitionsAtStart = 0 } = first.value as QueueReply & { call: 'describeQueue' };
  const added = [...logs.keys()].filter((index) => index >= partitionsAtStart && !known.has(index));
  const declare = (index: number, then: (reply: Result<QueueReply>) => void): void => {
    const request = {
      call: 'declareQueue',
      queue: partAt(index),
      settings,
      definitionsVersion,
      from: 'begin',
    } as const;
    // The part counts against the share of the queue's user, and not that of a user who only looks at it.
    askBriefly(context, coordinatorAt(index), request, then, deadline, definition.runAs);
  };
  const replies = yield* wait<Result<QueueReply>[]>((resume) => gatherEach(added, declare, resume));
  return replies.find((reply) => !reply.ok) ?? ok(added.length);
}
