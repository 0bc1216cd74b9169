/**
 * Finds the first offset of each partition that any group, queue or session still needs, as `keepUnconsumed` does. The
 * result names no consumer, so it needs only the right to describe the topic.
 */
import type { Address } from '../../runtime/actor.ts';
import { ok, type Result } from '../../src/model/faults.ts';
import { GROUP_PARTITIONS, type Offset } from '../../src/model/ids.ts';
import type { ReplyOf } from '../../src/requests/request.ts';
import { coordinatorAddress } from '../coordinator/contract.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { ask, type Task } from '../messaging/task.ts';
import { queueCoordinatorAddress, type RetentionAnswer, type RetentionQuery } from '../queue-coordinator/contract.ts';
import { addHiddenRetries } from './hidden-retries.ts';
import { type RequestContext, type Serving, untilFault } from './request-context.ts';

/** A coordinator that is loading or moving does not answer. */
const ANSWER_MS_MAX = 3_000;

/** Asks for one partition at a time, because a coordinator looks at all its consumers for each. */
export function* addUnconsumed(context: RequestContext, reply: ReplyOf<'describeTopic'>): Serving {
  const { metadata } = context;
  const queues = queueLogsInUse(metadata).map((key) => leaderAddress(metadata, key, queueCoordinatorAddress));
  const groups = Array.from({ length: GROUP_PARTITIONS }, (_, at) =>
    leaderAddress(metadata, at + 1, coordinatorAddress),
  );
  const partitions = [...reply.partitions];
  const waiting = partitions.flatMap((part) => ('fault' in part || part.appended === part.begin ? [] : part));
  for (const part of waiting.reverse()) {
    const identity = { topic: reply.topic.id, index: part.partition };
    const dropsNothing = { begin: 0, before: 0, expiredBytes: 0, dropBefore: 0, ignoresKept: true } as const;
    const query = { type: 'retentionQuery', log: part.id, identity, end: part.appended, ...dropsNothing } as const;
    const ofQueues = yield* untilFault(queues.map((to) => askLowest(context, to, { ...query })));
    if (!ofQueues.ok) return ofQueues;
    const popGroups = ofQueues.value.flatMap((answer) => answer.popGroups ?? []);
    const ofGroups = yield* untilFault(groups.map((to) => askLowest(context, to, { ...query, popGroups })));
    if (!ofGroups.ok) return ofGroups;
    const lowest = Math.min(...[...ofQueues.value, ...ofGroups.value].map((answer) => answer.lowest));
    partitions[part.partition] = { ...part, unconsumed: Math.max(part.begin, lowest) as Offset };
  }
  return yield* addHiddenRetries(context, { ...reply, partitions });
}

function* askLowest(
  { actor, monotonic }: RequestContext,
  to: Address<never>,
  query: Omit<RetentionQuery, 'request'>,
): Task<Result<RetentionAnswer>> {
  const deadline = monotonic() + ANSWER_MS_MAX;
  const answer = yield* ask<RetentionQuery, RetentionAnswer>(actor, to as Address<RetentionQuery>, query, deadline);
  return answer.type === 'refused' ? { ok: false, fault: answer.fault } : ok(answer);
}
