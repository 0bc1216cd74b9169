/** Asks the queue coordinators for the members of RocketMQ groups, and for the queues that they pop. */

import { groupBy } from '../../src/base/collections.ts';
import { ok, type Result } from '../../src/model/faults.ts';
import { isPopQueue } from '../../src/model/queues/named-queue.ts';
import { coordinatorOfScope, type PartitionQueueRef, type QueueReport } from '../../src/model/queues/queue.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import type { Member, RegistryCommand } from '../rocketmq/contract.ts';
import { askAllBriefly, askBriefly, commandResult, queuesIn } from './ask-queue-coordinator.ts';
import { allOk, type RequestContext } from './request-context.ts';

export type PopQueue = QueueReport & { readonly queue: PartitionQueueRef };

export const PROTOCOL = 'rocketmq';

const requestOf = (command: RegistryCommand) =>
  ({ call: 'queueCommand', extension: PROTOCOL, scope: command.roster, command }) as const;

/** The members of all consumer or producer groups, by group. */
export function listMembers(
  context: RequestContext,
  role: 'consumer' | 'producer',
  then: (groups: Result<Map<string, Member[]>>) => void,
): void {
  askAllBriefly(context, requestOf({ type: 'list', roster: `${role}:`, isPrefix: true }), (replies) => {
    const lists = allOk(replies.map(commandResult<Member[]>));
    then(lists.ok ? ok(groupBy(lists.value.flat(), ({ roster = '' }) => roster.slice(role.length + 1))) : lists);
  });
}

export function membersOf(context: RequestContext, group: string, then: (members: Result<Member[]>) => void): void {
  const memberList = `consumer:${group}` as const;
  const log = coordinatorOfScope(memberList);
  if (!queueLogsInUse(context.metadata).includes(log)) then(ok([]));
  else askBriefly(context, log, requestOf({ type: 'list', roster: memberList }), (reply) => then(commandResult(reply)));
}

export const isPopReport = (report: QueueReport): report is PopQueue => isPopQueue(report.queue, report.settings);

/** The queues of one POP or gRPC group, or of all. */
export function listPopQueues(
  context: RequestContext,
  name: string | undefined,
  then: (queues: Result<PopQueue[]>) => void,
): void {
  const ask = { call: 'listQueues', brief: true, popOnly: true, ...(name !== undefined && { name }) } as const;
  askAllBriefly(context, ask, (results) => {
    const replies = allOk(results);
    then(replies.ok ? ok(queuesIn(replies.value).filter(isPopReport)) : replies);
  });
}
