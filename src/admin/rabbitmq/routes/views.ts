/** Queues, exchanges, bindings and policies in RabbitMQ's JSON. */
import type { Policy, ReportRows, Traffic } from '../../../model/amqp/management.ts';
import { sum } from '../../monitoring/collect.ts';
import type { Vhost } from '../vhosts.ts';

/** Tools choose their features by it. */
export const RABBITMQ_VERSION = '4.2.0';

export const nodeName = (node: number): string => `callboard@node${node}`;

export const withRate = (name: string, count: number, rate = 0) => ({ [name]: count, [`${name}_details`]: { rate } });

/** The counts of one queue, or the sums of several. */
export function totalsOf(queues: readonly ReportRows['queues' | 'queueTotals'][]) {
  const [ready, unacked] = [sum(queues.map((queue) => queue.ready)), sum(queues.map((queue) => queue.unacked))];
  const rateOf = (kind: keyof Traffic): number => sum(queues.map(({ rates }) => rates[kind]));
  const stat = (name: string, kind: keyof Traffic) =>
    withRate(name, sum(queues.map(({ totals }) => totals[kind])), rateOf(kind));
  const consumed = (of: 'totals' | 'rates'): number =>
    Math.max(
      0,
      sum(
        queues.map(
          ({ [of]: { delivered, consumedNoAck, got, gotNoAck } }) => delivered - consumedNoAck - got - gotNoAck,
        ),
      ),
    );
  return {
    counts: {
      ...withRate('messages', ready + unacked + sum(queues.map(({ held }) => held))),
      ...withRate('messages_ready', ready),
      ...withRate('messages_unacknowledged', unacked),
    },
    message_stats: {
      ...stat('publish', 'published'),
      ...withRate('deliver', consumed('totals'), consumed('rates')),
      ...stat('deliver_no_ack', 'consumedNoAck'),
      ...stat('get', 'got'),
      ...stat('get_no_ack', 'gotNoAck'),
      ...stat('get_empty', 'gotEmpty'),
      ...stat('redeliver', 'redelivered'),
      ...stat('deliver_get', 'delivered'),
      ...stat('ack', 'acked'),
    },
  };
}

type Declared = ReportRows['queues' | 'exchanges'];

const declared = (vhost: string, row: Declared) => ({
  name: row.name,
  vhost,
  durable: row.durable,
  auto_delete: row.autoDelete,
  arguments: row.arguments,
});

export const queueDefinition = (vhost: string, row: ReportRows['queues']) => ({
  ...declared(vhost, row),
  arguments: { ...row.arguments, 'x-queue-type': row.type },
});

export const exchangeDefinition = (vhost: string, row: ReportRows['exchanges']) => ({
  ...declared(vhost, row),
  type: row.type,
  internal: row.internal,
});

export const exchangeView = (vhost: string, row: ReportRows['exchanges']) => ({
  ...exchangeDefinition(vhost, row),
  ...(row.policy !== null && { policy: row.policy }),
  ...(row.totals && {
    message_stats: {
      ...withRate('publish_in', row.totals.in, row.rates?.in),
      ...withRate('publish_out', row.totals.out, row.rates?.out),
    },
  }),
});

export function queueView(vhost: string, row: ReportRows['queues']) {
  const { counts, message_stats } = totalsOf([row]);
  const node = nodeName(row.node);
  const bytes = row.readyBytes + row.unackedBytes;
  const utilisation = row.consumers === 0 ? 0 : row.utilisation;
  const { members = [row.node], online = members } = row;
  return {
    ...queueDefinition(vhost, row),
    type: row.type,
    ...counts,
    message_stats,
    message_bytes: bytes,
    message_bytes_ready: row.readyBytes,
    message_bytes_unacknowledged: row.unackedBytes,
    message_bytes_persistent: row.durable ? bytes : 0,
    messages_persistent: row.durable ? row.ready + row.unacked : 0,
    memory: Math.round(row.memoryBytes),
    consumer_utilisation: utilisation,
    consumer_capacity: utilisation,
    single_active_consumer_tag: row.activeTag ?? null,
    messages_dlx: row.held,
    consumers: row.consumers,
    exclusive: row.exclusive,
    state: 'running',
    node,
    ...(row.type !== 'classic' && { leader: node, members: members.map(nodeName), online: online.map(nodeName) }),
    ...(row.type === 'quorum' && { delivery_limit: row.deliveryLimit < 0 ? 'unlimited' : row.deliveryLimit }),
    policy: row.policy,
    operator_policy: row.operatorPolicy,
    effective_policy_definition: row.effectivePolicy,
  };
}

export const bindingDefinition = (vhost: string, row: ReportRows['bindings']) => ({
  source: row.source,
  vhost,
  destination: row.destination,
  destination_type: row.destinationType,
  routing_key: row.routingKey,
  arguments: row.arguments,
});

export const bindingView = (vhost: string, row: ReportRows['bindings']) => ({
  ...bindingDefinition(vhost, row),
  properties_key: row.key,
});

export const policyValue = ({ pattern, applyTo, definition, priority }: Policy) => ({
  pattern,
  'apply-to': applyTo,
  definition,
  priority,
});

export const policyView = (vhost: string, policy: Policy) => ({ vhost, name: policy.name, ...policyValue(policy) });

export function vhostDefinition({ name, description, tags, defaultQueueType }: Vhost) {
  const metadata = { description, tags, default_queue_type: defaultQueueType };
  return { name, description, tags, metadata };
}
