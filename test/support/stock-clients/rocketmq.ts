/** RocketMQ's gRPC client for Node.js. It has no option for an authority, and trusts those of the process. */
import { setServers } from 'node:dns/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { MessageView, Producer, SimpleConsumer } from 'rocketmq-client-nodejs';
import { type ClientOptions, type Handler, ignore, type Message, RETRY_MS, type StockClient } from './client.ts';

const JOB_MS_MAX = 600_000;

// gRPC would ask the machine's DNS servers for the TXT records of localhost.
setServers([]);
// gRPC reads this variable when it loads, and would then ignore the authority of a test cluster.
delete process.env.GRPC_DEFAULT_SSL_ROOTS_FILE_PATH;
const library = await import('rocketmq-client-nodejs');

const messageOf = ({ messageGroup, body, properties }: MessageView): Message => ({
  key: String(messageGroup),
  payload: body,
  headers: Object.fromEntries(properties),
});

export async function rocketmq(options: ClientOptions): Promise<StockClient> {
  const { addresses, tls, login, topic, group, timeoutMs, reconnects, isWorker, onError } = options;
  const { startTopic = topic, batchSize = 256, invisibleMs = timeoutMs, onAckFailed } = options.rocketmq ?? {};
  const common = {
    endpoints: addresses[0] as string,
    namespace: '',
    sslEnabled: tls !== undefined,
    ...(login?.signingKey && { sessionCredentials: { accessKey: login.user, accessSecret: login.signingKey } }),
    requestTimeout: timeoutMs,
    logger: { info: ignore, warn: ignore, error: ignore },
  };
  const producer = new library.Producer({ ...common, topic: startTopic });
  ignoreLateStreamErrors(producer);
  await producer.startup();
  let isOpen = true;
  let receiving: Promise<void> | undefined;

  async function receive(consumer: SimpleConsumer, onMessage: Handler): Promise<void> {
    const acknowledge = (message: MessageView) =>
      consumer.ack(message).catch((error) => {
        onAckFailed?.(messageOf(message));
        throw error;
      });
    if (startTopic !== topic) await consumer.subscribe(topic, library.FilterExpression.SUB_ALL);
    while (isOpen)
      try {
        const messages = await consumer.receive(batchSize, isWorker ? JOB_MS_MAX : invisibleMs);
        for (const message of messages) await onMessage(messageOf(message));
        await Promise.all(messages.map(acknowledge));
      } catch (error) {
        if (!reconnects) throw error;
        onError(error as Error);
        await sleep(RETRY_MS);
      }
  }

  return {
    send: ({ key, payload, headers = {} }) =>
      producer.send({
        topic,
        ...(key && { messageGroup: key }),
        body: payload,
        properties: new Map(Object.entries(headers)),
      }),
    async consume(onMessage) {
      const subscriptions = new Map([[startTopic, '*']]);
      const consumer = new library.SimpleConsumer({
        ...common,
        consumerGroup: group,
        subscriptions,
        awaitDuration: 1_000,
      });
      ignoreLateStreamErrors(consumer);
      await consumer.startup();
      receiving = receive(consumer, onMessage)
        .catch(onError)
        .then(() => consumer.shutdown());
    },
    close() {
      isOpen = false;
      return Promise.all([receiving, producer.shutdown()]);
    },
  };
}

/** The client removes its listeners from a stream that is still closing, so a node that dies then would crash it. */
function ignoreLateStreamErrors(client: Producer | SimpleConsumer): void {
  const create = client.createTelemetryStream.bind(client);
  client.createTelemetryStream = (endpoints) => {
    const stream = create(endpoints);
    const removeAll = stream.removeAllListeners.bind(stream);
    stream.removeAllListeners = () => removeAll().on('error', ignore);
    return stream;
  };
}
