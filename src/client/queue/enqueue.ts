/** Publishes through a queue, so that the publisher learns when its length limit refuses the message. */
import type { PartitionIndex } from '../../model/ids.ts';
import { CallboardError } from '../errors.ts';
import { type OutgoingMessage, refuseDeduplication, type Sent } from '../message.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { Topics } from '../topics.ts';
import { contentOf } from './content.ts';

export async function enqueue(
  connection: ReconnectingConnection,
  topics: Topics,
  name: string,
  message: OutgoingMessage,
  options: CallOptions,
): Promise<Sent> {
  const content = contentOf(message, connection.reporter);
  refuseDeduplication(message, 'a message for enqueue()');
  const { topic, partition, timestamp = connection.options.world.clock.now() } = message;
  return topics.using(topic, options, async ({ id }) => {
    const messages = [
      { ...content, topic: id, timestamp, ...(partition !== undefined && { partition: partition as PartitionIndex }) },
    ];
    const [outcome] = (await connection.call({ call: 'enqueue', queue: { name }, messages }, options)).outcomes;
    if (outcome === undefined || 'handle' in outcome)
      throw new CallboardError('BAD_FRAME', 'the enqueue response has no offset');
    if ('fault' in outcome) throw CallboardError.from(outcome.fault);
    return { topic, timestamp, ...outcome };
  });
}
