/** Describes the queues, exchanges, bindings and policies that a user may see. */

import { fnv1a } from '../../../src/base/text.ts';
import { CLUSTER } from '../../../src/model/access/access.ts';
import {
  type Arguments,
  type ManagementAction,
  REPORT_ROWS_MAX,
  type Report,
  type ReportRows,
} from '../../../src/model/amqp/management.ts';
import { policyScope } from '../../../src/model/amqp/mapping.ts';
import { ok, type Result } from '../../../src/model/faults.ts';
import { queueSettingsOf } from '../../../src/protocols/amqp/arguments.ts';
import { tableToJson } from '../../../src/protocols/amqp/json.ts';
import { type Binding, bindingId } from '../../../src/protocols/amqp/matchers.ts';
import { effectiveDefinition, type Governors } from '../../../src/protocols/amqp/policies.ts';
import type { Client } from './client.ts';
import { countAll, type RemoteCounts, seesBinding, visibleTo } from './reports.ts';
import { NO_COUNTS } from './sync.ts';
import type { QueueCounts } from './traffic.ts';
import { addTraffic, NO_STATISTICS, noTraffic } from './traffic.ts';
import {
  type AmqpQueue,
  countsOf,
  type Exchange,
  type ExchangeDefinition,
  isLocal,
  type QueueDefinition,
} from './virtual-host.ts';

const NAMES_MAX = 5_000;

/** RabbitMQ's `properties_key`: the routing key, and a hash of the arguments if there are any. */
export function bindingKeyOf(binding: Binding): string {
  const key = encodeURIComponent(binding.routingKey.toWellFormed()).replaceAll('~', '%7E');
  return binding.args.length === 0 ? key || '~' : `${key}~${fnv1a(bindingId(binding)).toString(36)}`;
}

const governed = (governors: Governors) => ({
  policy: governors.ordinary?.policy.name ?? null,
  operatorPolicy: governors.operator?.policy.name ?? null,
  effectivePolicy: effectiveDefinition(governors),
});

/** Of earlier releases and very long tables, only the arguments that the broker uses are known. */
function declared({ name, durable, autoDelete, args, declaredArgs }: ExchangeDefinition | QueueDefinition) {
  const ageMs = 'x-max-age' in args ? args['x-max-age'] : undefined;
  // A later declaration may have changed it.
  const protection = 'x-protected' in args && { 'x-protected': args['x-protected'] };
  const known = { ...args, ...(ageMs !== undefined && { 'x-max-age': `${ageMs / 1_000}s` }) };
  return {
    name,
    durable,
    autoDelete,
    arguments: { ...known, ...JSON.parse(declaredArgs ?? '{}'), ...protection } as Arguments,
  };
}

function queueRow(
  { vhost, environment }: Client,
  queue: AmqpQueue,
  counts: QueueCounts,
  held: number,
): ReportRows['queues'] {
  const { definition, args, remote } = queue;
  const type = args['x-queue-type'] ?? 'classic';
  const { ready, unacked, consumers, statistics = NO_STATISTICS } = counts;
  const group = environment.metadata.cluster.groupOf(remote?.at ?? vhost.primary);
  const deliveriesMax = queueSettingsOf(args, '').deliveriesMax as number;
  return {
    ...declared(definition),
    ...governed(vhost.policies.of(type, definition.name)),
    ...statistics,
    type,
    exclusive: definition.owner !== null,
    ...(args['x-protected'] && { protected: true }),
    node: environment.metadata.leaderOf(remote?.at ?? vhost.primary) ?? 0,
    ...(group && { members: group.members, online: group.inSync }),
    ready,
    unacked,
    held,
    consumers,
    deliveryLimit: Math.max(-1, deliveriesMax - 1),
  };
}

function totalsRow(
  { vhost, primary, environment }: Client,
  queues: readonly AmqpQueue[],
  remote: RemoteCounts,
): Omit<ReportRows['queueTotals'], 'exchanges'> {
  const row = { queues: 0, ready: 0, unacked: 0, held: 0, consumers: 0, totals: noTraffic(), rates: noTraffic() };
  const now = environment.host.context.monotonic();
  for (const queue of queues) {
    const { name } = queue.definition;
    if (vhost.queues.get(name) !== queue) continue;
    const counts: QueueCounts = isLocal(queue) ? countsOf(queue) : (remote.get(queue) ?? NO_COUNTS);
    const { totals, rates } = isLocal(queue) ? queue.traffic.report(now) : (counts.statistics ?? NO_STATISTICS);
    row.queues++;
    row.ready += counts.ready;
    row.unacked += counts.unacked;
    row.consumers += counts.consumers;
    row.held += primary.held.waiting.get(name)?.messages ?? 0;
    addTraffic(row.totals, totals);
    addTraffic(row.rates, rates);
  }
  return row;
}

