/** Refuses what would drop the messages of a protected AMQP queue. */
import type { Policy } from '../../../src/model/amqp/management.ts';
import { protectedAmqpQueue } from '../../../src/model/operations/protection.ts';
import { QUEUE_DEFAULTS } from '../../../src/model/queues/queue.ts';
import { queueLosses } from '../../../src/model/queues/queue-losses.ts';
import { type QueueArguments, queueSettingsOf } from '../../../src/protocols/amqp/arguments.ts';
import { AmqpError } from '../../../src/protocols/amqp/errors.ts';
import type { AmqpQueue, VirtualHost } from './virtual-host.ts';

/** @param consequence such as "it cannot be deleted". */
export function checkUnprotected(vhost: VirtualHost, { args, definition }: AmqpQueue, consequence: string): void {
  if (args['x-protected'])
    throw new AmqpError(
      'PRECONDITION_FAILED',
      protectedAmqpQueue(vhost.describe('queue', definition.name), consequence),
    );
}

const settingsOf = (args: QueueArguments) => ({ ...QUEUE_DEFAULTS, ...queueSettingsOf(args, 'dead-letters') });

/**
 * Returns the policy to store, which keeps the protection of the one that it replaces unless it names that key.
 * @param given null deletes the policy.
 */
export function withProtection<Given extends Policy>(
  vhost: VirtualHost,
  name: string,
  operator: boolean,
  given: Given | null,
): Given | null {
  const protects = vhost.policies.get(name, operator)?.definition.protected === true;
  if (protects && given === null)
    throw new AmqpError(
      'PRECONDITION_FAILED',
      `policy '${name}' protects queues; first set its key protected to false`,
    );
  const policy = protects && given ? { ...given, definition: { protected: true, ...given.definition } } : given;
  const policies = vhost.policies.with(name, operator, policy);
  for (const queue of vhost.queues.values()) {
    if (!queue.args['x-protected']) continue;
    const after = vhost.argumentsOf(queue.definition, policies);
    const [loss] = queueLosses(settingsOf(queue.args), settingsOf(after));
    if (loss !== undefined) checkUnprotected(vhost, queue, `no policy may drop ${loss}`);
  }
  return policy;
}
