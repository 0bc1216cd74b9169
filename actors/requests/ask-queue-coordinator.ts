/** Sends one request to the leader of a queue coordinator. */

import type { Principal } from '../../src/model/access/access.ts';
import { failed, fault, ok, type Result } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { QueueReport } from '../../src/model/queues/queue.ts';
import type { QueueReply, QueueRequest } from '../../src/requests/calls/queues.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { gatherEach } from '../messaging/gather.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { type Task, wait } from '../messaging/task.ts';
import { MQTT_EXTENSION } from '../mqtt/contract.ts';
import {
  NO_REPLY,
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  queueCoordinatorAddress,
  RETURN_MS_MAX,
} from '../queue-coordinator/contract.ts';
import { holdIfMoving, sendAfterMove } from './moving-coordinators.ts';
import { RESPONSE_MS_MAX, type RequestContext } from './request-context.ts';

const BRIEF_MS_MAX = 2_000;

const waitOf = (request: QueueRequest): number => ('waitMs' in request ? request.waitMs : 0);

/** A protocol's command has an origin if its messages may be intercepted. */
const isPublishing = (request: QueueRequest): boolean =>
  request.call === 'enqueue' ||
  request.call === 'addJobs' ||
  (request.call === 'queueCommand' && 'origin' in Object(request.command));

export type Asker = Pick<RequestContext, 'actor' | 'metadata' | 'monotonic'>;

/** For administration, which one slow coordinator must not hold up. */
export function askBriefly(
  context: Asker,
  log: PartitionId,
  ask: QueueRequest,
  then: (reply: Result<QueueReply>) => void,
  deadline = context.monotonic() + BRIEF_MS_MAX,
  principal?: Principal,
): void {
  context.actor.ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
    leaderAddress(context.metadata, log, queueCoordinatorAddress),
    { type: 'queueRequest', ask, ...(principal && { principal }) },
    (response) => then(response.type === 'queueReply' ? ok(response.reply) : { ok: false, fault: response.fault }),
    deadline,
  );
}

/** {@link askBriefly} for every coordinator that is in use. */
export function askAllBriefly(context: Asker, ask: QueueRequest, then: (replies: Result<QueueReply>[]) => void): void {
  gatherEach(queueLogsInUse(context.metadata), (log, answer) => askBriefly(context, log, ask, answer), then);
}

/** The queues in the coordinators' replies to `listQueues`. */
export const queuesIn = (replies: readonly QueueReply[]): QueueReport[] =>
  replies.flatMap((reply) => (reply.call === 'listQueues' ? reply.queues : []));

/** Unwraps the reply to a `queueCommand`. */
export const commandResult = <T>(reply: Result<QueueReply>): Result<T> =>
  reply.ok ? ok((reply.value as { result: T }).result) : reply;

/** Sends a `queueCommand` with {@link askCoordinator}, and returns its result. */
export function* askCommand<T>(
  context: RequestContext,
  log: PartitionId,
  command: Omit<Extract<QueueRequest, { call: 'queueCommand' }>, 'call'>,
): Task<Result<T>> {
  const request = { call: 'queueCommand', ...command } as const;
  return commandResult(yield* wait<Result<QueueReply>>((resume) => askCoordinator(context, log, request, resume)));
}

/** Follows a coordinator that moves as planned. MQTT connections do that themselves, to resume their sessions first. */
export function askCoordinator(
  context: RequestContext,
  log: PartitionId,
  call: QueueRequest,
  then: (reply: Result<QueueReply>) => void,
  rightsVersion = context.security.version,
): void {
  const startedAt = context.monotonic();
  const waitMs = waitOf(call);
  const follows = call.call !== 'queueCommand' || call.extension !== MQTT_EXTENSION;
  const answered = (reply: Result<QueueReply>): void => {
    if (reply.ok || !reply.fault.moved || !follows || context.monotonic() >= startedAt + waitMs + RETURN_MS_MAX)
      then(reply);
    else sendAfterMove(context, log, sendLate);
  };
  const sendLate = (): void => {
    const leftMs = Math.max(0, Math.ceil(startedAt + waitMs - context.monotonic()));
    if (call.call !== 'acquire') askOnce(context, log, call, answered, rightsVersion);
    else if (context.isClosing?.()) then(failed('SHUTTING_DOWN', 'the connection is being closed'));
    else askOnce(context, log, { ...call, waitMs: Math.min(waitMs, leftMs) }, answered, rightsVersion);
  };
  if (!holdIfMoving(context, log, sendLate)) askOnce(context, log, call, answered, rightsVersion);
}

function askOnce(
  context: RequestContext,
  log: PartitionId,
  call: QueueRequest,
  then: (reply: Result<QueueReply>) => void,
  rightsVersion: number | undefined,
): void {
  const waitMs = waitOf(call);
  const principal = (call.call === 'acquire' && call.declare?.principal) || context.principal?.();
  const origin = call.call === 'acquire' ? context.origin?.() : undefined;
  const worker = origin && { origin: principal ? { ...origin, user: principal.user } : origin };
  const number = context.actor.ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
    leaderAddress(context.metadata, log, queueCoordinatorAddress),
    {
      type: 'queueRequest',
      ask: call,
      ...(principal && { principal }),
      ...(rightsVersion !== undefined && { rightsVersion }),
      ...worker,
    },
    (response) => {
      context.leasingPolls.delete(cancel);
      then(response.type === 'queueReply' ? ok(response.reply) : { ok: false, fault: response.fault });
    },
    context.monotonic() + waitMs + RESPONSE_MS_MAX + (isPublishing(call) ? (context.plugins?.interceptMs ?? 0) : 0),
  );
  const cancel = (): void => abandon(context, log, call, number);
  if (waitMs > 0) context.leasingPolls.add(cancel);
}

/** The response may be on its way, and its leases would hide their messages unless the caller releases them. */
function abandon(context: RequestContext, log: PartitionId, poll: QueueRequest, number: number): void {
  const { actor, metadata } = context;
  const fail = (): void => actor.fail(number, fault('SHUTTING_DOWN', 'the connection is being closed'));
  if (poll.call !== 'acquire' || poll.owner === undefined) {
    fail();
    return;
  }
  actor.alarm(context.monotonic() + BRIEF_MS_MAX, fail);
  const ask = { call: 'cancelAcquire', queue: poll.queue, owner: poll.owner, abandoned: true } as const;
  actor.tell(leaderAddress(metadata, log, queueCoordinatorAddress), { type: 'queueRequest', request: NO_REPLY, ask });
}
