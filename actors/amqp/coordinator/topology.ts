/** The methods of the classes `exchange` and `queue`. */

import { addDeclarer } from '../../../src/core/access/indirect.ts';
import { findVhost } from '../../../src/model/amqp/vhosts.ts';
import {
  checkEquivalent,
  checkSupported,
  exchangeArguments,
  OPTIONAL_ON_REDECLARE,
  type QueueArguments,
  queueArguments,
  replicasOf,
  routingTypeOf,
} from '../../../src/protocols/amqp/arguments.ts';
import { AmqpError } from '../../../src/protocols/amqp/errors.ts';
import { tableToJson } from '../../../src/protocols/amqp/json.ts';
import { type Binding, bindingId, checkBinding } from '../../../src/protocols/amqp/matchers.ts';
import type { Method } from '../../../src/protocols/amqp/methods.ts';
import { type Overtaken, REPLY_TO, type Sent, type TopologyCommand, type TopologyMethod } from '../contract.ts';
import type { Client } from './client.ts';
import { queuesByKey } from './destinations.ts';
import { checkUnprotected } from './protection.ts';
import { alternateRights, bindingRights, deadLetterRights } from './rights.ts';
import type { QueueAction } from './sync.ts';
import type { QueueCounts } from './traffic.ts';
import {
  type AmqpQueue,
  countsOf,
  declarerOf,
  type ExchangeDefinition,
  isLocal,
  type QueueDefinition,
  type VirtualHost,
} from './virtual-host.ts';

/**
 * Asks for the counts of a secondary's queue. The method is then executed again, with the {@link Inspected} result. For a
 * local queue, it asks only for another attempt.
 */
export interface Inspection {
  readonly queue: AmqpQueue;
  readonly action: QueueAction;
}

export interface Inspected extends QueueCounts {
  readonly queue: AmqpQueue;
  /** The queue's `arrivals` before it was counted. */
  readonly arrivals: number;
}

type BindMethod = Extract<TopologyMethod, { routingKey: string }>;

/** The fixed memory charge of a definition covers this much. */
const DECLARED_BYTES_MAX = 768;
const LINE_ENDS = /[\r\n]/g;

/** Removes CR and LF from names, as RabbitMQ does. A queue or exchange of an earlier release may have them. */
export function withoutLineEnds({ queues, exchanges }: VirtualHost, command: TopologyCommand): TopologyCommand {
  let { method } = command;
  for (const field of ['queue', 'exchange', 'destination']) {
    const name = (method as unknown as Record<string, string>)[field] ?? '';
    const stripped = name.replace(LINE_ENDS, '');
    if (stripped !== name && !(field === 'queue' ? queues : exchanges).has(name))
      method = { ...method, [field]: stripped };
  }
  return method === command.method ? command : { ...command, method };
}

/**
 * Whether all earlier records must be routed first. A repeated declaration changes nothing, and its count already
 * includes the confirmed messages and those of its own connection.
 */
export function dependsOnRouting(vhost: VirtualHost, { method, serverNamed, overtakes }: TopologyCommand): boolean {
  if (overtakes !== undefined) return false;
  if (method.name === 'exchange.declare') return !vhost.exchanges.has(method.exchange);
  if (method.name === 'queue.declare') return method.passive || !(serverNamed || vhost.queues.has(method.queue));
  if (method.name !== 'queue.bind' && method.name !== 'exchange.bind') return true;
  return !vhost.bindings.has(bindingId(bindingOf(method)));
}

export function bindingOf(method: BindMethod): Binding {
  const { exchange: source, routingKey, args } = method;
  const [destinationType, destination] =
    'queue' in method ? (['queue', method.queue] as const) : (['exchange', method.destination] as const);
  return { source, destinationType, destination, routingKey, args };
}

