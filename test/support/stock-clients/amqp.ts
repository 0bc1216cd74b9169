/** The AMQP client amqplib. The consumer declares the exchange and the queue. */
import { type Channel, type ChannelModel, type ConfirmChannel, connect } from 'amqplib';
import { asText, type ClientOptions, type Handler, RETRY_MS, type StockClient, splitAddress } from './client.ts';

export async function amqp(options: ClientOptions): Promise<StockClient> {
  const { addresses, tls, login, topic, group, timeoutMs, reconnects, onError } = options;
  let publisher: ConfirmChannel;
  /** Why the broker closed the publisher's channel. A failed confirm does not say. */
  let refusal: Error | undefined;
  let handler: Handler | undefined;
  async function setup(model: ChannelModel): Promise<void> {
    refusal = undefined;
    publisher = (await model.createConfirmChannel()).on('error', (error) => {
      refusal = error;
      onError(error);
    });
    if (handler) await subscribe(await model.createChannel(), options, handler);
  }

  let attempts = 0;
  function nextAddress() {
    const { host, port } = splitAddress(addresses[attempts++ % addresses.length] as string);
    return { hostname: host, port };
  }
  const target = {
    protocol: tls ? 'amqps' : 'amqp',
    ...nextAddress(),
    ...(login && { username: login.user, password: login.password }),
    ...options.amqp,
  };
  const maxRetries = reconnects ? Infinity : 0;
  const recovery = { initialDelay: RETRY_MS, maxDelay: RETRY_MS, initialMaxRetries: 0, maxRetries, setup };
  const connection = await connect(target, { ...tls, noDelay: true, timeout: timeoutMs, recovery });
  connection.on('error', onError).on('disconnect', onError);
  // amqplib takes one address, but reads it again for each attempt.
  connection.on('reconnect-scheduled', () => Object.assign(target, nextAddress()));
  return {
    send: ({ key = '', payload, headers }) =>
      new Promise<void>((resolve, reject) =>
        publisher.publish(topic, topic === '' ? group : key, payload, { headers, persistent: true }, (error) =>
          error ? reject(error) : resolve(),
        ),
      ).catch((error) => Promise.reject(refusal ?? error)),
    async consume(onMessage) {
      await subscribe(await connection.createChannel(), options, onMessage);
      handler = onMessage;
    },
    close: () => connection.close(),
  };
}

async function subscribe(channel: Channel, options: ClientOptions, onMessage: Handler): Promise<void> {
  const { topic: exchange, group: queue, isWorker, onError } = options;
  channel.on('error', onError);
  await channel.assertQueue(queue, isWorker ? { arguments: { 'x-queue-type': 'quorum' } } : {});
  if (exchange !== '') {
    await channel.assertExchange(exchange, 'topic');
    await channel.bindQueue(queue, exchange, '#');
  }
  await channel.prefetch(isWorker ? 1 : 200);
  await channel.consume(queue, async (message) => {
    if (message === null) return onError(new Error('the broker cancelled the consumer'));
    const { fields, content, properties } = message;
    await onMessage({ key: fields.routingKey, payload: content, headers: asText(properties.headers) });
    try {
      channel.ack(message);
    } catch (error) {
      onError(error as Error);
    }
  });
}
