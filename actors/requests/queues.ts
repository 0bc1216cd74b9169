/** Sends queue requests to the leaders of their coordinators. */

import { type Fault, failed, fault, ok, type Result } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { stateRefusal, unreadRefusal } from '../../src/model/ownership.ts';
import { queueProtection } from '../../src/model/protection.ts';
import { coordinatorOfPartition, coordinatorOfScope } from '../../src/model/queue.ts';
import { type CoordinatorTraces, TRACE_COMMAND } from '../../src/model/trace.ts';
import type { QueueReply, QueueRequest, SettleRequest } from '../../src/requests/queues.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { gather } from '../messaging/gather.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { MQTT_EXTENSION } from '../mqtt/contract.ts';
import {
  NO_REPLY,
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  queueCoordinatorAddress,
  RETURN_MS_MAX,
} from '../queue-coordinator/contract.ts';
import { holdIfMoving, sendAfterMove } from './moving-coordinators.ts';
import { type Done, gatherWhole, NO_HOLDS, RESPONSE_MS_MAX, type RequestContext, refuse } from './request-context.ts';

const BRIEF_MS_MAX = 2_000;

export function queueCall(context: RequestContext, request: QueueRequest, done: Done): void {
  const respond = (reply: Result<QueueReply>): void =>
    reply.ok ? done(reply.value, NO_HOLDS) : refuse(done, reply.fault);
  const rightsVersion = context.security.version;
  const target = request.call === 'removeMessages' ? request.moveTo : undefined;
  const { documents } = context.metadata;
  const refusal =
    target === undefined
      ? protectionOf(context, request)
      : (unreadRefusal(documents, target) ?? stateRefusal(documents, target));
  if (refusal !== null) refuse(done, refusal);
  else if (request.call === 'listQueues') list(context, request, done);
  else if (request.call === 'queueCommand' && request.extension === TRACE_COMMAND) trace(context, request, done);
  else if (request.call === 'queueCommand')
    askCoordinator(context, coordinatorOfScope(request.scope), request, respond);
  else if (request.call === 'settle' && request.silent) tellCoordinator(context, request, done);
  else if ('topic' in request.queue)
    context.topics.locate(request.queue, (log) =>
      log.ok
        ? askCoordinator(context, coordinatorOfPartition(log.value), request, respond, rightsVersion)
        : respond(log),
    );
  else
    askCoordinator(
      context,
      coordinatorOfScope(request.queue.scope ?? request.queue.name),
      withOrigin(context, request),
      respond,
    );
}

function protectionOf({ metadata }: RequestContext, request: QueueRequest): Fault | null {
  if ((request.call !== 'purgeQueue' && request.call !== 'deleteQueue') || 'extension' in request.queue) return null;
  const consequence = `it cannot be ${request.call === 'purgeQueue' ? 'purged' : 'deleted'}`;
  return queueProtection(metadata.documents, request.queue.name, consequence);
}

/** The client does not wait for it, so it is not repeated after a move either. */
function tellCoordinator(context: RequestContext, ask: SettleRequest, done: Done): void {
  const { queue, settlements } = ask;
  const { metadata, actor } = context;
  const partition = 'topic' in queue ? metadata.topic(queue.topic)?.partitions[queue.partition] : undefined;
  const log = 'topic' in queue ? partition && coordinatorOfPartition(partition) : coordinatorOfScope(queue.name);
  const principal = context.principal?.();
  if (settlements.some(({ action }) => action !== 'start')) {
    refuse(done, fault('INVALID_REQUEST', 'silent is only for the action start'));
    return;
  }
  if (log !== undefined)
    actor.tell(leaderAddress(metadata, log, queueCoordinatorAddress), {
      type: 'queueRequest',
      request: NO_REPLY,
      ask,
      ...(principal && { principal }),
    });
  done(null, NO_HOLDS);
}

const waitOf = (request: QueueRequest): number => ('waitMs' in request ? request.waitMs : 0);

/** A protocol's command has an origin if its messages may be intercepted. */
const isPublishing = (request: QueueRequest): boolean =>
  request.call === 'enqueue' ||
  request.call === 'addJobs' ||
  (request.call === 'queueCommand' && 'origin' in Object(request.command));

function withOrigin(context: RequestContext, request: QueueRequest): QueueRequest {
  const publishes = request.call === 'enqueue' || request.call === 'addJobs';
  if (!publishes || !context.plugins?.mayIntercept || context.origin === undefined) return request;
  const origin = context.origin();
  if (request.call === 'addJobs') return { ...request, origin };
  return { ...request, messages: request.messages.map((message) => ({ ...message, origin })) };
}

function list(context: RequestContext, request: QueueRequest, done: Done): void {
  const logs = queueLogsInUse(context.metadata);
  const settle = gatherWhole<QueueReply>(logs.length, done, (replies) =>
    done(
      { call: 'listQueues', queues: replies.flatMap((reply) => (reply.call === 'listQueues' ? reply.queues : [])) },
      NO_HOLDS,
    ),
  );
  for (const [index, log] of logs.entries()) askCoordinator(context, log, request, (reply) => settle(index, reply));
}

function trace(context: RequestContext, request: QueueRequest, done: Done): void {
  const logs = queueLogsInUse(context.metadata);
  const settle = gather<CoordinatorTraces>(logs.length, (parts) => {
    const result = { traces: parts.flatMap(({ traces }) => traces), complete: parts.every(({ complete }) => complete) };
    done({ call: 'queueCommand', result }, NO_HOLDS);
  });
  for (const [index, log] of logs.entries())
    askBriefly(context, log, request, (reply) =>
      settle(index, reply.ok ? (reply.value as { result: CoordinatorTraces }).result : { traces: [], complete: false }),
    );
}

/** For administration, which one slow coordinator must not hold up. */
export function askBriefly(
  context: RequestContext,
  log: PartitionId,
  ask: QueueRequest,
  then: (reply: Result<QueueReply>) => void,
  deadline = context.monotonic() + BRIEF_MS_MAX,
): void {
  context.actor.ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
    leaderAddress(context.metadata, log, queueCoordinatorAddress),
    { type: 'queueRequest', ask },
    (response) => then(response.type === 'queueReply' ? ok(response.reply) : { ok: false, fault: response.fault }),
    deadline,
  );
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
