/** Validates declarations without a broker, by the rules of the coordinator that will get them. */
import type { AmqpChange, VhostRecord } from '../../model/amqp/management.ts';
import { checkSupported, exchangeArguments, queueArguments } from '../../protocols/amqp/arguments.ts';
import { AmqpError } from '../../protocols/amqp/errors.ts';
import { checkShort, tableFromJson } from '../../protocols/amqp/json.ts';
import { checkBinding } from '../../protocols/amqp/matchers.ts';
import { checkPolicy } from '../../protocols/amqp/policies.ts';
import { badRequest } from './errors.ts';

export { PREDECLARED_EXCHANGES } from '../../protocols/amqp/arguments.ts';

/**
 * @param sourceType the type of a binding's source exchange.
 * @throws ManagementError
 */
export function checkChange(change: AmqpChange, { defaultQueueType }: VhostRecord, sourceType = ''): void {
  try {
    if ('name' in change) checkShort('the name', change.name);
    if (change.change === 'policy') checkPolicy(change);
    else if (change.change === 'exchange') exchangeArguments(change.type, tableFromJson(change.arguments), 'it');
    else if (change.change === 'bind') {
      checkShort('the routing key', change.routingKey);
      checkBinding(sourceType, { ...change, args: tableFromJson(change.arguments) });
    } else if (change.change === 'queue') {
      checkSupported(tableFromJson(change.arguments), 'it');
      queueArguments(tableFromJson(change.arguments), 'it', defaultQueueType);
    }
  } catch (error) {
    throw error instanceof AmqpError ? badRequest(error.message) : error;
  }
}
