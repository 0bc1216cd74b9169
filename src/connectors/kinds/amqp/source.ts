/** Consumes a queue of another AMQP broker, and acknowledges each message once it is committed here. */
import type { Message } from 'amqplib';
import { VHOST_TOPIC_MARK } from '../../../model/amqp/mapping.ts';
import { reasonOf } from '../../../protocols/amqp/errors.ts';
import { HEADER, readProperties } from '../../../protocols/amqp/properties.ts';
import { Reader } from '../../../protocols/amqp/wire.ts';
import { headerNumber, PROPERTY, textHeader } from '../../../records/properties.ts';
import type { RecordHeader } from '../../../records/record.ts';
import { integer } from '../../../settings/parsers.ts';
import {
  defineSource,
  type InboundMessage,
  type OptionsOf,
  optional,
  required,
  type SourceContext,
} from '../../kind.ts';
import { Intake, messageBytesMax } from '../brokers/intake.ts';
import { Lifetime } from '../brokers/lifetime.ts';
import { checkConnection, connectionOptions } from '../brokers/options.ts';
import { checkAmqpUrl, connectAmqp, shortName } from './connection.ts';
import { StreamPosition } from './stream-position.ts';

const OPTIONS = {
  ...connectionOptions('amqp', 'amqps'),
  queue: required(shortName),
  prefetch: optional(integer(1, 10_000), 500),
};

export const amqpSource = defineSource({
  options: OPTIONS,
  check: (options, refuse) => checkConnection(options, refuse),
  checkUrl: (options) => checkAmqpUrl(options),
  async run(options, context) {
    const { amqpExchange } = await context.findTopic(context.topic as string);
    if (amqpExchange === VHOST_TOPIC_MARK)
      throw new Error(
        `topic ${context.topic} drops messages that match no queue; store them in another, and add a connector to amqp`,
      );
    // AMQP cannot ask for a queue's type, but a queue that is no stream refuses or ignores an offset.
    await consume(options, context, true)
      .catch((error) => {
        if (!String(error?.message).includes('x-stream-offset')) throw error;
        return consume(options, context, false);
      })
      .catch((error) => {
        if (!(error instanceof Obstacle)) throw error;
        context.direct.stall(error.message);
        return new Lifetime().until(context.signal);
      });
  },
});

/**
 * A message that cannot be stored. The shovel hands it back and stays disconnected, because a quorum queue drops a message
 * that has been delivered too often, and RabbitMQ closes a channel that holds one for too long.
 */
class Obstacle extends Error {}

async function consume(
  options: OptionsOf<typeof OPTIONS>,
  context: SourceContext,
  mayBeStream: boolean,
): Promise<void> {
  const { queue } = options;
  const bytesMax = await messageBytesMax(context, context.topic as string);
  const connection = await connectAmqp(options, context.name, bytesMax);
  const { channel, lifetime } = connection;
  let position: StreamPosition | undefined;
  const intake = new Intake<Message>(context, lifetime, (messages, unstored) => {
    const [obstacle] = unstored;
    if (obstacle === undefined) {
      channel.ack(messages.at(-1) as Message, true);
      position?.stored(messages.at(-1) as Message);
      return;
    }
    for (const message of messages) if (!unstored.includes(message)) channel.ack(message);
    const last = messages[messages.indexOf(obstacle) - 1];
    if (last !== undefined) position?.stored(last);
    intake.close();
    lifetime.end(
      new Obstacle(
        `a message of ${connection.headerOf(obstacle).size} bytes is too large for its topic and for a dead letter, and waits in queue ${queue} of the other broker; raise the topic's batchBytesMax or remove the message there, and pause and resume the connector`,
      ),
    );
  });
  const receive = (message: Message | null): void => {
    if (message === null) lifetime.end(new Error(`the broker cancelled the consumer; queue ${queue} may be deleted`));
    else if (position?.isNew(message) === false) channel.ack(message);
    else {
      const { size, properties } = connection.headerOf(message);
      const excess = size > bytesMax ? `the message has ${size} bytes; the limit is ${bytesMax}` : undefined;
      intake.add({ ...inbound(message, properties, context), excess, canWait: true }, message);
    }
    if (intake.isFull) intake.whenRoom(connection.pause());
  };
  try {
    if (mayBeStream) position = await StreamPosition.load(context, queue, lifetime);
    await lifetime.within(channel.prefetch(options.prefetch));
    await lifetime.within(channel.consume(queue, receive, { arguments: position?.consumeArguments }));
    position?.follow(() => channel.prefetch(options.prefetch));
    context.connected();
    await lifetime.until(context.signal);
    await intake.finish();
  } finally {
    await Promise.all([connection.close(), position?.close()]);
  }
}

/** Properties that this broker would refuse from a client are kept in their wire format. */
function headersOf(properties: Buffer): RecordHeader[] {
  try {
    return readProperties(new Reader(properties));
  } catch (error) {
    return [{ key: 'amqp.properties', value: properties }, textHeader('amqp.error', reasonOf(error).replyText)];
  }
}

function inbound({ fields, content }: Message, properties: Buffer, context: SourceContext): InboundMessage {
  const headers = headersOf(properties);
  const expiration = headerNumber(headers, HEADER.expiration);
  if (expiration !== undefined) headers.push(textHeader(PROPERTY.expiresAt, context.now() + expiration));
  return { key: fields.routingKey, value: content, headers };
}
