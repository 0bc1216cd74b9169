/** Callboard's own client. */
import { connect, type Message } from '../../../src/client/index.ts';
import { type ClientOptions, ignore, type StockClient } from './client.ts';

export async function native(options: ClientOptions): Promise<StockClient> {
  const { addresses, tls, login, topic, group, timeoutMs, isWorker, onError } = options;
  const client = await connect(addresses, {
    ...(tls && { tls }),
    ...(login && { user: login.user, password: login.password }),
    connectTimeoutMs: Math.max(10_000, timeoutMs),
  });
  const producer = client.producer({ ...options.native, onError: ignore });
  return {
    send: ({ payload, ...rest }) => producer.send({ topic, value: payload, ...rest }),
    async consume(onMessage) {
      const handle = async ({ key, value, headers }: Message): Promise<void> => {
        await onMessage({
          key: String(key),
          payload: Buffer.from(value ?? []),
          headers: Object.fromEntries(headers.map((header) => [header.key, String(header.value)])),
        });
      };
      if (isWorker)
        client.queue({ queue: group, topics: topic, onError }).run(handle, { concurrency: 3 }).catch(onError);
      else client.consumer({ group, topics: topic, from: 'begin', onError }).run(handle).catch(onError);
    },
    names: async () => (await client.call({ call: 'topics' })).topics.map(({ name }) => name),
    close: () => client.close(),
  };
}
