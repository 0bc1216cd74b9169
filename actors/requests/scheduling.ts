/** Routes requests about delayed and repeating messages to their scheduler. */

import { shortCrc32c } from '../../src/base/crc.ts';
import { delegationOf, onTopic } from '../../src/core/access/indirect.ts';
import { ok, type Result } from '../../src/model/faults.ts';
import { supports } from '../../src/model/features.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { CONDITION_UNSUPPORTED } from '../../src/model/metadata/versions.ts';
import { BATCH_HEADER_BYTES } from '../../src/records/batch.ts';
import { BatchBuilder } from '../../src/records/batch-builder.ts';
import { Records } from '../../src/records/record.ts';
import type { ScheduledCount, SchedulingReply, SchedulingRequest } from '../../src/requests/calls/scheduling.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import { gather } from '../messaging/gather.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import {
  FIRST_GUEST_ID,
  homeSchedulerOf,
  SCHEDULERS,
  type SchedulerRequest,
  type SchedulerResponse,
  schedulerAddress,
  schedulerOf,
} from '../scheduler/contract.ts';
import {
  type Done,
  gatherWhole,
  NO_HOLDS,
  RESPONSE_MS_MAX,
  type RequestContext,
  refuse,
  respondTo,
} from './request-context.ts';

export function schedulingCall(context: RequestContext, request: SchedulingRequest, done: Done): void {
  if ('ifVersion' in request && !supports(context.metadata.cluster, 'conditions')) refuse(done, CONDITION_UNSUPPORTED);
  else if (request.call === 'claimChecks')
    claimChecks(context, { ...request, principal: context.principal?.() ?? request.principal }, done);
  else if (request.call === 'countScheduled') countScheduled(context, request, done);
  else if (request.call === 'listScheduled' && mayHaveGuests(request)) listBoth(context, request, done);
  else askScheduler(context, ownerOf(request), withSender(context, request), respondTo(done));
}

function ownerOf(request: Extract<SchedulingRequest, { topic: unknown }>): PartitionId {
  switch (request.call) {
    case 'repeat':
    case 'removeRepeat':
    case 'listRepeats':
      return homeSchedulerOf(request.topic);
    case 'schedule':
      return request.ids === undefined ? schedulerOf(request) : homeSchedulerOf(request.topic);
    case 'cancelScheduled':
    case 'reschedule':
      return request.id < FIRST_GUEST_ID ? schedulerOf(request) : homeSchedulerOf(request.topic);
    default:
      return schedulerOf(request);
  }
}

function countScheduled(context: RequestContext, request: SchedulingRequest, done: Done): void {
  const settle = gatherWhole<SchedulingReply>(SCHEDULERS.length, done, (replies) => {
    const counts = replies as readonly ReplyOf<'countScheduled'>[];
    const parts = new Map<string, ScheduledCount>();
    for (const part of counts.flatMap((count) => count.parts)) {
      const key = `${part.topic}/${part.partition}`;
      const { messages = 0, deliverAt = Infinity } = parts.get(key) ?? {};
      parts.set(key, { ...part, messages: part.messages + messages, deliverAt: Math.min(part.deliverAt, deliverAt) });
    }
    const repeating = counts.flatMap((count) => count.repeating ?? []);
    const appending = [...new Set(counts.flatMap((count) => count.appending ?? []))];
    const topics = { ...(repeating.length > 0 && { repeating }), ...(appending.length > 0 && { appending }) };
    done({ call: 'countScheduled', parts: [...parts.values()], ...topics }, NO_HOLDS);
  });
  for (const [index, log] of SCHEDULERS.entries()) askScheduler(context, log, request, (reply) => settle(index, reply));
}

/** Whether the topic's home scheduler may also hold messages for the partition. */
const mayHaveGuests = (request: RequestOf<'listScheduled'>): boolean =>
  request.id === undefined && schedulerOf(request) !== homeSchedulerOf(request.topic);

/** The merged page ends with the first of the two pages that ends, because that scheduler may have more. */
function listBoth(context: RequestContext, request: RequestOf<'listScheduled'>, done: Done): void {
  const logs = [schedulerOf(request), homeSchedulerOf(request.topic)];
  const settle = gatherWhole<SchedulingReply>(logs.length, done, (replies) => {
    const pages = replies as readonly ReplyOf<'listScheduled'>[];
    const merged = pages
      .flatMap(({ handles, batch }) => {
        if (handles.length === 0) return [];
        const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
        return handles.map((handle) => {
          records.next();
          const { key, value, headers } = records;
          return { handle, key, value, headers, isLast: handle === handles.at(-1) };
        });
      })
      .sort((one, other) => one.handle.deliverAt - other.handle.deliverAt || one.handle.id - other.handle.id);
    const page = merged.slice(0, Math.min(request.countMax, merged.findIndex(({ isLast }) => isLast) + 1));
    const builder = new BatchBuilder(0);
    for (const { key, value, headers } of page) builder.add(0, key, value, headers);
    const batch =
      page.length === 0
        ? new Uint8Array(0)
        : builder.finish((bytes, seed = 0) => shortCrc32c(bytes, 0, bytes.length, seed) >>> 0);
    const total = pages.reduce((sum, one) => sum + one.total, 0);
    done({ call: 'listScheduled', total, handles: page.map(({ handle }) => handle), batch }, NO_HOLDS);
  });
  for (const [index, log] of logs.entries()) askScheduler(context, log, request, (reply) => settle(index, reply));
}

function withSender({ security, principal }: RequestContext, request: SchedulingRequest): SchedulingRequest {
  if (!('batch' in request) || request.delegation !== undefined || !security.enabled) return request;
  const rights = [onTopic('write', security.topic(request.topic)?.name)];
  if ('group' in request) rights.push({ action: 'write', type: 'transaction', name: request.group });
  return { ...request, delegation: delegationOf(security, principal?.(), rights) };
}

/** Claimed check-backs count as sent, so they are returned even if another scheduler fails. */
function claimChecks(context: RequestContext, request: RequestOf<'claimChecks'>, done: Done): void {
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
  deadline = context.monotonic() + RESPONSE_MS_MAX,
): void {
  context.actor.ask<SchedulerRequest, SchedulerResponse>(
    leaderAddress(context.metadata, log, schedulerAddress),
    { type: 'scheduling', ask },
    (response) => then(response.type === 'refused' ? { ok: false, fault: response.fault } : ok(response.reply)),
    deadline,
  );
}
