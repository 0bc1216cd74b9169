/** Asks the queue coordinators for the members of RocketMQ groups, and for the queues that they pop. */

import { ok, type Result } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { isPopQueue } from '../../src/model/named-queue.ts';
import { coordinatorOfScope, type PartitionQueueRef, type QueueReport } from '../../src/model/queue.ts';
import type { QueueReply } from '../../src/requests/queues.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { gather } from '../messaging/gather.ts';
import type { Member, RegistryCommand } from '../rocketmq/contract.ts';
import { askBriefly } from './ask-queue-coordinator.ts';
import type { RequestContext } from './request-context.ts';

export type PopQueue = QueueReport & { readonly queue: PartitionQueueRef };

export const PROTOCOL = 'rocketmq';

function list(
  context: RequestContext,
  log: PartitionId,
  command: RegistryCommand,
  then: (members: Result<Member[]>) => void,
): void {
  askBriefly(context, log, { call: 'queueCommand', extension: PROTOCOL, scope: command.roster, command }, (reply) =>
    then(reply.ok ? ok(reply.value.call === 'queueCommand' ? (reply.value.result as Member[]) : []) : reply),
  );
}

/** The members of all consumer or producer groups, by group. */
export function listMembers(
  context: RequestContext,
  role: 'consumer' | 'producer',
  then: (groups: Result<Map<string, Member[]>>) => void,
): void {
  const logs = queueLogsInUse(context.metadata);
  const settle = gather<Result<Member[]>>(logs.length, (results) => {
    const members = results.flatMap((result) => (result.ok ? result.value : []));
    const groups = new Map<string, Member[]>();
    for (const member of members) {
      const group = (member.roster ?? '').slice(role.length + 1);
      if (groups.get(group)?.push(member) === undefined) groups.set(group, [member]);
    }
    then(results.find((result) => !result.ok) ?? ok(groups));
  });
  for (const [index, log] of logs.entries())
    list(context, log, { type: 'list', roster: `${role}:`, isPrefix: true }, (result) => settle(index, result));
}

export function membersOf(context: RequestContext, group: string, then: (members: Result<Member[]>) => void): void {
  const memberList = `consumer:${group}` as const;
  const log = coordinatorOfScope(memberList);
  if (!queueLogsInUse(context.metadata).includes(log)) then(ok([]));
  else list(context, log, { type: 'list', roster: memberList }, then);
}

export const isPopReport = (report: QueueReport): report is PopQueue => isPopQueue(report.queue, report.settings);

/** The queues of one POP or gRPC group, or of all. */
export function listPopQueues(
  context: RequestContext,
  name: string | undefined,
  then: (queues: Result<PopQueue[]>) => void,
): void {
  const logs = queueLogsInUse(context.metadata);
  const settle = gather<Result<QueueReply>>(logs.length, (results) => {
    const queues = results.flatMap((one) => (one.ok && one.value.call === 'listQueues' ? one.value.queues : []));
    then(results.find((result) => !result.ok) ?? ok(queues.filter(isPopReport)));
  });
  for (const [index, log] of logs.entries())
    askBriefly(
      context,
      log,
      { call: 'listQueues', brief: true, popOnly: true, ...(name !== undefined && { name }) },
      (result) => settle(index, result),
    );
}
