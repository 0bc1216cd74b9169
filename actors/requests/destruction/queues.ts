/** The calls that delete, purge or reset a native queue, or remove its messages. */

import { type Fault, ok, type Result } from '../../../src/model/faults.ts';
import { type Consumer, dropping, NO_IMPACT, seenAt } from '../../../src/model/operations/impact.ts';
import { countText, notSeen } from '../../../src/model/operations/impact-text.ts';
import { queueProtection } from '../../../src/model/operations/protection.ts';
import { JOBS_PER_REQUEST_MAX } from '../../../src/model/queues/job.ts';
import { listsResults } from '../../../src/model/queues/kept-jobs.ts';
import { definitionOf } from '../../../src/model/queues/named-queue.ts';
import type { QueueRef, QueueReport } from '../../../src/model/queues/queue.ts';
import { deadLettersIn } from '../../../src/model/topics/holders.ts';
import type { ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import { sumOf } from '../../../src/requests/shapes/messages.ts';
import { done, type Task } from '../../messaging/task.ts';
import { publisherNotes } from '../dependents/publishers.ts';
import { namedQueueCall } from '../named-queues/calls.ts';
import { offsets } from '../partitions.ts';
import { queueCall } from '../queues.ts';
import { handle, handlerOf, type RequestContext } from '../request-context.ts';
import { type NodeRoom, obstacleForQueue } from '../undo/room.ts';
import { consumerOfGroup } from './groups.ts';
import { type Counted, type Destructions, markOf } from './sequence.ts';

type OfPart = { readonly queue: QueueRef };

const ESTIMATED = 'These counts are estimates, because the queue has finished some messages out of order.';

const waitingIn = ({ ready, delayed, parked }: QueueReport): number => ready + delayed + parked;
const unfinishedIn = (report: QueueReport): number => waitingIn(report) + report.leased;

const unlessProtected =
  (consequence: string) =>
  ({ metadata }: RequestContext, { queue }: OfPart): Fault | null =>
    'extension' in queue ? null : queueProtection(metadata.documents, queue.name, consequence);

const obstacle = (context: RequestContext, { queue }: OfPart, rooms: readonly NodeRoom[]): string | null =>
  obstacleForQueue(context, 'topic' in queue ? context.metadata.topic(queue.topic)?.name : queue.name, rooms);

/** Dead letters count for the queue, group or component that has given them up. */
function consumerOf(context: RequestContext, queue: QueueRef): Consumer {
  const { documents } = context.metadata;
  const isQueue = (name: string): boolean => definitionOf(documents, name).kind !== 'unused';
  const name = (!isQueue(queue.name) && deadLettersIn(documents, queue.name)?.name) || queue.name;
  return name === queue.name || isQueue(name) ? { kind: 'queue', name } : consumerOfGroup(context, name);
}

/** Completed and cancelled jobs wait for no consumer. */
function removed(context: RequestContext, { queue }: OfPart, count: number) {
  const areResults = listsResults(context.metadata.documents, queue, queue.name);
  return ok({ impact: areResults ? { ...NO_IMPACT, deleted: count } : dropping(consumerOf(context, queue), count) });
}

export const QUEUES = {
  dropQueue: {
    guard: (context, { name }) => unlessProtected('it cannot be deleted')(context, { queue: { name } }),
    check: namedQueueCall,
    count: countDeletion,
    keeps: 'always',
    obstacle: (context, { name }, rooms) => obstacleForQueue(context, name, rooms),
    apply: namedQueueCall,
  },
  deleteQueue: {
    guard: unlessProtected('it cannot be deleted'),
    check: handlerOf(function* (context, { call, queue }) {
      const described = yield* handle(context, queueCall, { call: 'describeQueue', queue });
      return described.ok ? ok({ call, count: described.value.report.ready }) : described;
    }),
    countReply: (context, request, { count }) => done(removed(context, request, count)),
    keeps: 'with an id',
    obstacle,
    apply: queueCall,
  },
  purgeQueue: {
    guard: unlessProtected('it cannot be purged'),
    check: queueCall,
    count: countPurge,
    countReply: (context, request, { count }) => done(removed(context, request, count)),
    keeps: 'always',
    obstacle,
    apply: queueCall,
  },
  resetQueue: { check: queueCall, count: countReset, keeps: 'always', obstacle, apply: queueCall },
  removeMessages: {
    guard: guardRemoval,
    check: queueCall,
    *count(context, { queue, positions }) {
      const count = positions.length === 0 ? ok(0) : yield* countUnfinished(context, queue, positions);
      return count.ok ? ok({ count: count.value }) : count;
    },
    countReply: (context, request, { count }) => done(removed(context, request, request.moveTo ? 0 : count)),
    keeps: 'with an id',
    obstacle,
    apply: queueCall,
  },
  changeMessage: {
    check: handlerOf(checkChange),
    countReply: (context, request, { changed }) => done(changed ? removed(context, request, 1) : ok({})),
    keeps: 'with an id',
    obstacle,
    apply: queueCall,
  },
} satisfies Destructions;

/**
 * A protected queue gives up its messages and dead letters only one at a time. A command that selects them by a condition
 * begins with a request for none.
 */
function guardRemoval({ metadata }: RequestContext, { queue, positions, moveTo }: RequestOf<'removeMessages'>) {
  if (moveTo !== undefined || positions.length === 1) return null;
  const { documents } = metadata;
  const owner = deadLettersIn(documents, queue.name)?.name;
  return (
    queueProtection(documents, queue.name, 'its messages cannot be cleaned') ??
    (owner === undefined ? null : queueProtection(documents, owner, 'its dead letters can be deleted only by id'))
  );
}

/** A coordinator of 0.6.0 would carry out a dry run of this call, so the message is only looked up. */
function* checkChange(
  context: RequestContext,
  { call, queue, action, id: job, position = 0 }: RequestOf<'changeMessage'>,
): Task<Result<ReplyOf<'changeMessage'>>> {
  const found = yield* job === undefined
    ? handle(context, queueCall, { call: 'browseQueue', queue, from: position, messagesMax: 1 })
    : handle(context, queueCall, { call: 'findJobs', queue, ids: [job] });
  if (!found.ok) return found;
  const [held] = found.value.messages;
  const state = job !== undefined || held?.position === position ? held?.state : undefined;
  const states = { retry: [], remove: ['waiting'], cancel: ['waiting', 'running'] }[action];
  return ok({ call, changed: ['delayed', 'retrying', 'failed', ...states].some((one) => one === state) });
}

function* countUnfinished(context: RequestContext, queue: QueueRef, among: readonly number[]): Task<Result<number>> {
  const reply = yield* handle(context, queueCall, { call: 'browseQueue', queue, from: 0, messagesMax: 1, among });
  return reply.ok ? ok(reply.value.count ?? 0) : reply;
}

/** Workers may have finished the messages that a dry run has counted, so it also notes how many the queue has ever had. */
function* countPurge(context: RequestContext, { queue, seen }: RequestOf<'purgeQueue'>): Counted<'purgeQueue'> {
  const described = yield* handle(context, queueCall, { call: 'describeQueue', queue });
  if (!described.ok) return described;
  const { report } = described.value;
  const { acked, deadLettered, dropped } = report.totals;
  const arrived = unfinishedIn(report) + acked + deadLettered + dropped;
  const name = markOf('arrived', queue);
  const later = Math.min(waitingIn(report), arrived - (seenAt(seen, name) ?? arrived));
  return later > 0
    ? { ok: false, fault: notSeen(later) }
    : ok({ count: waitingIn(report), seen: `${name}=${arrived}` });
}

function* countDeletion(context: RequestContext, { name }: RequestOf<'dropQueue'>): Counted<'dropQueue'> {
  const listed = yield* handle(context, queueCall, { call: 'listQueues', name });
  if (!listed.ok) return listed;
  const { queues: parts } = listed.value;
  const { size } = new Set(parts.flatMap(({ workers = [] }) => workers.map((worker) => worker.id)));
  const notes = size > 0 ? [`It has ${countText(size, 'connected worker')}.`] : [];
  if (definitionOf(context.metadata.documents, name).settings.jobs)
    notes.push('Deleting the queue does not delete its topics, which hold its completed and failed jobs.');
  const topics = parts.flatMap(({ queue }) => ('topic' in queue ? queue.topic : []));
  const own = context.metadata.topic(name)?.id ?? [];
  notes.push(...publisherNotes(context, topics.concat(own), ', and the queue no longer gets those messages'));
  const unfinished = sumOf(parts, (part) => unfinishedIn(part) + (part.scheduled ?? 0));
  return ok({ impact: dropping({ kind: 'queue', name }, unfinished, ...notes) });
}

function* countReset(context: RequestContext, { queue, to: wanted }: RequestOf<'resetQueue'>): Counted<'resetQueue'> {
  const described = yield* handle(context, queueCall, { call: 'describeQueue', queue });
  if (!described.ok || !('topic' in queue)) return described.ok ? ok({}) : described;
  const { topic, partition, name } = queue;
  const parts = (['begin', 'end', typeof wanted === 'number' ? 'end' : wanted] as const).map((at) => ({
    topic,
    partition,
    at,
  }));
  const found = yield* handle(context, offsets, { call: 'offsets', parts });
  if (!found.ok) return found;
  const bounds: number[] = [];
  for (const part of found.value.parts)
    if ('fault' in part) return { ok: false, fault: part.fault };
    else bounds.push(part.offset);
  const [begin = 0, end = 0, target = 0] = bounds;
  const { report } = described.value;
  const [from, to] = [report.start, typeof wanted === 'number' ? wanted : target];
  // Retention may have deleted the records at either position.
  const [start, restart] = [Math.max(begin, from), Math.min(end, Math.max(begin, to))];
  const unfinished = Math.min(unfinishedIn(report), Math.max(0, end - start));
  const skipped = Math.max(0, restart - start);
  // The offsets from `start` on that are finished may lie on either side of the new position.
  const least = Math.max(0, skipped - (end - start - unfinished));
  const isKnown = least === Math.min(skipped, unfinished);
  const isAsked = !isKnown && skipped <= JOBS_PER_REQUEST_MAX;
  const among = Array.from({ length: isAsked ? skipped : 0 }, (_, index) => start + index);
  const dropped = isAsked ? yield* countUnfinished(context, queue, among) : ok(least);
  if (!dropped.ok) return dropped;
  const repeated = Math.max(0, end - restart - (unfinished - dropped.value));
  const effects = [{ kind: 'queue', name, dropped: dropped.value, repeated }] as const;
  return ok({ from, to, impact: { deleted: 0, effects, notes: isKnown || isAsked ? [] : [ESTIMATED] } });
}
