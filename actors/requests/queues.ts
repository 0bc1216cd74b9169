/** Finds the coordinators that a queue request is for. */

import { stateRefusal, unreadRefusal } from '../../src/model/components/ownership.ts';
import { fault } from '../../src/model/faults.ts';
import { coordinatorOfPartition, coordinatorOfScope } from '../../src/model/queues/queue.ts';
import { type CoordinatorTraces, TRACE_COMMAND } from '../../src/model/queues/trace.ts';
import type { QueueReply, QueueRequest } from '../../src/requests/calls/queues.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { NO_REPLY, queueCoordinatorAddress } from '../queue-coordinator/contract.ts';
import { askAllBriefly, askCoordinator, queuesIn } from './ask-queue-coordinator.ts';
import { type Done, gatherWhole, NO_HOLDS, type RequestContext, refuse, respondTo } from './request-context.ts';
import { acquireFromPart } from './suspects.ts';

export function queueCall(context: RequestContext, request: QueueRequest, done: Done): void {
  const respond = respondTo(done);
  const rightsVersion = context.security.version;
  const target = request.call === 'removeMessages' ? request.moveTo : undefined;
  const { documents } = context.metadata;
  const refusal = target === undefined ? null : (unreadRefusal(documents, target) ?? stateRefusal(documents, target));
  if (refusal !== null) refuse(done, refusal);
  else if (request.call === 'listQueues') list(context, request, done);
  else if (request.call === 'queueCommand' && request.extension === TRACE_COMMAND) trace(context, request, done);
  else if (request.call === 'queueCommand')
    askCoordinator(context, coordinatorOfScope(request.scope), request, respond);
  else if (request.call === 'settle' && request.silent) tellCoordinator(context, request, done);
  else if ('topic' in request.queue)
    context.topics.locate(request.queue, (partition) => {
      if (!partition.ok) return respond(partition);
      const log = coordinatorOfPartition(partition.value);
      if (request.call === 'acquire') acquireFromPart(context, log, request, respond, rightsVersion);
      else askCoordinator(context, log, request, respond, rightsVersion);
    });
  else
    askCoordinator(
      context,
      coordinatorOfScope(request.queue.scope ?? request.queue.name),
      withOrigin(context, request),
      respond,
    );
}

/** The client does not wait for it, so it is not repeated after a move either. */
function tellCoordinator(context: RequestContext, ask: RequestOf<'settle'>, done: Done): void {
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
    done({ call: 'listQueues', queues: queuesIn(replies) }, NO_HOLDS),
  );
  for (const [index, log] of logs.entries()) askCoordinator(context, log, request, (reply) => settle(index, reply));
}

function trace(context: RequestContext, request: QueueRequest, done: Done): void {
  askAllBriefly(context, request, (replies) => {
    const parts = replies.map((reply) =>
      reply.ok ? (reply.value as { result: CoordinatorTraces }).result : { traces: [], complete: false },
    );
    const result = { traces: parts.flatMap(({ traces }) => traces), complete: parts.every(({ complete }) => complete) };
    done({ call: 'queueCommand', result }, NO_HOLDS);
  });
}
