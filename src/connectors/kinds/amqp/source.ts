/** Consumes a queue of another AMQP broker, and acknowledges each message once it is committed here. */
import type { Message } from 'amqplib';
import { VHOST_TOPIC_MARK } from '../../../model/amqp/mapping.ts';
import { headerNumber, PROPERTY, textHeader } from '../../../model/properties.ts';
import type { RecordHeader } from '../../../model/record.ts';
import { reasonOf } from '../../../protocols/amqp/errors.ts';
import { HEADER, readProperties } from '../../../protocols/amqp/properties.ts';
import { Reader } from '../../../protocols/amqp/wire.ts';
import { integer } from '../../../settings/parsers.ts';
import { defineSource, type InboundMessage, optional, required, type SourceContext } from '../../kind.ts';
import { Intake } from '../brokers/intake.ts';
import { checkConnection, connectionOptions } from '../brokers/options.ts';
import { connectAmqp, shortName } from './connection.ts';

export const amqpSource = defineSource({
  options: {
    ...connectionOptions('amqp', 'amqps'),
    queue: required(shortName),
    prefetch: optional(integer(1, 10_000), 500),
  },
  check: (options, refuse) => checkConnection(options, refuse),
  async run(options, context) {
    const { amqpExchange } = await context.findTopic(context.topic as string);
    if (amqpExchange === VHOST_TOPIC_MARK)
      throw new Error(
        `topic ${context.topic} drops messages that match no queue; store them in another, and add a connector to amqp`,
      );
    const connection = await connectAmqp(options, context.name);
    const { channel, lifetime } = connection;
    const intake = new Intake<Message['fields']>(context, lifetime, (receipts) =>
      channel.ack({ fields: receipts.at(-1) } as Message, true),
    );
    const receive = (message: Message | null): void => {
      if (message === null)
        lifetime.end(new Error(`the broker cancelled the consumer; queue ${options.queue} may be deleted`));
      else intake.add(inbound(message, connection.rawPropertiesOf(message), context), message.fields);
      if (intake.isFull) intake.whenRoom(connection.pause());
    };
    try {
      await lifetime.within(channel.prefetch(options.prefetch));
      await lifetime.within(channel.consume(options.queue, receive));
      context.connected();
      await lifetime.until(context.signal);
      await intake.finish();
    } finally {
      await connection.close();
    }
  },
});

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
