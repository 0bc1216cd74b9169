/** The rights that AMQP's exchanges, queues and bindings need. */
import { denyMapping, onTopic } from '../../../src/core/access/indirect.ts';
import type { Action, Right, Security } from '../../../src/model/access/access.ts';
import { qualifiedName } from '../../../src/model/amqp/mapping.ts';
import type { Fault } from '../../../src/model/faults.ts';
import type { ExchangeArguments, QueueArguments } from '../../../src/protocols/amqp/arguments.ts';
import type { Binding } from '../../../src/protocols/amqp/matchers.ts';
import type { Source } from './sources.ts';

interface Declared<Arguments> {
  readonly name: string;
  readonly args: Arguments;
}

/** Names a step of a route that needs the rights of a recorded user. It is the JSON of {@link LinkParts}, and is stored. */
export type Link = string;
export type LinkParts =
  | readonly [kind: 'binding', id: string]
  | readonly [kind: 'alternate', exchange: string, alternate: string]
  | readonly [kind: 'mapping', topic: string, exchange: string];

export const linkOf = (...parts: LinkParts): Link => JSON.stringify(parts);
export const isMappingLink = (link: Link): boolean => link.startsWith('["mapping"');

export const rightOn = (action: Action, type: 'queue' | 'exchange', vhost: string, name: string): Right => ({
  action,
  type,
  name: qualifiedName(vhost, name || 'amq.default'),
});

/** The topic of a mapped exchange needs an allow rule, and that of a virtual host does not. */
export const topicRight = (action: Action, { topicName, exchange }: Source): Right =>
  onTopic(action, topicName, exchange === null);

export const publishRights = (target: Source, exchange: string): Right[] => [
  rightOn('write', 'exchange', target.vhost, exchange),
  topicRight('write', target),
];

/** Checks the user who has mapped an exchange to its topic. */
export const denySource = (
  security: Security,
  { topic, vhost, exchange }: Source,
  direction: 'store' | 'publish',
): Fault | null =>
  exchange === null || !security.enabled
    ? null
    : denyMapping(security, security.topic(topic), direction, rightOn('read', 'exchange', vhost, exchange));

/** A queue holds only references, so the right on a mapped topic is checked when a message leaves the queue. */
export const bindingRights = (vhost: string, { source, destinationType, destination }: Binding): Right[] => [
  rightOn('read', 'exchange', vhost, source),
  rightOn('write', destinationType, vhost, destination),
];

export const alternateRights = (vhost: string, { name, args }: Declared<ExchangeArguments>): Right[] => [
  rightOn('read', 'exchange', vhost, name),
  rightOn('write', 'exchange', vhost, args['alternate-exchange'] ?? ''),
];

export const deadLetterRights = (target: Source, name: string, args: QueueArguments): Right[] => [
  rightOn('read', 'queue', target.vhost, name),
  ...publishRights(target, args['x-dead-letter-exchange'] ?? ''),
];
