/** Lists the queues, exchanges or bindings of a virtual host for the admin API. */
import type { AmqpQuery, AmqpRows } from '../../../src/model/amqp/reports.ts';
import { REPLY_TO } from '../contract.ts';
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
  if (kind === 'bindings') return page(vhost.bindings, ({ args: _, ...row }) => row);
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
