/** Passes the administration of MQTT sessions and retained messages to the queue coordinators that own them. */

import { quoteShort } from '../../src/base/text.ts';
import { type Action, CLUSTER, type Principal } from '../../src/model/access/access.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { type MqttQuery, type SessionPage, sessionOrder } from '../../src/model/mqtt/reports.ts';
import { isFilter } from '../../src/model/mqtt/topics.ts';
import { coordinatorOfScope } from '../../src/model/queues/queue.ts';
import type { MqttReply, MqttRequest } from '../../src/requests/calls/mqtt.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { runTask } from '../messaging/task.ts';
import { MQTT_EXTENSION, RETAINED_SCOPE } from '../mqtt/contract.ts';
import { askCommand } from './ask-queue-coordinator.ts';
import { type Done, NO_HOLDS, orRefuse, type RequestContext, refuse, untilFault } from './request-context.ts';

/**
 * The right on the cluster with which a call covers everything. Without it, a call covers the sessions of the caller
 * and of its teams' apps, and the retained messages that it may read. The list of those shows their payloads.
 */
const forAll = ({ call }: MqttRequest): Action =>
  call === 'mqttSessions' || call === 'mqttSession' ? 'describe' : 'alter';

/** A coordinator that has never been used has nothing, and is not started for the question. */
function askAll(
  context: RequestContext,
  logs: readonly PartitionId[],
  command: MqttQuery,
  done: Done,
  then: (results: unknown[]) => void,
): void {
  const used = queueLogsInUse(context.metadata);
  const request = { extension: MQTT_EXTENSION, scope: '', command };
  const tasks = logs.filter((log) => used.includes(log)).map((log) => askCommand(context, log, request));
  runTask(untilFault(tasks), orRefuse(done, then));
}

/** The reason why the request cannot be served, if there is one. */
function check(context: RequestContext, request: MqttRequest, limited: Principal | undefined): Fault | null {
  const isSorted = request.call === 'mqttSessions' && request.sort !== undefined;
  if ('filter' in request && !isFilter(request.filter))
    return fault(
      'INVALID_REQUEST',
      `filter must be an MQTT topic filter such as home/#, got ${quoteShort(request.filter)}`,
    );
  if (request.call === 'mqttSessions' && (isSorted && request.after !== '') !== (request.afterQueued !== undefined))
    return fault('INVALID_REQUEST', 'afterQueued is required with both sort and after, and not allowed otherwise');
  // With this right, a user could also discard the session by connecting with a clean start.
  return request.call === 'deleteMqttSession' && limited
    ? context.security.authorize(limited, 'read', { type: 'mqttClient', name: request.clientId })
    : null;
}

export function mqttCall(context: RequestContext, request: MqttRequest, done: Done): void {
  const { security } = context;
  const caller = context.principal?.();
  const denyCluster = (action: Action): Fault | null => (caller ? security.authorize(caller, action, CLUSTER) : null);
  const denied = denyCluster(forAll(request));
  const limited = denied === null ? undefined : caller;
  const ofUsers = limited && { users: [limited.user, ...(security.policy?.teamsOf(limited) ?? [])] };
  const withRights = limited && { principal: limited };
  const respond = (reply: object): void => done({ call: request.call, ...reply } as MqttReply, NO_HOLDS);
  const ask = (scope: string, command: MqttQuery, then: (result: unknown) => void): void =>
    askAll(context, [coordinatorOfScope(scope)], command, done, ([result]) => then(result));
  const problem = check(context, request, limited);
  if (problem !== null) refuse(done, problem);
  else if (request.call === 'mqttSessions') {
    const { call: _, ...selection } = request;
    askAll(context, queueLogsInUse(context.metadata), { op: 'list', ...selection, ...ofUsers }, done, (results) => {
      const pages = results as SessionPage[];
      const items = pages.flatMap((page) => page.items).sort(sessionOrder(request.sort));
      respond({ items: items.slice(0, request.limit), total: pages.reduce((sum, { total }) => sum + total, 0) });
    });
  } else if (request.call === 'mqttSession') {
    const { clientId } = request;
    ask(clientId, { op: 'describe', clientId, ...ofUsers }, (session = null) => respond({ session }));
  } else if (request.call === 'deleteMqttSession') {
    const { clientId } = request;
    ask(clientId, { op: request.validateOnly ? 'describe' : 'deleteSession', clientId, ...ofUsers }, (result) => {
      const found = Boolean(result);
      // A caller who can list the sessions of other users must not be told that they are gone.
      if (!found && denied !== null && denyCluster('describe') === null) refuse(done, denied);
      else respond({ found });
    });
  } else if (request.call === 'mqttRetained') {
    const { filter, after, limit } = request;
    ask(RETAINED_SCOPE, { op: 'listRetained', filter, after, limit, ...withRights }, (page) =>
      respond(page ?? { total: 0, items: [] }),
    );
  } else {
    const { call: _, ...deletion } = request;
    ask(RETAINED_SCOPE, { op: 'deleteRetained', ...deletion, ...withRights }, (result) =>
      respond(result ?? { deleted: 0, more: false }),
    );
  }
}
