/**
 * Adds RocketMQ consumers to the requests that administer groups. They assign their own queues, so the group coordinator
 * has only their offsets; the members are in the RocketMQ registry of the queue coordinators.
 */
import { fault, ok, type Result } from '../../src/model/faults.ts';
import type { GroupSummary, MemberReport } from '../../src/model/group.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { coordinatorOfScope } from '../../src/model/queue.ts';
import type { GroupRequest } from '../coordinator/contract.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import {
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  queueCoordinatorAddress,
} from '../queue-coordinator/contract.ts';
import type { Member, RegistryCommand } from '../rocketmq/contract.ts';
import { groupCall } from './groups.ts';
import { type Done, gather, NO_HOLDS, type RequestContext, refuse } from './request-context.ts';

/** A slow queue coordinator must not hold up the administration of other groups. */
const LIST_MS_MAX = 2_000;
const PROTOCOL = 'rocketmq';

function list(
  context: RequestContext,
  log: PartitionId,
  command: RegistryCommand,
  then: (members: Result<Member[]>) => void,
): void {
  const ask = { call: 'queueCommand', extension: PROTOCOL, scope: command.roster, command } as const;
  context.tracker.ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
    leaderAddress(context.metadata, log, queueCoordinatorAddress),
    (request) => ({ type: 'queueRequest', request, ask }),
    (response) => {
      if (response.type !== 'queueReply') then({ ok: false, fault: response.fault });
      else then(ok(response.reply.call === 'queueCommand' ? (response.reply.result as Member[]) : []));
    },
    context.monotonic() + LIST_MS_MAX,
  );
}

/** The members of all consumer or producer groups, by group. */
export function listRosters(
  context: RequestContext,
  role: 'consumer' | 'producer',
  then: (groups: Result<Map<string, Member[]>>) => void,
): void {
  const logs = queueLogsInUse(context.metadata);
  const settle = gather<Result<Member[]>>(logs.length, (results) => {
    const members = results.flatMap((result) => (result.ok ? result.value : []));
    const groups = Map.groupBy(members, ({ roster = '' }) => roster.slice(role.length + 1));
    then(results.find((result) => !result.ok) ?? ok(groups));
  });
  for (const [index, log] of logs.entries())
    list(context, log, { type: 'list', roster: `${role}:`, isPrefix: true }, (result) => settle(index, result));
}

function membersOf(context: RequestContext, group: string, then: (members: readonly Member[]) => void): void {
  const roster = `consumer:${group}` as const;
  const log = coordinatorOfScope(roster);
  if (!queueLogsInUse(context.metadata).includes(log)) then([]);
  else list(context, log, { type: 'list', roster }, (members) => then(members.ok ? members.value : []));
}

const reportOf = ({ clientId, clientAddr, consumer }: Member): MemberReport => ({
  member: clientId,
  client: clientAddr,
  epoch: 0,
  topics: consumer?.subscriptions.map(({ topic }) => topic) ?? [],
  owned: [],
  target: [],
});

function merged(listed: readonly GroupSummary[], rosters: ReadonlyMap<string, Member[]>): GroupSummary[] {
  const groups = new Map(listed.map((summary) => [summary.group, summary]));
  for (const [group, { length: members }] of rosters)
    if (!groups.get(group)?.members)
      groups.set(group, { group, state: 'stable', members, kind: 'classic', protocolType: PROTOCOL });
  return [...groups.values()].sort((a, b) => (a.group < b.group ? -1 : 1));
}

function describe(context: RequestContext, request: GroupRequest & { call: 'describeGroup' }, done: Done): void {
  const { call, group } = request;
  groupCall(context, request, (reply, holds) => {
    const isUnknown = reply?.call === 'refused' && reply.fault.code === 'UNKNOWN_GROUP';
    if (!isUnknown && (reply?.call !== call || reply.members.length > 0)) return done(reply, holds);
    membersOf(context, group, (found) => {
      if (found.length === 0) return done(reply, holds);
      const partitions = reply?.call === call ? reply.partitions : [];
      const members = found.map(reportOf);
      done({ call, group, state: 'stable', epoch: 0, assignor: PROTOCOL, members, partitions }, NO_HOLDS);
    });
  });
}

/** Kafka clients get only what the group coordinators know, because they describe groups in Kafka's own terms. */
export function groupCallWithRocketmq(context: RequestContext, request: GroupRequest, done: Done): void {
  if (context.redirects) groupCall(context, request, done);
  else if (request.call === 'describeGroup') describe(context, request, done);
  else if (request.call === 'groups')
    groupCall(context, request, (reply, holds) => {
      if (reply?.call !== 'groups') return done(reply, holds);
      listRosters(context, 'consumer', (rosters) =>
        done(rosters.ok ? { ...reply, groups: merged(reply.groups, rosters.value) } : reply, holds),
      );
    });
  // Connected consumers would overwrite the result with their next commit.
  else if (request.call === 'deleteGroup' || (request.call === 'resetGroup' && !request.dryRun))
    membersOf(context, request.group, ({ length }) => {
      if (length === 0) groupCall(context, request, done);
      else refuse(done, fault('GROUP_NOT_EMPTY', `group ${request.group} has ${length} RocketMQ consumers`));
    });
  else groupCall(context, request, done);
}
