/** Passes the administration of MQTT sessions and retained messages to the queue coordinators that own them. */
import { fault } from '../../src/model/faults.ts';
import { notSupported, supports } from '../../src/model/features.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { MqttQuery, SessionPage } from '../../src/model/mqtt/reports.ts';
import { isFilter } from '../../src/model/mqtt/topics.ts';
import { coordinatorOfScope } from '../../src/model/queue.ts';
import { quoteShort } from '../../src/model/text.ts';
import type { MqttReply, MqttRequest } from '../../src/requests/mqtt.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { MQTT_EXTENSION, RETAINED_SCOPE } from '../mqtt/contract.ts';
import { askCoordinator } from './queues.ts';
import { type Done, NO_HOLDS, type RequestContext, refuse } from './request-context.ts';

/** A coordinator that has never been used has nothing, and is not started for the question. */
function askAll(
  context: RequestContext,
  logs: readonly PartitionId[],
  command: MqttQuery,
  done: Done,
  then: (results: unknown[]) => void,
): void {
  const used = queueLogsInUse(context.metadata);
  const results: unknown[] = [];
  const waiting = logs.filter((log) => used.includes(log));
  let left = waiting.length;
  if (left === 0) then(results);
  for (const log of waiting)
    askCoordinator(context, log, { call: 'queueCommand', extension: MQTT_EXTENSION, scope: '', command }, (reply) => {
      if (left === 0) return;
      left = reply.ok ? left - 1 : 0;
      if (!reply.ok) return refuse(done, reply.fault);
      results.push((reply.value as { result: unknown }).result);
      if (left === 0) then(results);
    });
}

export function mqttCall(context: RequestContext, request: MqttRequest, done: Done): void {
  const respond = (reply: object): void => done({ call: request.call, ...reply } as MqttReply, NO_HOLDS);
  const ask = (scope: string, command: MqttQuery, then: (result: unknown) => object): void =>
    askAll(context, [coordinatorOfScope(scope)], command, done, ([result]) => respond(then(result)));
  const isNew = request.call === 'mqttSessions' ? request.search !== '' : request.call !== 'mqttSession';
  if (isNew && !supports(context.metadata.cluster, 'mqttCoordination'))
    refuse(done, notSupported('mqttCoordination', 'INVALID_REQUEST'));
  else if ('filter' in request && !isFilter(request.filter))
    refuse(
      done,
      fault('INVALID_REQUEST', `filter must be an MQTT topic filter such as home/#, got ${quoteShort(request.filter)}`),
    );
  else if (request.call === 'mqttSessions') {
    const { call: _, ...selection } = request;
    askAll(context, queueLogsInUse(context.metadata), { op: 'list', ...selection }, done, (results) => {
      const pages = results as SessionPage[];
      const items = pages.flatMap((page) => page.items).sort((a, b) => (a.clientId < b.clientId ? -1 : 1));
      respond({ items: items.slice(0, request.limit), total: pages.reduce((sum, { total }) => sum + total, 0) });
    });
  } else if (request.call === 'mqttSession')
    ask(request.clientId, { op: 'describe', clientId: request.clientId }, (session = null) => ({ session }));
  else if (request.call === 'deleteMqttSession')
    ask(request.clientId, { op: 'deleteSession', clientId: request.clientId }, (found = false) => ({ found }));
  else if (request.call === 'mqttRetained') {
    const { filter, after, limit } = request;
    ask(RETAINED_SCOPE, { op: 'listRetained', filter, after, limit }, (page) => page ?? { total: 0, items: [] });
  } else
    ask(
      RETAINED_SCOPE,
      { op: 'deleteRetained', filter: request.filter },
      (result) => result ?? { deleted: 0, more: false },
    );
}