function exchangeRow({ vhost, environment }: Client, { definition, traffic }: Exchange): ReportRows['exchanges'] {
  const { name, type, internal } = definition;
  const topic = environment.sources.targetOf(vhost.name, name)?.topicName ?? '';
  return {
    ...declared(definition),
    ...governed(vhost.governorsOfExchange(name)),
    ...traffic?.report(environment.host.context.monotonic()),
    type,
    internal,
    topic,
  };
}

function bindingRow(binding: Binding): ReportRows['bindings'] {
  const { source, destinationType, destination, routingKey, args } = binding;
  return { source, destinationType, destination, routingKey, arguments: tableToJson(args), key: bindingKeyOf(binding) };
}

export function report(
  client: Client,
  { kind, names, offset }: ManagementAction & { action: 'report' },
  respond: (page: Result<Report<unknown>>) => void,
): void {
  const { vhost, principal, environment } = client;
  const { security } = environment;
  const seesAll = security.authorize(principal, 'describe', CLUSTER) === null;
  const sees = visibleTo(security, principal, vhost.name);
  const visible = (type: 'queue' | 'exchange', all: ReadonlyMap<string, unknown>): string[] =>
    (names?.filter((name) => all.has(name)) ?? [...all.keys()].sort()).filter((name) => sees(type, name));
  const page = <Item, Row>(all: readonly Item[], rowOf: (item: Item) => Row, size = REPORT_ROWS_MAX): Report<Row> => ({
    items: all.slice(offset, offset + size).map(rowOf),
    total: all.length,
  });
  if (kind === 'queueNames') respond(ok(page(visible('queue', vhost.queues), String, NAMES_MAX)));
  else if (kind === 'exchangeNames') respond(ok(page(visible('exchange', vhost.exchanges), String, NAMES_MAX)));
  else if (kind === 'exchanges')
    respond(ok(page(visible('exchange', vhost.exchanges), (name) => exchangeRow(client, vhost.exchange(name)))));
  else if (kind === 'bindings') {
    const touching = names?.flatMap((name) => {
      const exchange = vhost.exchanges.get(name);
      return [
        ...(vhost.queues.get(name)?.incoming ?? []),
        ...(exchange?.incoming ?? []),
        ...(exchange?.outgoing ?? []),
      ];
    });
    const all = [...(touching === undefined ? vhost.bindings.values() : new Set(touching))];
    const seen = all.filter((one) => seesBinding(sees, one));
    respond(ok(page(seen, bindingRow)));
  } else if (kind === 'policies') {
    const scope = policyScope(vhost.name);
    const maySee = seesAll || security.authorize(principal, 'describeConfigs', scope) === null;
    respond(ok(page(maySee ? vhost.policies.all : [], ({ runAs: _, ...policy }) => policy)));
  } else if (kind === 'queueTotals') {
    const queues = [...vhost.queues.values()].filter(({ definition }) => sees('queue', definition.name));
    const exchanges = [...vhost.exchanges.keys()].filter((name) => sees('exchange', name)).length;
    countAll(client.primary, queues, (remote) =>
      respond(
        remote.ok ? ok({ items: [{ ...totalsRow(client, queues, remote.value), exchanges }], total: 1 }) : remote,
      ),
    );
  } else {
    const { items, total } = page(visible('queue', vhost.queues), (name) => vhost.queues.get(name) as AmqpQueue);
    countAll(client.primary, items, (remote) => {
      if (!remote.ok) return respond(remote);
      const existing = items.filter((queue) => vhost.queues.get(queue.definition.name) === queue);
      const currentOf = (queue: AmqpQueue): QueueCounts =>
        isLocal(queue) ? vhost.statisticsOf(queue) : (remote.value.get(queue) ?? NO_COUNTS);
      const { waiting } = client.primary.held;
      const rowOf = (queue: AmqpQueue) =>
        queueRow(client, queue, currentOf(queue), waiting.get(queue.definition.name)?.messages ?? 0);
      respond(ok({ items: existing.map(rowOf), total }));
    });
  }
}
