/**
 * Adds RocketMQ consumers to the requests that administer groups. The group coordinator has only the offsets of those
 * that pull. The members, and the positions of POP and gRPC consumers, are at the queue coordinators.
 */

import { coordinatorOf } from '../../src/core/group/hash.ts';
import { componentsOf } from '../../src/model/components/components.ts';
import { type Fault, fault, type Result } from '../../src/model/faults.ts';
import type { ClassicReport, GroupSummary, MemberReport } from '../../src/model/groups/group.ts';
import { groupLimitsOf } from '../../src/model/groups/group-limits.ts';
import type { QueueReply, SingleQueueRequest } from '../../src/requests/calls/queues.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import type { GroupRequest } from '../coordinator/contract.ts';
import { gather } from '../messaging/gather.ts';
import { runTask } from '../messaging/task.ts';
import type { Member } from '../rocketmq/contract.ts';
import { deleteGroupLimits } from './group-limits.ts';
import { groupCall } from './groups.ts';
import { queueCall } from './queues.ts';
import { type Done, NO_HOLDS, type RequestContext, redirection, refuse } from './request-context.ts';
import { listMembers, listPopQueues, membersOf, type PopQueue, PROTOCOL } from './rocketmq-members.ts';

type RequestOf<Call> = Extract<GroupRequest, { readonly call: Call }>;
type Change = RequestOf<'resetGroup' | 'deleteGroup' | 'dropOffsets' | 'commitOffsets'>;
type Outcome = Parameters<Done>[0];

interface RocketmqGroup {
  readonly members: readonly Member[];
  readonly queues: readonly PopQueue[];
  /** Set if a queue coordinator did not respond, so that the lists may be incomplete. */
  readonly failure: Fault | undefined;
}

const NO_BYTES = new Uint8Array(0);

const orNone = <T>(result: Result<T[]>): T[] => (result.ok ? result.value : []);
export const keyOf = ({ topic, partition }: TopicIdPartition): string => `${topic} ${partition}`;
const isUnknown = (reply: Outcome): boolean => reply?.call === 'refused' && reply.fault.code === 'UNKNOWN_GROUP';

function lookUp(context: RequestContext, group: string, then: (found: RocketmqGroup) => void): void {
  let members: readonly Member[] = [];
  let queues: readonly PopQueue[] = [];
  const settle = gather<Result<unknown>>(2, (results) =>
    then({ members, queues, failure: results.find((result) => !result.ok)?.fault }),
  );
  membersOf(context, group, (result) => {
    members = orNone(result);
    settle(0, result);
  });
  listPopQueues(context, group, (result) => {
    queues = orNone(result);
    settle(1, result);
  });
}

function list(context: RequestContext, request: RequestOf<'groups'>, done: Done): void {
  groupCall(context, request, (reply, holds) => {
    if (reply?.call !== 'groups') return done(reply, holds);
    listMembers(context, 'consumer', (memberLists) =>
      listPopQueues(context, undefined, (queues) => {
        const groups = new Map<string, GroupSummary>(reply.groups.map((summary) => [summary.group, summary]));
        const add = (group: string, members: number): void => {
          if (redirection(context, coordinatorOf(group)) !== null) return;
          const state = members > 0 ? 'stable' : 'empty';
          groups.set(group, { group, state, members, kind: 'classic', protocolType: PROTOCOL });
        };
        for (const [group, { length }] of memberLists.ok ? memberLists.value : [])
          if (!groups.get(group)?.members) add(group, length);
        for (const { queue } of orNone(queues)) if (!groups.has(queue.name)) add(queue.name, 0);
        done({ ...reply, groups: [...groups.values()].sort((a, b) => (a.group < b.group ? -1 : 1)) }, holds);
      }),
    );
  });
}

const reportOf = ({ clientId, clientAddr, user, consumer }: Member): MemberReport => ({
  member: clientId,
  client: clientAddr,
  host: clientAddr.replace(/:\d+$/, ''),
  ...(user !== '' && { user }),
  epoch: 0,
  topics: consumer?.subscriptions.map(({ topic }) => topic) ?? [],
  owned: [],
  target: [],
});

