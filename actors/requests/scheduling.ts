/** Routes requests about delayed messages to the scheduler of their partition. */

import { delegationOf, onTopic } from '../../src/access/indirect.ts';
import { ok, type Result } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { ClaimChecksRequest } from '../../src/requests/half-messages.ts';
import type { SchedulingReply, SchedulingRequest } from '../../src/requests/scheduling.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import {
  SCHEDULERS,
  type SchedulerRequest,
  type SchedulerResponse,
  schedulerAddress,
  schedulerOf,
} from '../scheduler/contract.ts';
import {
  type Done,
  gather,
  gatherWhole,
  NO_HOLDS,
  RESPONSE_MS_MAX,
  type RequestContext,
  refuse,
} from './request-context.ts';

export function schedulingCall(context: RequestContext, request: SchedulingRequest, done: Done): void {
  if (request.call === 'claimChecks') {
    claimChecks(context, request, done);
    return;
  }
  if (request.call !== 'countScheduled') {
    askScheduler(context, schedulerOf(request), withSender(context, request), (reply) =>
      reply.ok ? done(reply.value, NO_HOLDS) : refuse(done, reply.fault),
    );
    return;
  }
  const settle = gatherWhole<SchedulingReply>(SCHEDULERS.length, done, (replies) =>
    done(
      { call: 'countScheduled', parts: replies.flatMap((reply) => ('parts' in reply ? reply.parts : [])) },
      NO_HOLDS,
    ),
  );
  for (const [index, log] of SCHEDULERS.entries()) askScheduler(context, log, request, (reply) => settle(index, reply));
}

function withSender({ security, principal }: RequestContext, request: SchedulingRequest): SchedulingRequest {
  if (!('batch' in request) || request.delegation !== undefined || !security?.enabled) return request;
  const rights = [onTopic('write', security.topic(request.topic)?.name)];
  if ('group' in request) rights.push({ action: 'write', type: 'transaction', name: request.group });
  return { ...request, delegation: delegationOf(security, principal?.(), rights) };
}

/** Claimed check-backs count as sent, so they are returned even if another scheduler fails. */
function claimChecks(context: RequestContext, request: ClaimChecksRequest, done: Done): void {
  const settle = gather<Result<SchedulingReply>>(SCHEDULERS.length, (replies) => {
    const checks = replies.flatMap((reply) => (reply.ok && 'checks' in reply.value ? reply.value.checks : []));
    const failure = replies.find((reply) => !reply.ok);
    if (failure !== undefined && checks.length === 0) refuse(done, failure.fault);
    else done({ call: 'claimChecks', checks }, NO_HOLDS);
  });
  for (const [index, log] of SCHEDULERS.entries()) askScheduler(context, log, request, (reply) => settle(index, reply));
}

export function askScheduler(
  context: RequestContext,
  log: PartitionId,
  ask: SchedulingRequest,
  then: (reply: Result<SchedulingReply>) => void,
): void {
  context.tracker.ask<SchedulerRequest, SchedulerResponse>(
    leaderAddress(context.metadata, log, schedulerAddress),
    (request) => ({ type: 'scheduling', request, ask }),
    (response) => then(response.type === 'refused' ? { ok: false, fault: response.fault } : ok(response.reply)),
    context.monotonic() + RESPONSE_MS_MAX,
  );
}
