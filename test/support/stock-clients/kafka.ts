/** The Kafka client kafkajs. */
import { setTimeout as sleep } from 'node:timers/promises';
import kafkajs from 'kafkajs';
import { asText, type ClientOptions, RETRY_MS, type StockClient } from './client.ts';

export async function kafka(options: ClientOptions): Promise<StockClient> {
  const { addresses, tls, login, topic, group, timeoutMs, reconnects, onError } = options;
  const mechanism = (options.kafka?.mechanism ?? 'SCRAM-SHA-256').toLowerCase() as 'scram-sha-256';
  const client = new kafkajs.Kafka({
    brokers: [...addresses],
    ssl: tls ?? false,
    ...(login && { sasl: { mechanism, username: login.user, password: login.password } }),
    ...(reconnects && { retry: { initialRetryTime: RETRY_MS, maxRetryTime: 1_000, retries: 20 } }),
    connectionTimeout: timeoutMs,
    logLevel: kafkajs.logLevel.NOTHING,
  });
  const producer = client.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  const consumer = client.consumer({
    groupId: group,
    maxWaitTimeInMs: 500,
    heartbeatInterval: 1_000,
    sessionTimeout: options.kafka?.sessionMs ?? 2 * timeoutMs,
  });
  consumer.on('consumer.network.request', ({ payload: { apiName, size } }) => {
    if (apiName === 'Fetch') options.kafka?.onFetched?.(size);
  });
  const admin = client.admin();
  await producer.connect();
  return {
    send: ({ payload, ...rest }) => producer.send({ topic, messages: [{ value: payload, ...rest }] }),
    async consume(onMessage) {
      const run = () =>
        consumer.run({
          eachMessage: async ({ message: { key, value, headers } }) =>
            void (await onMessage({ key: String(key), payload: value as Buffer, headers: asText(headers) })),
        });
      consumer.on('consumer.crash', ({ payload: { error, restart } }) => {
        onError(error);
        // kafkajs takes a connection that breaks during SCRAM for a failed login, and leaves the restart to the application.
        if (reconnects && !restart && /authentication failed: .*connect(ion|ed)/i.test(error.message))
          sleep(RETRY_MS).then(run).catch(onError);
      });
      await consumer.connect();
      await consumer.subscribe({ topic, fromBeginning: true });
      await run();
    },
    async names() {
      await admin.connect();
      return [...(await admin.listTopics()), ...(await admin.listGroups()).groups.map(({ groupId }) => groupId)];
    },
    close: () => Promise.all([producer, consumer, admin].map((one) => one.disconnect())),
  };
}