/** Returns the reply, or throws an {@link AmqpError}. Null tells a method that overtakes messages to wait for them. */
export function executeTopology(
  client: Client,
  { method, serverNamed, overtakes, undo }: TopologyCommand,
  inspected?: Inspected,
): Method | Inspection | null {
  if (overtakes !== undefined && dependsOnRouting(client.vhost, { op: 'topology', method, serverNamed })) return null;
  switch (method.name) {
    case 'exchange.declare':
      checkNotDefault(method.exchange);
      if (method.passive) {
        client.require('describe', 'exchange', method.exchange);
        client.vhost.exchange(method.exchange);
      } else declareExchange(client, method);
      return { name: 'exchange.declare-ok' };
    case 'exchange.delete':
      deleteExchange(client, method);
      return { name: 'exchange.delete-ok' };
    case 'queue.declare':
      if (overtakes !== undefined) return answerAhead(client, method, overtakes, inspected);
      return answerDeclare(client, method, serverNamed, inspected);
    case 'queue.delete':
      return deleteQueue(client, method, undo, inspected);
    case 'queue.purge':
      return purgeQueue(client, method, undo, inspected);
    default:
      changeBinding(client, method);
      return { name: `${method.name}-ok` };
  }
}

function checkNotDefault(exchange: string): void {
  if (exchange === '') throw new AmqpError('ACCESS_REFUSED', 'operation not permitted on the default exchange');
}

function checkNotReserved(type: string, name: string): void {
  if (name.startsWith('amq.'))
    throw new AmqpError('ACCESS_REFUSED', `${type} name '${name}' contains reserved prefix 'amq.*'`);
}

function comparable(definition: ExchangeDefinition | QueueDefinition): Record<string, unknown> {
  const { durable, autoDelete, args } = definition;
  const own = 'type' in definition ? { type: definition.type, internal: definition.internal } : {};
  return { ...own, durable, auto_delete: autoDelete, ...args };
}

function declareExchange(client: Client, method: Method<'exchange.declare'>): void {
  const { vhost, runAs } = client;
  const { exchange: name, type, durable, autoDelete, internal } = method;
  const subject = vhost.describe('exchange', name);
  client.require('create', 'exchange', name);
  const definition = { name, type, durable, autoDelete, internal, args: exchangeArguments(type, method.args, subject) };
  const existing = vhost.exchanges.get(name);
  if (existing !== undefined) {
    checkEquivalent(subject, comparable(definition), comparable(existing.definition));
    const rights = 'alternate-exchange' in definition.args ? alternateRights(vhost.name, definition) : [];
    const declarers = addDeclarer(client.environment.security, existing.definition.runAs, runAs, rights);
    if (declarers !== undefined) vhost.assign({ exchange: name }, declarers);
    return;
  }
  checkNotReserved('exchange', name);
  const alternate = definition.args['alternate-exchange'];
  if (alternate !== undefined) {
    client.require('read', 'exchange', name);
    client.require('write', 'exchange', alternate);
  }
  vhost.createExchange({ ...definition, ...declaredArgsOf(method.args), ...(runAs && { runAs }) });
  if (durable) client.audit(method.name, 'exchange', name);
}

/** Throws if a purge or a deletion is refused, apart from its conditions `ifEmpty` and `ifUnused`. */
export function checkRemoval(client: Client, method: TopologyMethod): void {
  if (method.name === 'exchange.delete') {
    checkNotDefault(method.exchange);
    checkNotReserved('exchange', method.exchange);
    client.require('delete', 'exchange', method.exchange);
  } else if (method.name === 'queue.delete') {
    client.require('delete', 'queue', method.queue);
    // This throws for the exclusive queue of another connection.
    if (client.vhost.queues.has(method.queue))
      checkUnprotected(client.vhost, client.queue(method.queue), 'it cannot be deleted');
  } else if (method.name === 'queue.purge') {
    client.require('read', 'queue', method.queue);
    if (client.queue(method.queue).isStream)
      throw new AmqpError('NOT_IMPLEMENTED', 'queue.purge not supported by stream queues');
    checkUnprotected(client.vhost, client.queue(method.queue), 'it cannot be purged');
  }
}

