/** Names the queues of this coordinator that a stored message reaches, for a trace. */
import type { StoredMessage } from '../../../src/model/message.ts';
import type { Whereabouts } from '../../../src/model/queues/trace.ts';
import { skipsQueue } from '../../../src/protocols/amqp/deaths.ts';
import { delayOf } from '../../../src/protocols/amqp/delays.ts';
import type { Addressee } from '../../queue-coordinator/extension.ts';
import { Primary } from './primary.ts';
import type { Role } from './role.ts';
import { fixedQueuesOf } from './routing.ts';
import { exchangeOf, routingKeysOf, type Source } from './sources.ts';

const IN_STREAM: Whereabouts = { state: 'unknown', reason: 'the consumers of a stream keep their own positions' };
const WITHHELD: Whereabouts = { state: 'unknown', reason: 'a right is missing on its route; see "acl delegations"' };

export function* addresseesOf(role: Role, source: Source, message: StoredMessage): Generator<Addressee> {
  const { vhost } = role;
  const { headers, timestamp } = message;
  const fixed = fixedQueuesOf(source, message);
  const reached = new Set(fixed);
  const withheld = new Set<string>();
  const delaying: string[] = [];
  if (fixed === undefined)
    vhost.route(exchangeOf(source, message), routingKeysOf(source, message), headers, {
      queue: (name, via) => (via.length === 0 ? reached : withheld).add(name),
      delayed: (exchange) => delayOf(headers) > 0 && delaying.push(exchange) > 0,
    });
  for (const { definition, args, handle, isStream, boundAt } of vhost.queuesById.values()) {
    const { name } = definition;
    const since =
      reached.has(name) && !skipsQueue(message, name, role.environment.host.topics)
        ? Math.max(boundAt, vhost.reroutedAt)
        : null;
    const recipient = { kind: 'amqp-queue', vhost: vhost.name, name } as const;
    const exchange = args['x-dead-letter-exchange'];
    const target = exchange === undefined ? undefined : role.environment.sources.targetOf(vhost.name, exchange);
    if (isStream) yield { recipient, queue: null, since, otherwise: IN_STREAM };
    else if (withheld.has(name) && since === null) yield { recipient, queue: handle, since: 0, otherwise: WITHHELD };
    else yield { recipient, queue: handle, since, deadLetterTopic: target?.topicName };
  }
  const until = timestamp + delayOf(headers);
  for (const name of role instanceof Primary ? delaying : [])
    yield {
      recipient: { kind: 'amqp-exchange', vhost: vhost.name, name },
      queue: null,
      since: 0,
      otherwise:
        until > role.environment.host.context.now()
          ? { state: 'delayed', until }
          : { state: 'unknown', reason: 'its delay has ended; trace the copy that was published then' },
    };
}
