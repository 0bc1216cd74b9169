/** Lists the queues, exchanges or bindings of a virtual host for the admin API, and reviews their recorded users. */

import type { Review } from '../../../src/access/review.ts';
import { qualifiedName } from '../../../src/model/amqp/mapping.ts';
import type { AmqpQuery, AmqpRows } from '../../../src/model/amqp/reports.ts';
import { REPLY_TO } from '../contract.ts';
import { alternateRights, bindingRights, deadLetterRights } from './rights.ts';
import type { Sources } from './sources.ts';
import type { VirtualHost } from './virtual-host.ts';

export function listTopology(
  vhost: VirtualHost | undefined,
  sources: Sources,
  { kind, search, offset, limit }: AmqpQuery,
) {
  const page = <Item>(all: ReadonlyMap<string, Item>, rowOf: (item: Item) => AmqpRows[keyof AmqpRows]) => {
    const keys = [...all.keys()]
      .filter((key) => key.toLowerCase().includes(search.toLowerCase()) && !key.startsWith(REPLY_TO))
      .sort();
    return { items: keys.slice(offset, offset + limit).map((key) => rowOf(all.get(key) as Item)), total: keys.length };
  };
  if (vhost === undefined) return { items: [], total: 0 };
  if (kind === 'bindings') return page(vhost.bindings, ({ args: _, runAs: __, ...row }) => row);
  if (kind === 'exchanges')
    return page(vhost.exchanges, ({ definition: { name, type, durable }, outgoing }) => ({
      name,
      type,
      durable,
      bindings: outgoing.size,
      topic: sources.targetOf(vhost.name, name)?.topicName ?? '',
    }));
  return page(vhost.queues, ({ definition: { name, args, durable, autoDelete, owner }, handle, consumers }) => ({
    name,
    type: args['x-queue-type'] ?? 'classic',
    durable,
    autoDelete,
    exclusive: owner !== null,
    ready: handle.ready,
    unacked: handle.report(0, []).leased,
    consumers: consumers.size,
  }));
}

export function reviewVirtualHost(review: Review, vhost: VirtualHost, sources: Sources): void {
  const named = (name: string): string => qualifiedName(vhost.name, name);
  for (const queue of vhost.queues.values()) {
    const { definition, handle } = queue;
    const exchange = definition.args['x-dead-letter-exchange'];
    const target = exchange === undefined ? undefined : sources.targetOf(vhost.name, exchange);
    const runAs =
      target && review.visit('queue', named(definition.name), handle.runAs, deadLetterRights(target, definition));
    if (runAs !== undefined) vhost.assignQueue(queue, runAs);
  }
  for (const { definition } of vhost.exchanges.values()) {
    if (definition.args['alternate-exchange'] === undefined) continue;
    const runAs = review.visit(
      'exchange',
      named(definition.name),
      definition.runAs,
      alternateRights(vhost.name, definition),
    );
    if (runAs !== undefined) vhost.assign({ exchange: definition.name }, runAs);
  }
  for (const binding of vhost.bindings.values()) {
    const runAs = review.visit(
      binding.destinationType,
      named(binding.destination),
      binding.runAs,
      bindingRights(vhost.name, binding),
    );
    if (runAs !== undefined) vhost.assign({ binding }, runAs);
  }
}