function deleteExchange(client: Client, method: Method<'exchange.delete'>): void {
  const { vhost } = client;
  const name = method.exchange;
  checkRemoval(client, method);
  const exchange = vhost.exchanges.get(name);
  if (exchange === undefined) return;
  if (method.ifUnused && exchange.outgoing.size > 0)
    throw new AmqpError('PRECONDITION_FAILED', `${vhost.describe('exchange', name)} in use`);
  vhost.deleteExchange(exchange);
  if (exchange.definition.durable) client.audit(method.name, 'exchange', name);
}

function answerDeclare(
  client: Client,
  method: Method<'queue.declare'>,
  serverNamed: boolean,
  inspected?: Inspected,
): Method | Inspection {
  const name = method.queue;
  const exists = client.vhost.queues.has(name);
  const reply = (messageCount: number, consumerCount: number): Method => ({
    name: 'queue.declare-ok',
    queue: name,
    messageCount,
    consumerCount,
  });
  // An RPC server declares a reply address to learn whether the caller is still there.
  const isReplyAddress = name.startsWith(REPLY_TO);
  if (name === REPLY_TO || (isReplyAddress && exists)) return reply(0, 1);
  if (!isReplyAddress) client.require(method.passive ? 'describe' : 'create', 'queue', name);
  const queue = method.passive || isReplyAddress ? client.queue(name) : declareQueue(client, method, serverNamed);
  if (isLocal(queue)) {
    client.vhost.touch(queue);
    return reply(queue.handle.ready, queue.consumers.size);
  }
  if (!exists) return reply(0, 0);
  return inspected?.queue === queue ? reply(inspected.ready, inspected.consumers) : { queue, action: 'touch' };
}

/** How many of the messages reach the queue. NaN if their keys do not tell. */
function countRouted(vhost: VirtualHost, sent: readonly Sent[], queue: string): number {
  let total = 0;
  for (const [exchange, routingKey, count] of sent) {
    const queues = queuesByKey(vhost, exchange, routingKey);
    if (queues === null) return Number.NaN;
    if (queues.has(queue)) total += count;
  }
  return total;
}

function answerAhead(
  client: Client,
  method: Method<'queue.declare'>,
  overtaken: Overtaken,
  inspected?: Inspected,
): Method | Inspection | null {
  const queue = client.vhost.queues.get(method.queue);
  const count = (sent: readonly Sent[] = []): number => countRouted(client.vhost, sent, method.queue);
  const pending = overtaken.pending + count(overtaken.routed?.pending);
  const expected = (overtaken.expected ?? Number.NaN) + count(overtaken.routed?.expected);
  if (queue === undefined || Number.isNaN(pending)) return null;
  const result = answerDeclare(client, method, false, inspected);
  if (!('messageCount' in result) || pending === 0) return result;
  const ready = result.messageCount;
  if ((queue.handle?.credit ?? inspected?.credit ?? 0) >= ready + pending) return result;
  const { args } = queue;
  const onlyGrows =
    (args['x-message-ttl'] ?? args['x-max-age'] ?? args['x-max-length'] ?? args['x-max-length-bytes']) === undefined;
  // Another client has changed the queue if the expected count is out of this range.
  const isExpected = expected >= ready && expected <= ready + pending;
  return onlyGrows && isExpected && queue.consumers.size + (inspected?.consumers ?? 0) === 0
    ? ({ ...result, messageCount: expected } as Method)
    : null;
}

/** Keeps the arguments as they were given, for the management API. */
function declaredArgsOf(args: Uint8Array): { declaredArgs?: string } {
  return args.length === 0 || args.length > DECLARED_BYTES_MAX
    ? {}
    : { declaredArgs: JSON.stringify(tableToJson(args)) };
}

/** As in RabbitMQ, the virtual host's default applies only to queues that can have any type. */
function defaultTypeOf({ vhost, environment }: Client, existing: AmqpQueue | undefined, canHaveAny: boolean) {
  const { defaultQueueType = 'classic' } =
    findVhost(environment.options, environment.metadata.documents, vhost.name) ?? {};
  return canHaveAny && existing?.args['x-queue-type'] !== 'classic' ? defaultQueueType : 'classic';
}

