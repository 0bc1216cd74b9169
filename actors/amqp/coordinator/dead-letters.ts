/** Decides whether a queue may dead-letter a message, and builds the record for its dead-letter exchange. */
import { denyIndirect } from '../../../src/core/access/indirect.ts';
import { storageRefusal } from '../../../src/model/budgets/app-storage.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { NewMessage, StoredMessage } from '../../../src/model/message.ts';
import { keepsDeadLetters } from '../../../src/protocols/amqp/arguments.ts';
import { recordDeath } from '../../../src/protocols/amqp/deaths.ts';
import type { DeadLetter } from '../../queue-coordinator/extension.ts';
import { deadLetterRights, denySource, topicRight } from './rights.ts';
import type { Role } from './role.ts';
import { addressedTo, exchangeOf, routingKeyOf } from './sources.ts';
import type { DeadLetterSource } from './virtual-host.ts';

const NOT_AGREED = fault('UNAVAILABLE', 'not all coordinators follow the topic of the dead-letter exchange yet');

export function denyDeadLetter(
  role: Role,
  { terms: { name, args }, runAs }: DeadLetterSource,
  message: StoredMessage,
): Fault | null {
  const { sources, security, host } = role.environment;
  const target = sources.targetOf(role.vhost.name, args['x-dead-letter-exchange'] ?? '');
  if (target === undefined) return keepsDeadLetters(args) ? NOT_AGREED : null;
  if (target.exchange !== null && !role.isAgreed(target.topic)) return NOT_AGREED;
  const rights = [topicRight('read', sources.latestOf(message.topic)), ...deadLetterRights(target, name, args)];
  return (
    denyIndirect(security, runAs, rights) ??
    denySource(security, target, 'store') ??
    storageRefusal(host.init.metadata.documents, target.topicName, true)
  );
}

/** Null if the exchange does not exist, unless the queue keeps its dead letters until it does. */
export function deadLetterOf(
  { vhost, environment: { host, sources } }: Role,
  { terms: { name, args } }: DeadLetterSource,
  { message, reason }: DeadLetter,
): NewMessage | null {
  const { 'x-dead-letter-exchange': exchange, 'x-dead-letter-routing-key': newKey } = args;
  // The queue's settings may not have followed a changed policy yet.
  if (exchange === undefined) return null;
  const target = sources.targetOf(vhost.name, exchange);
  const isKept = keepsDeadLetters(args);
  if (target === undefined || !(isKept || vhost.exchanges.has(exchange))) return null;
  const source = sources.latestOf(message.topic);
  const routingKey = routingKeyOf(source, message);
  const headers = recordDeath(message, host.topics, {
    queue: name,
    reason,
    exchange: exchangeOf(source, message),
    routingKey,
    replacesKey: newKey !== undefined,
    isKept,
    now: host.context.now(),
  });
  return addressedTo(target, exchange, newKey ?? routingKey)(headers, message.value);
}