function describe(context: RequestContext, request: RequestOf<'describeGroup'>, respond: Done): void {
  const { call, group } = request;
  const components = componentsOf(context.metadata.documents);
  const component = components.ownerOfGroup(group);
  const owner = component && { kind: component.kind, name: component.name };
  const owned = owner ? { owner } : components.declaredFor(group)?.isRemoved && { isOwnerRemoved: true };
  const done: Done = (reply, holds) => respond(owned && reply?.call === call ? { ...reply, ...owned } : reply, holds);
  lookUp(context, group, ({ members, queues }) => {
    const popped = queues.map(({ queue: { topic, partition }, start }) => ({ topic, partition, start }));
    groupCall(context, popped.length > 0 ? { ...request, popped } : request, (reply, holds) => {
      const isVacant = isUnknown(reply) || (reply?.call === call && reply.members.length === 0);
      if (!isVacant || members.length === 0) return done(reply, holds);
      const partitions = reply?.call === call ? reply.partitions : [];
      const reports = members.map(reportOf);
      done({ call, group, state: 'stable', epoch: 0, assignor: PROTOCOL, members: reports, partitions }, NO_HOLDS);
    });
  });
}

/** Kafka and native members read their own commits, so that they do not depend on the queue coordinators. */
function committed(context: RequestContext, request: RequestOf<'committed'>, done: Done): void {
  const { call, group, places } = request;
  groupCall(context, { ...request, reportsVacancy: true }, (reply, holds) => {
    if (reply?.call !== call) return done(reply, holds);
    if (!reply.isVacant) return done({ call, parts: reply.parts }, holds);
    listPopQueues(context, group, (queues) => {
      const positions = new Map(reply.parts.map((part) => [keyOf(part), part]));
      for (const { queue, start: offset } of orNone(queues)) {
        const { topic, partition } = queue;
        const part = positions.get(keyOf(queue));
        if (offset > (part?.offset ?? -1) && !part?.unstable)
          positions.set(keyOf(queue), { topic, partition, offset, metadata: '' });
      }
      const parts = places ? reply.parts.map((part) => positions.get(keyOf(part)) ?? part) : [...positions.values()];
      done({ call, parts }, holds);
    });
  });
}

/** Kafka's tools show the offsets only of groups whose protocol type is `consumer`. */
const inspectionOf = (members: readonly Member[]): ClassicReport => ({
  kind: 'classic',
  state: members.length > 0 ? 'stable' : 'empty',
  protocolType: 'consumer',
  protocol: members.length > 0 ? PROTOCOL : '',
  members: members.map(({ clientId, clientAddr }) => ({
    member: clientId,
    client: clientId,
    host: clientAddr.replace(/:\d+$/, ''),
    metadata: NO_BYTES,
    assignment: NO_BYTES,
  })),
});

function inspect(context: RequestContext, request: RequestOf<'inspectGroup'>, done: Done): void {
  const { call, group } = request;
  groupCall(context, request, (reply, holds) => {
    if (!isUnknown(reply) && (reply?.call !== call || reply.report.members.length > 0)) return done(reply, holds);
    lookUp(context, group, ({ members, queues }) => {
      if (members.length === 0 && (queues.length === 0 || !isUnknown(reply))) done(reply, holds);
      else done({ call, report: inspectionOf(members) }, NO_HOLDS);
    });
  });
}

/** The requests that make the POP queues follow a change that the group coordinator has accepted. */
function queueChanges(request: Change, reply: Outcome, queues: readonly PopQueue[]): SingleQueueRequest[] {
  if (reply === null || reply.call === 'refused' || ('dryRun' in request && request.dryRun)) return [];
  if (request.call === 'deleteGroup')
    return request.validateOnly ? [] : queues.map(({ queue }) => ({ call: 'deleteQueue', queue }));
  const parts = (reply as { readonly parts: readonly (TopicIdPartition & { fault?: Fault; to?: number })[] }).parts;
  const accepted = new Map(parts.filter((part) => part.fault === undefined).map((part) => [keyOf(part), part]));
  const commits = new Map('offsets' in request ? request.offsets.map((one) => [keyOf(one), one.offset]) : []);
  return queues.flatMap(({ queue }): SingleQueueRequest[] => {
    const part = accepted.get(keyOf(queue));
    if (part === undefined) return [];
    const to = part.to ?? commits.get(keyOf(queue)) ?? -1;
    return [to < 0 ? { call: 'deleteQueue', queue } : { call: 'resetQueue', queue, to }];
  });
}