function declareQueue(client: Client, method: Method<'queue.declare'>, serverNamed: boolean): AmqpQueue {
  const { queue: name, exclusive, autoDelete } = method;
  const subject = client.vhost.describe('queue', name);
  if (!serverNamed) checkNotReserved('queue', name);
  if (name === '') throw new AmqpError('PRECONDITION_FAILED', 'a queue name must not consist of line ends');
  const durable = method.durable && !exclusive;
  const existing = client.vhost.queues.get(name);
  const args = queueArguments(
    method.args,
    subject,
    defaultTypeOf(client, existing, durable && !autoDelete && !serverNamed),
  );
  const definition = { name, durable, autoDelete, args, owner: exclusive ? client.connection : null };
  if (args['x-protected'] && (!durable || autoDelete || 'x-expires' in args))
    throw new AmqpError(
      'PRECONDITION_FAILED',
      `protected ${subject} must be durable, and not exclusive, auto-delete or expiring`,
    );
  if (existing !== undefined) return redeclareQueue(client, existing, definition);
  checkSupported(method.args, subject);
  checkReplicas(client, replicasOf(method.args, subject), subject);
  if (args['x-queue-type'] !== 'classic' && (!durable || autoDelete || serverNamed))
    throw new AmqpError(
      'PRECONDITION_FAILED',
      `${args['x-queue-type']} ${subject} must be durable, and not exclusive, auto-delete or server-named`,
    );
  if (args['x-dead-letter-exchange'] !== undefined) {
    client.require('read', 'queue', name);
    client.require('write', 'exchange', args['x-dead-letter-exchange']);
  }
  const queue = client.createQueue({ ...definition, ...declaredArgsOf(method.args) });
  if (durable) client.audit(method.name, 'queue', name);
  return queue;
}

function redeclareQueue(client: Client, existing: AmqpQueue, definition: QueueDefinition): AmqpQueue {
  const { vhost } = client;
  const { name, args } = definition;
  const current = existing.definition;
  if (current.owner !== definition.owner) throw client.locked(name);
  const completed = (own: QueueArguments, other: QueueArguments): QueueArguments => ({
    ...Object.fromEntries(OPTIONAL_ON_REDECLARE.filter((key) => key in other).map((key) => [key, other[key]])),
    ...own,
  });
  // The protection changes only by name.
  const isProtected = args['x-protected'] ?? current.args['x-protected'];
  const protection = isProtected !== undefined && { 'x-protected': isProtected };
  const merged = { ...completed(current.args, args), ...protection };
  if (existing.args['x-protected'] && isProtected === false) client.require('delete', 'queue', name);
  checkEquivalent(
    vhost.describe('queue', name),
    comparable({ ...definition, args: { ...completed(args, current.args), ...protection } }),
    comparable({ ...current, args: merged }),
  );
  if (isProtected !== current.args['x-protected'])
    client.audit('queue.declare', 'queue', name, { action: isProtected ? 'set protection' : 'remove protection' });
  if ([...OPTIONAL_ON_REDECLARE, 'x-protected' as const].some((key) => merged[key] !== current.args[key]))
    vhost.redefineQueue(existing, merged, client.targetOf(null).topicName);
  const exchange = args['x-dead-letter-exchange'];
  const rights = exchange === undefined ? [] : deadLetterRights(client.targetOf(exchange), name, args);
  const declarers = addDeclarer(client.environment.security, declarerOf(existing), client.runAs, rights);
  if (declarers !== undefined) vhost.assignQueue(existing, declarers);
  return existing;
}

