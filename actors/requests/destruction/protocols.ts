/** The calls that delete what MQTT, AMQP and the schedulers hold. */

import { tryParseJson } from '../../../src/base/json.ts';
import { printable } from '../../../src/base/printable.ts';
import { type AmqpChange, REPORT_ROWS_MAX, type Report, type ReportRows } from '../../../src/model/amqp/management.ts';
import { findApp } from '../../../src/model/budgets/app.ts';
import { ok, type Result } from '../../../src/model/faults.ts';
import { droppedFor, foldDependents, sumOfImpacts } from '../../../src/model/operations/dependents.ts';
import { dropping, type Impact, NO_IMPACT, noting } from '../../../src/model/operations/impact.ts';
import { countText } from '../../../src/model/operations/impact-text.ts';
import { protectedAmqpQueue } from '../../../src/model/operations/protection.ts';
import type { ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import { done, type Task } from '../../messaging/task.ts';
import { amqpCall } from '../amqp.ts';
import { mqttCall } from '../mqtt.ts';
import { handle, handlerOf, type RequestContext } from '../request-context.ts';
import { schedulingCall } from '../scheduling.ts';
import { obstacleForQueue } from '../undo/room.ts';
import type { Counted, Destructions } from './sequence.ts';

const NAMED_MAX = 10;
const CANCELLED: Impact = { deleted: 1, effects: [], notes: ['No consumer of its topic gets it.'] };

export const PROTOCOLS = {
  deleteMqttSession: {
    check: mqttCall,
    *count(context, { clientId }) {
      const described = yield* handle(context, mqttCall, { call: 'mqttSession', clientId });
      if (!described.ok || described.value.session === null) return described.ok ? ok({}) : described;
      const { queued, inflight, subscriptions, connection } = described.value.session;
      const note = `It loses ${countText(subscriptions, 'subscription')}${connection ? ', and its client is disconnected' : ''}.`;
      return ok({ impact: dropping({ kind: 'mqtt session', name: clientId }, queued + inflight, note) });
    },
    keeps: 'never',
    apply: mqttCall,
  },
  deleteMqttRetained: {
    check: mqttCall,
    countReply: (_context, _request, { deleted }) => done(ok({ impact: { ...NO_IMPACT, deleted } })),
    keeps: 'never',
    apply: mqttCall,
  },
  amqp: {
    check: handlerOf(checkAmqp),
    count: countAmqp,
    keeps: 'always',
    obstacle: (context, { action, name }, rooms) =>
      action === 'clear'
        ? null
        : obstacleForQueue(context, findApp(context.metadata.documents, name)?.vhostTopic, rooms),
    apply: amqpCall,
  },
  cancelScheduled: {
    check: schedulingCall,
    countReply: () => done(ok({ impact: CANCELLED })),
    keeps: 'never',
    apply: schedulingCall,
  },
  removeRepeat: {
    check: schedulingCall,
    countReply({ metadata }, { topic }) {
      const consumers = `The consumers of topic ${metadata.topic(topic)?.name}`;
      return done(ok({ impact: noting(`${consumers} get no further ticks. Those that were sent stay.`) }));
    },
    keeps: 'never',
    apply: schedulingCall,
  },
} satisfies Destructions;

/** The rows that the user may see: those of one queue or exchange, or without a name all. */
function* rowsOf<Kind extends 'queues' | 'bindings'>(
  context: RequestContext,
  vhost: string,
  kind: Kind,
  name?: string,
): Task<Result<ReportRows[Kind][]>> {
  const rows: ReportRows[Kind][] = [];
  for (let offset = 0; ; offset += REPORT_ROWS_MAX) {
    const json = JSON.stringify({ kind, names: name === undefined ? null : [name], offset });
    const reply = yield* handle(context, amqpCall, { call: 'amqp', action: 'report', name: vhost, json });
    if (!reply.ok) return reply;
    const { items = [], total = 0 }: Partial<Report<ReportRows[Kind]>> = JSON.parse(reply.value.json);
    rows.push(...items);
    if (offset + REPORT_ROWS_MAX >= total) return ok(rows);
  }
}

function* checkAmqp(context: RequestContext, request: RequestOf<'amqp'>): Task<Result<ReplyOf<'amqp'>>> {
  if (request.action !== 'clear') return yield* handle(context, amqpCall, request);
  const queues = yield* rowsOf(context, request.name, 'queues');
  if (!queues.ok) return queues;
  const guarded = queues.value.find((queue) => queue.protected);
  const replyText = guarded && protectedAmqpQueue(`queue '${guarded.name}'`, 'its vhost cannot be emptied');
  return ok({ call: 'amqp', json: JSON.stringify(replyText ? { error: { replyCode: 406, replyText } } : {}) });
}

function* countAmqp(context: RequestContext, { action, name: vhost, json }: RequestOf<'amqp'>): Counted<'amqp'> {
  if (action === 'clear') {
    const queues = yield* rowsOf(context, vhost, 'queues');
    if (!queues.ok) return queues;
    const backlogs = queues.value.map(({ name, ready, unacked, held }) => ({
      kind: 'amqp queue' as const,
      name,
      unconsumed: ready + unacked + held,
    }));
    return ok({ impact: { ...NO_IMPACT, effects: foldDependents(backlogs).map(droppedFor) } });
  }
  // The handler refuses changes that are malformed.
  const { changes } = Object(tryParseJson(json));
  const impacts: Impact[] = [];
  for (const change of Array.isArray(changes) ? changes : []) {
    const impact = yield* impactOfChange(context, vhost, Object(change));
    if (!impact.ok) return impact;
    impacts.push(impact.value);
  }
  return ok({ impact: sumOfImpacts(impacts) });
}

function* impactOfChange(context: RequestContext, vhost: string, change: AmqpChange): Task<Result<Impact>> {
  if (!('ifEmpty' in change)) return ok(NO_IMPACT);
  const { name } = change;
  if (change.change === 'deleteExchange') {
    const bindings = yield* rowsOf(context, vhost, 'bindings', name);
    if (!bindings.ok) return bindings;
    const outgoing = bindings.value.filter(({ source }) => source === name);
    const targets = [...new Set(outgoing.map((one) => `${one.destinationType} ${one.destination}`))];
    const more = targets.length > NAMED_MAX ? ` and ${targets.length - NAMED_MAX} more` : '';
    const note = `Its messages no longer reach ${targets.slice(0, NAMED_MAX).join(', ')}${more}. Queues keep what they have.`;
    return ok(targets.length === 0 ? NO_IMPACT : noting(printable(note)));
  }
  const queues = yield* rowsOf(context, vhost, 'queues', name);
  if (!queues.ok) return queues;
  const { ready = 0, unacked = 0, held = 0, consumers = 0 } = queues.value[0] ?? {};
  const queue = { kind: 'amqp queue', name } as const;
  if (change.change === 'purge') return ok(dropping(queue, ready + held));
  const notes = consumers > 0 ? [`This cancels ${countText(consumers, 'consumer')}.`] : [];
  return ok(dropping(queue, ready + unacked + held, ...notes));
}
