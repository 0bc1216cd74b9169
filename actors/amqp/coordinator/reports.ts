/** Lists the queues, exchanges or bindings of a virtual host for the admin API, and reviews their recorded users. */

import { sortItems } from '../../../src/base/sort.ts';
import type { Review } from '../../../src/core/access/review.ts';
import { CLUSTER, type Principal, type Security } from '../../../src/model/access/access.ts';
import { qualifiedName } from '../../../src/model/amqp/mapping.ts';
import type { AmqpQuery, AmqpRows } from '../../../src/model/amqp/reports.ts';
import { ok, type Result } from '../../../src/model/faults.ts';
import type { Binding } from '../../../src/protocols/amqp/matchers.ts';
import { gather } from '../../messaging/gather.ts';
import { REPLY_TO } from '../contract.ts';
import type { Primary } from './primary.ts';
import { alternateRights, bindingRights, deadLetterRights, rightOn } from './rights.ts';
import type { Sources } from './sources.ts';
import { NO_COUNTS } from './sync.ts';
import { NO_STATISTICS, type QueueCounts } from './traffic.ts';
import { type AmqpQueue, type Exchange, isLocal, type VirtualHost } from './virtual-host.ts';

export type RemoteCounts = Map<AmqpQueue, QueueCounts | undefined>;

/** Tells whether a user may see a queue or exchange. Without a user, all are visible but those of direct replies. */
export function visibleTo(security: Security, principal: Principal | undefined, vhost: string) {
  const seesAll = principal === undefined || security.authorize(principal, 'describe', CLUSTER) === null;
  return (type: 'queue' | 'exchange', name: string): boolean =>
    !name.startsWith(REPLY_TO) &&
    (seesAll || security.authorize(principal, 'describe', rightOn('describe', type, vhost, name)) === null);
}

export const seesBinding = (sees: ReturnType<typeof visibleTo>, binding: Binding): boolean =>
  sees('exchange', binding.source) && sees(binding.destinationType, binding.destination);

export function listTopology(
  primary: Primary | undefined,
  { kind, principal, search, sort, offset, limit }: AmqpQuery,
  respond: (page: Result<{ items: readonly AmqpRows[keyof AmqpRows][]; total: number }>) => void,
): void {
  if (primary === undefined) {
    respond(ok({ items: [], total: 0 }));
    return;
  }
  const { vhost, environment } = primary;
  const sees = visibleTo(environment.security, principal, vhost.name);
  let total = 0;
  /** A sorted list needs the rows of all matches, and any other only those of the page. */
  const select = <Item>(all: ReadonlyMap<string, Item>, isVisible: (item: Item) => boolean): Item[] => {
    const keys = [...all.keys()]
      .filter((key) => key.toLowerCase().includes(search.toLowerCase()) && isVisible(all.get(key) as Item))
      .sort();
    total = keys.length;
    return (sort ? keys : keys.slice(offset, offset + limit)).map((key) => all.get(key) as Item);
  };
  const finish = (rows: readonly AmqpRows[keyof AmqpRows][]): void =>
    respond(ok({ items: sort ? sortItems(rows, sort).slice(offset, offset + limit) : rows, total }));
  if (kind === 'bindings') {
    const bindings = select(vhost.bindings, (one) => seesBinding(sees, one));
    finish(bindings.map(({ args: _, runAs: __, ...row }) => row));
  } else if (kind === 'exchanges') {
    const exchanges = select(vhost.exchanges, ({ definition }) => sees('exchange', definition.name));
    finish(exchanges.map((exchange) => exchangeRow(primary, exchange)));
  } else {
    const queues = select(vhost.queues, ({ definition }) => sees('queue', definition.name));
    countAll(primary, queues, (counts) =>
      counts.ok ? finish(queues.map((queue) => queueRow(vhost, queue, counts.value))) : respond(counts),
    );
  }
}

function exchangeRow({ vhost, environment }: Primary, { definition, outgoing }: Exchange): AmqpRows['exchanges'] {
  const { name, type, durable } = definition;
  const topic = environment.sources.targetOf(vhost.name, name)?.topicName ?? '';
  return { name, type, durable, bindings: outgoing.size, topic };
}

function queueRow(vhost: VirtualHost, queue: AmqpQueue, remote: RemoteCounts): AmqpRows['queues'] {
  const { name, args, durable, autoDelete, owner } = queue.definition;
  const counts = isLocal(queue) ? vhost.statisticsOf(queue) : (remote.get(queue) ?? NO_COUNTS);
  const { ready, unacked, consumers, statistics = NO_STATISTICS } = counts;
  const { published, delivered, acked } = statistics.rates;
  const rates = { published, delivered, acked };
  const type = args['x-queue-type'] ?? 'classic';
  return { name, type, durable, autoDelete, exclusive: owner !== null, ready, unacked, consumers, rates };
}

export function countAll(
  primary: Primary,
  queues: readonly AmqpQueue[],
  then: (counts: Result<RemoteCounts>) => void,
): void {
  const counts: RemoteCounts = new Map();
  const groups = primary.secondaries
    .map((log) => queues.filter(({ remote }) => remote?.at === log))
    .filter((group) => group.length > 0);
  const settle = gather<Result<unknown>>(groups.length, (results) =>
    then(results.find((result) => !result.ok) ?? ok(counts)),
  );
  for (const [index, group] of groups.entries())
    primary.inspect(group, 'count', (result) => {
      if (result.ok) for (const [at, queue] of group.entries()) counts.set(queue, result.value[at]);
      settle(index, result);
    });
}

export function reviewVirtualHost(review: Review, vhost: VirtualHost, sources: Sources): void {
  const named = (name: string): string => qualifiedName(vhost.name, name);
  for (const queue of vhost.queues.values()) {
    const { definition } = queue;
    const exchange = queue.args['x-dead-letter-exchange'];
    const target = exchange === undefined ? undefined : sources.targetOf(vhost.name, exchange);
    const runAs =
      target &&
      review.visit(
        'queue',
        named(definition.name),
        vhost.deadLetterUserOf(queue),
        deadLetterRights(target, definition.name, queue.args),
      );
    if (runAs === undefined) continue;
    const policy = vhost.deadLetterPolicyOf(queue);
    if (policy === undefined) vhost.assignQueue(queue, runAs);
    else vhost.assignPolicy(policy, runAs);
  }
  for (const { definition: declared, effective: definition } of vhost.exchanges.values()) {
    if (definition.args['alternate-exchange'] === undefined) continue;
    const runAs = review.visit(
      'exchange',
      named(definition.name),
      definition.runAs,
      alternateRights(vhost.name, definition),
    );
    if (runAs === undefined) continue;
    const policy =
      'alternate-exchange' in declared.args ? undefined : vhost.governorsOfExchange(declared.name).ordinary?.policy;
    if (policy === undefined) vhost.assign({ exchange: declared.name }, runAs);
    else vhost.assignPolicy(policy, runAs);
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
