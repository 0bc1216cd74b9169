/** Routes a step of a share session to the actor that keeps it. */
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { failed, ok, type Result } from '../../../src/model/faults.ts';
import type { SessionOutcome, SessionStep } from '../../../src/model/groups/share-group.ts';
import { definitionOf } from '../../../src/model/queues/named-queue.ts';
import { QUEUE_DEFAULTS } from '../../../src/model/queues/queue.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import type { TopicIdPartition } from '../../../src/requests/topic-id-partition.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import {
  type ShareSessionRequest,
  type ShareSessionResponse,
  shareSessionsAddress,
} from '../../share-sessions/contract.ts';
import { type Done, NO_HOLDS, RESPONSE_MS_MAX, type RequestContext, refuse } from '../request-context.ts';
import { askQueue } from './parts.ts';

/** No session has this epoch. */
const NO_EPOCH = -2;

export function shareSession(context: RequestContext, { call, ...step }: RequestOf<'shareSession'>, done: Done): void {
  const { group: name, member: owner } = step;
  askSessions(context, step, (stepped) => {
    if (!stepped.ok) return refuse(done, stepped.fault);
    const outcome = stepped.value;
    const { leaseMs = QUEUE_DEFAULTS.leaseMs } = definitionOf(context.metadata.documents, name).settings;
    for (const topicPartition of ('places' in outcome && outcome.dropped) || [])
      askQueue(context, { call: 'cancelAcquire', queue: { name, ...topicPartition }, owner }, () => {});
    done({ call, leaseMs, outcome }, NO_HOLDS);
  });
}

/** Reports the partitions that the session has now, or UNKNOWN_MEMBER if it was closed, replaced or lost. */
export function verifySession(
  context: RequestContext,
  session: Required<Pick<SessionStep, 'group' | 'member' | 'verifies'>>,
  then: (places: Result<readonly TopicIdPartition[]>) => void,
): void {
  askSessions(context, { ...session, epoch: NO_EPOCH, fetches: false, add: [], forget: [] }, (outcome) =>
    then(
      outcome.ok && 'places' in outcome.value
        ? ok(outcome.value.places)
        : failed('UNKNOWN_MEMBER', 'the share session ended while the fetch was waiting'),
    ),
  );
}

function askSessions(
  context: RequestContext,
  step: SessionStep,
  then: (outcome: Result<SessionOutcome>) => void,
): void {
  const { metadata, redirects, node } = context;
  const key = coordinatorOf(step.group);
  // If the nodes share an address, a member's connections reach any of them, so the group's coordinator stands in.
  context.actor.ask<ShareSessionRequest, ShareSessionResponse>(
    redirects ? shareSessionsAddress(node, key) : leaderAddress(metadata, key, shareSessionsAddress),
    { type: 'shareSession', step, allowance: context.allowance?.() },
    (response) => then(response.type === 'refused' ? { ok: false, fault: response.fault } : ok(response.outcome)),
    context.monotonic() + RESPONSE_MS_MAX,
  );
}
