/** Makes a channel's next declarations ahead of the messages between them, as far as that changes no message's fate. */
import { AmqpError } from '../../../src/protocols/amqp/errors.ts';
import { createMatcher } from '../../../src/protocols/amqp/matchers.ts';
import { copyKeysOf } from '../../../src/protocols/amqp/properties.ts';
import type { Declaration, Publish, Upcoming } from '../contract.ts';
import type { Client } from './client.ts';
import { queuesByKey } from './destinations.ts';
import type { Publishing } from './publishing.ts';
import { bindingOf, dependsOnRouting, executeTopology, withoutLineEnds } from './topology.ts';
import type { VirtualHost } from './virtual-host.ts';

/** Returns how many it has made. All earlier records must be routed. */
export function anticipate(client: Client, publishing: Publishing, upcoming: readonly Upcoming[]): number {
  const { vhost } = client;
  const passed: Publish[] = [];
  let count = 0;
  try {
    for (const next of upcoming) {
      if ('message' in next) {
        publishing.validate(next.message, next.bodyBytes);
        passed.push(next.message);
        continue;
      }
      const command = withoutLineEnds(vhost, { op: 'topology', method: next, serverNamed: false });
      const method = command.method as Declaration;
      if (dependsOnRouting(vhost, command) && passed.some((message) => mayReroute(vhost, method, message))) break;
      executeTopology(client, command);
      count++;
    }
  } catch (error) {
    // The channel meets the error in its turn, and executes nothing after it.
    if (!(error instanceof AmqpError)) throw error;
  }
  return count;
}

/** Whether the message may reach other queues once the declaration has created its object. */
function mayReroute(vhost: VirtualHost, method: Declaration, { 1: exchange, 2: key, 3: headers }: Publish): boolean {
  if (copyKeysOf(headers).length > 0) return true;
  if (exchange === '') return method.name === 'queue.declare' && method.queue === key;
  if (queuesByKey(vhost, exchange, key) === null) return true;
  if (!('routingKey' in method) || method.exchange !== exchange) return false;
  const matcher = createMatcher(vhost.exchange(exchange).definition.type);
  let matches = false;
  matcher.add(bindingOf(method));
  matcher.match([key], headers, () => {
    matches = true;
  });
  return matches;
}
