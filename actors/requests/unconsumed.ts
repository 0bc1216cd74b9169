/**
 * Finds the first offset of each partition that any group, queue or session still needs, as `keepUnconsumed` does. The
 * result names no consumer, so it needs only the right to describe the topic.
 */
import type { Address } from '../../runtime/actor.ts';
import { GROUP_PARTITIONS, type Offset } from '../../src/model/ids.ts';
import type { ReplyOf } from '../../src/requests/request.ts';
import { coordinatorAddress } from '../coordinator/contract.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { gather } from '../messaging/gather.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { queueCoordinatorAddress, type RetentionAnswer, type RetentionQuery } from '../queue-coordinator/contract.ts';
import { addHiddenRetries } from './hidden-retries.ts';
import { type Done, type RequestContext, refuse } from './request-context.ts';

/** A coordinator that is loading or moving does not answer. */
const ANSWER_MS_MAX = 3_000;

/** Asks for one partition at a time, because a coordinator looks at all its consumers for each. */
export function addUnconsumed(context: RequestContext, reply: ReplyOf<'describeTopic'>, done: Done): void {
  const { metadata } = context;
  const queues = queueLogsInUse(metadata).map((key) => leaderAddress(metadata, key, queueCoordinatorAddress));
  const groups = Array.from({ length: GROUP_PARTITIONS }, (_, at) =>
    leaderAddress(metadata, at + 1, coordinatorAddress),
  );
  const partitions = [...reply.partitions];
  const waiting = partitions.flatMap((part) => ('fault' in part || part.appended === part.begin ? [] : part));
  let hasFailed = false;

  const ask = (
    all: readonly Address<never>[],
    query: Omit<RetentionQuery, 'request'>,
    then: (answers: RetentionAnswer[]) => void,
  ): void => {
    const answered = gather<RetentionAnswer>(all.length, then);
    for (const [index, address] of all.entries())
      context.actor.ask<RetentionQuery, RetentionAnswer>(
        address as Address<RetentionQuery>,
        { ...query },
        (answer) => {
          if (answer.type !== 'refused') return answered(index, answer);
          if (!hasFailed) refuse(done, answer.fault);
          hasFailed = true;
        },
        context.monotonic() + ANSWER_MS_MAX,
      );
  };

  const next = (): void => {
    const part = waiting.pop();
    if (part === undefined) return void addHiddenRetries(context, { ...reply, partitions }, done);
    const identity = { topic: reply.topic.id, index: part.partition };
    const dropsNothing = { begin: 0, before: 0, expiredBytes: 0, dropBefore: 0 };
    const query = { type: 'retentionQuery', log: part.id, identity, end: part.appended, ...dropsNothing } as const;
    ask(queues, query, (ofQueues) =>
      ask(groups, { ...query, popGroups: ofQueues.flatMap(({ popGroups = [] }) => popGroups) }, (ofGroups) => {
        const lowest = Math.min(...[...ofQueues, ...ofGroups].map((answer) => answer.lowest));
        partitions[part.partition] = { ...part, unconsumed: Math.max(part.begin, lowest) as Offset };
        next();
      }),
    );
  };
  next();
}