/** A queue has the replicas of its virtual host's topic. As in RabbitMQ, a request is capped at the number of nodes. */
function checkReplicas(client: Client, wanted: number, subject: string): void {
  const { host, metadata } = client.environment;
  const { topic, topicName } = client.targetOf(null);
  const [log] = wanted > 1 && metadata.clustered ? (host.topics.get(topic)?.partitions ?? []) : [];
  const replicas = log === undefined ? wanted : (metadata.cluster.groupOf(log)?.replicas.length ?? wanted);
  if (replicas >= wanted || replicas >= metadata.cluster.members.filter(({ state }) => state === 'active').length)
    return;
  throw new AmqpError(
    'PRECONDITION_FAILED',
    `${subject} asks for ${wanted} replicas, but its topic ${topicName} has ${replicas}`,
  );
}

function deleteQueue(
  client: Client,
  method: Method<'queue.delete'>,
  undo?: string,
  inspected?: Inspected,
): Method | Inspection {
  const { vhost } = client;
  const name = method.queue;
  checkRemoval(client, method);
  if (!vhost.queues.has(name)) return { name: 'queue.delete-ok', messageCount: 0 };
  const queue = client.queue(name);
  const counts = isLocal(queue) ? countsOf(queue) : inspected?.queue === queue ? inspected : undefined;
  if (counts === undefined) return { queue, action: 'count' };
  const hasGrown = counts === inspected && queue.arrivals > inspected.arrivals;
  const hasWithheld = counts === inspected ? inspected.hasWithheld : client.primary.withheld.has(name);
  if (method.ifEmpty && (counts.ready > 0 || hasGrown || hasWithheld || client.primary.held.waiting.has(name)))
    throw new AmqpError('PRECONDITION_FAILED', `${vhost.describe('queue', name)} not empty`);
  if (method.ifUnused && counts.consumers > 0)
    throw new AmqpError('PRECONDITION_FAILED', `${vhost.describe('queue', name)} in use`);
  vhost.deleteQueue(queue, undo);
  if (queue.definition.durable) client.audit(method.name, 'queue', name, { details: { undo, dropped: counts.ready } });
  return { name: 'queue.delete-ok', messageCount: counts.ready };
}

function purgeQueue(
  client: Client,
  method: Method<'queue.purge'>,
  undo?: string,
  inspected?: Inspected,
): Method | Inspection {
  // A purge that a secondary has done is not refused afterwards.
  if (inspected === undefined || inspected.queue !== client.vhost.queues.get(method.queue))
    checkRemoval(client, method);
  const queue = client.queue(method.queue);
  if (queue.handle?.preparePurge() === false) return { queue, action: 'purge' };
  if (queue.handle !== null) client.environment.host.keep(queue.handle, undo, false);
  const messageCount = queue.handle?.purge() ?? (inspected?.queue === queue ? inspected.ready : undefined);
  if (messageCount === undefined) return { queue, action: 'purge' };
  client.primary.held.drop(method.queue);
  if (queue.definition.durable)
    client.audit(method.name, 'queue', method.queue, {
      details: { undo: messageCount > 0 ? undo : undefined, dropped: messageCount },
    });
  return { name: 'queue.purge-ok', messageCount: messageCount + client.primary.withheld.drop('queue', method.queue) };
}

function changeBinding(client: Client, method: BindMethod): void {
  const { vhost } = client;
  const binding = bindingOf(method);
  const { source, destinationType, destination } = binding;
  checkNotDefault(source);
  checkNotDefault(destination);
  client.require('write', destinationType, destination);
  client.require('read', 'exchange', source);
  if (method.name.endsWith('.unbind')) {
    if (destinationType === 'queue' && vhost.queues.has(destination)) client.queue(destination);
    vhost.unbind(binding);
    return;
  }
  const { definition } = vhost.exchange(source);
  if (destinationType === 'queue') client.queue(destination);
  else vhost.exchange(destination);
  checkBinding(routingTypeOf(definition), binding);
  const { runAs } = client;
  const existing = vhost.bindings.get(bindingId(binding));
  if (existing === undefined) vhost.bind({ ...binding, ...(runAs && { runAs }) });
  const declarers = addDeclarer(
    client.environment.security,
    existing?.runAs,
    runAs,
    bindingRights(vhost.name, binding),
  );
  if (declarers !== undefined) vhost.assign({ binding }, declarers);
}
