/** Routes consumer group requests to the group's coordinator, and list requests to all coordinators. */

import { coordinatorOf } from '../../src/core/group/hash.ts';
import type { Allowance } from '../../src/model/access/access.ts';
import { accountOf } from '../../src/model/budgets/usage.ts';
import { mayBeOwned } from '../../src/model/components/components.ts';
import { groupRefusal, resetMetadata } from '../../src/model/components/ownership.ts';
import type { Fault, Result } from '../../src/model/faults.ts';
import { GROUP_PARTITIONS } from '../../src/model/ids.ts';
import { isDestructive } from '../../src/requests/request.ts';
import {
  type CoordinatorRequest,
  type CoordinatorResponse,
  coordinatorAddress,
  type GroupReply,
  type GroupRequest,
} from '../coordinator/contract.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { runTask, type Task } from '../messaging/task.ts';
import {
  allowanceOf,
  type Done,
  gatherWhole,
  NO_HOLDS,
  RESPONSE_MS_MAX,
  type RequestContext,
  redirection,
  refuse,
  respondTo,
} from './request-context.ts';
import { awaitCommits } from './transactions.ts';

type Answered = Extract<CoordinatorResponse, { readonly type: 'answered' }>;

/** After this time, a read goes ahead although a transaction coordinator has not answered. */
const STALE_READ_MS = 2_000;

/** Requests that go to every coordinator. */
type ListRequest = Extract<GroupRequest, { readonly call: 'groups' | 'alteredGroups' }>;

export function groupCall(context: RequestContext, request: GroupRequest, done: Done): void {
  if (request.call === 'groups' || request.call === 'alteredGroups') {
    list(context, request, done);
    return;
  }
  const coordinator = coordinatorOf(request.group);
  // Kafka clients send group config requests to any broker.
  const isConfig = request.call === 'groupSettings' || request.call === 'alterGroup';
  const elsewhere = isConfig ? null : redirection(context, coordinator);
  const refusal = elsewhere ?? ownerRefusal(context, request);
  const ask = (failure: Fault | null): void =>
    failure !== null
      ? refuse(done, failure)
      : askGroupCoordinator(context, coordinator, markedAsReset(context, request), waitOf(request), respondTo(done));
  if (refusal === null && mayBeOwned(request.group)) runTask(awaitOffsets(context, request), ask);
  else ask(refusal);
}

/** The offsets of a component's logged commits reach its group a moment later. A change must not be overwritten by them. */
function* awaitOffsets(context: RequestContext, request: Exclude<GroupRequest, ListRequest>): Task<Fault | null> {
  const { group, call } = request;
  const isChange = isDestructive(request) || call === 'commit' || call === 'commitOffsets';
  const deadline = context.monotonic() + (isChange ? RESPONSE_MS_MAX : STALE_READ_MS);
  const failure = yield* awaitCommits(context, { group, ...(isChange && { isFinal: true }) }, deadline);
  return isChange ? failure : null;
}

/** The calls of consumers that a running component's group refuses. They would retry GROUP_NOT_EMPTY for ever. */
const CONSUMER_CALLS = ['heartbeat', 'joinGroup', 'keepAlive', 'commit', 'commitOffsets', 'commitInTransaction'];

/** A component's own commits go straight to the coordinator. A member that joined while it was paused may leave. */
function ownerRefusal({ metadata }: RequestContext, request: Exclude<GroupRequest, ListRequest>): Fault | null {
  if (isDestructive(request)) return groupRefusal(metadata.documents, request.group, 'GROUP_NOT_EMPTY');
  if (!CONSUMER_CALLS.includes(request.call) || (request.call === 'heartbeat' && request.epoch < 0)) return null;
  return groupRefusal(metadata.documents, request.group, 'GROUP_DENIED');
}

/** Any commit for a connector that arrives here is an operator's. */
function markedAsReset({ metadata, now }: RequestContext, request: GroupRequest): GroupRequest {
  if (request.call !== 'commit' && (request.call !== 'commitOffsets' || request.mirror !== undefined)) return request;
  const mark = mayBeOwned(request.group) ? resetMetadata(metadata.documents, request.group, now()) : '';
  if (mark === '') return request;
  return { ...request, offsets: request.offsets.map((offset) => ({ ...offset, metadata: mark })) } as GroupRequest;
}

/** JoinGroup and SyncGroup have no effective timeout here; the coordinator enforces the rebalance timeout. */
const REBALANCE_MS_MAX = 2 ** 31;

function waitOf(request: GroupRequest): number {
  if (request.call === 'joinGroup' || request.call === 'syncGroup') return REBALANCE_MS_MAX;
  return request.call === 'heartbeat' ? request.waitMs : 0;
}

function list(context: RequestContext, request: ListRequest, done: Done): void {
  // Kafka clients merge the group lists of all brokers.
  const keys = Array.from({ length: GROUP_PARTITIONS }, (_, index) => index + 1).filter(
    (key) => request.call === 'alteredGroups' || redirection(context, key) === null,
  );
  const settle = gatherWhole<GroupReply>(keys.length, done, (replies) => {
    if (request.call === 'groups') {
      const groups = replies.flatMap((reply) => (reply.call === 'groups' ? reply.groups : []));
      done({ call: 'groups', groups: groups.sort((a, b) => (a.group < b.group ? -1 : 1)) }, NO_HOLDS);
    } else {
      const groups = replies.flatMap((reply) => (reply.call === 'alteredGroups' ? reply.groups : []));
      done({ call: 'alteredGroups', groups: groups.sort() }, NO_HOLDS);
    }
  });
  for (const [index, key] of keys.entries())
    askGroupCoordinator(context, key, request, 0, (response) => settle(index, response));
}

const CREATING_CALLS = ['heartbeat', 'joinGroup', 'commit', 'commitOffsets', 'commitInTransaction', 'alterGroup'];
/** From these calls, the coordinator learns a member's user. */
const MEMBER_CALLS: ReadonlySet<GroupRequest['call']> = new Set(['heartbeat', 'syncGroup', 'keepAlive']);

export function askGroupCoordinator(
  context: RequestContext,
  coordinator: number,
  request: GroupRequest,
  waitMs: number,
  then: (response: Result<GroupReply>) => void,
  deadline = context.monotonic() + waitMs + RESPONSE_MS_MAX,
): void {
  const principal = MEMBER_CALLS.has(request.call) ? context.principal?.() : undefined;
  const allowance = CREATING_CALLS.includes(request.call) ? creatorOf(context) : undefined;
  const number = context.actor.ask<CoordinatorRequest, Answered>(
    leaderAddress(context.metadata, coordinator, coordinatorAddress),
    {
      type: 'ask',
      client: context.client(),
      host: context.host,
      openedAt: context.openedAt,
      ask: request,
      ...(principal && { principal }),
      ...(allowance && { allowance }),
    },
    (response) => {
      context.longPolls.delete(number);
      then(response.type === 'answered' ? { ok: true, value: response.reply } : { ok: false, fault: response.fault });
    },
    deadline,
  );
  if (waitMs > 0) context.longPolls.add(number);
}

/** A RocketMQ connection has no single principal, so the account of its latest login is charged. */
function creatorOf(context: RequestContext): Allowance | undefined {
  const user = context.security.enabled ? context.user?.() : undefined;
  return user === undefined ? undefined : allowanceOf(context, context.principal?.() ?? accountOf(user));
}