/** A group that only pops is unknown to its coordinator, and the positions that a reset leaves are those of its queues. */
function replyWithQueues(request: Change, reply: Outcome, queues: readonly PopQueue[]): Outcome {
  if (isUnknown(reply) && request.call === 'deleteGroup') return { call: request.call, group: request.group };
  if (isUnknown(reply) && request.call === 'dropOffsets') return { call: request.call, parts: request.places };
  if (reply?.call !== 'resetGroup') return reply;
  const starts = new Map(queues.map(({ queue, start }) => [keyOf(queue), start]));
  const parts = reply.parts.map((part) =>
    'from' in part ? { ...part, from: Math.max(part.from, starts.get(keyOf(part)) ?? -1) } : part,
  );
  return { ...reply, parts };
}

function changeWithQueues(context: RequestContext, request: Change, queues: readonly PopQueue[], done: Done): void {
  groupCall(context, request.call === 'resetGroup' ? { ...request, creates: true } : request, (given, holds) => {
    const reply = replyWithQueues(request, given, queues);
    const changes = queueChanges(request, reply, queues);
    const settle = gather<Outcome | QueueReply>(changes.length, (outcomes) => {
      const refused = outcomes.find((one) => one?.call === 'refused' && one.fault.code !== 'UNKNOWN_QUEUE');
      done(refused ?? reply, holds);
    });
    for (const [index, one] of changes.entries()) queueCall(context, one, (outcome) => settle(index, outcome));
  });
}

function change(context: RequestContext, request: Change, done: Done): void {
  const { call, group } = request;
  lookUp(context, group, ({ members: { length }, queues, failure }) => {
    const isCommit = call === 'commitOffsets';
    // Connected consumers would overwrite the result with their next commit.
    if (length > 0 && !('dryRun' in request && request.dryRun))
      refuse(
        done,
        fault(isCommit ? 'UNKNOWN_MEMBER' : 'GROUP_NOT_EMPTY', `group ${group} has ${length} RocketMQ consumers`),
      );
    // Kafka consumers that assign their own partitions commit this way too, and must not depend on the queue coordinators.
    else if (failure !== undefined && !isCommit) refuse(done, failure);
    else if (queues.length === 0) groupCall(context, request, done);
    else changeWithQueues(context, request, queues, done);
  });
}

/** The limits of a group can be deleted even if nothing else is left of it. */
function deleteWithLimits(context: RequestContext, request: RequestOf<'deleteGroup'>, done: Done): void {
  const { call, group, validateOnly } = request;
  change(context, request, (reply, holds) => {
    const isDeleted = reply?.call === call || isUnknown(reply);
    if (!isDeleted || groupLimitsOf(context.metadata.documents, group) === undefined) done(reply, holds);
    else if (validateOnly) done({ call, group }, holds);
    else runTask(deleteGroupLimits(context, group), () => done({ call, group }, holds));
  });
}

/** Kafka's AlterConsumerGroupOffsets is a commit without a member. */
export const isFromOutside = (request: RequestOf<'commitOffsets'>): boolean =>
  request.generation < 0 && request.member === '' && request.isRocketmq !== true;

export function groupCallWithRocketmq(context: RequestContext, request: GroupRequest, done: Done): void {
  const { call } = request;
  if (call === 'groups') list(context, request, done);
  else if (call === 'describeGroup') describe(context, request, done);
  else if (call === 'committed' && !request.isRocketmq) committed(context, request, done);
  else if (call === 'inspectGroup') inspect(context, request, done);
  else if (call === 'deleteGroup') deleteWithLimits(context, request, done);
  else if (call === 'resetGroup' || call === 'dropOffsets') change(context, request, done);
  else if (call === 'commitOffsets' && isFromOutside(request)) change(context, request, done);
  else groupCall(context, request, done);
}
