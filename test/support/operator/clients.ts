/** Starts the consumers that are clients of the broker, each with a real client of its protocol. */
import { type Client, connect } from '../../../src/client/index.ts';
import { ignore } from '../stock-clients/client.ts';
import { STOCK_CLIENTS } from '../stock-clients/index.ts';
import type { Consumer } from './consumers.ts';
import type { Site } from './site.ts';

export interface RunningClient {
  close(): Promise<unknown>;
}

/** Gets a message's value, and throws if the application fails on it. */
type Handle = (value: unknown) => void;

export const QUEUE_SETTINGS = { deliveriesMax: 3, backoff: '50ms', leaseMs: 10_000 } as const;

export const connectTo = (site: Site): Promise<Client> =>
  connect(site.servers, { ...site.login, connectTimeoutMs: 60_000 });

async function startStock(protocol: 'kafka' | 'mqtt' | 'amqp', site: Site, consumer: Consumer, handle: Handle) {
  const client = await STOCK_CLIENTS[protocol]({
    addresses: protocol === 'kafka' ? site.brokers : site.addresses[protocol],
    ...(site.login && { login: site.login }),
    topic: consumer.sources[0] as string,
    group: consumer.name,
    timeoutMs: 30_000,
    reconnects: true,
    kafka: { sessionMs: 10_000 },
    onError: ignore,
  });
  try {
    await client.consume(({ payload }) => handle(JSON.parse(String(payload ?? '') || 'null')));
    return client;
  } catch (error) {
    await client.close();
    throw error;
  }
}

async function startNative(site: Site, { name, kind, sources }: Consumer, handle: Handle): Promise<RunningClient> {
  const client = await connectTo(site);
  const [topics, onError] = [[...sources], ignore];
  const handleMessage = (message: { text(): string | null }) => handle(JSON.parse(message.text() ?? 'null'));
  try {
    if (kind === 'jobs') {
      const jobs = client.jobs(name, { settings: QUEUE_SETTINGS, onError });
      await jobs.counts();
      jobs.work(({ data }) => handle(data)).catch(ignore);
    } else if (kind === 'queue') {
      await client.admin().queues.declare(name, { topics, settings: QUEUE_SETTINGS });
      client.queue({ queue: name, topics, onError }).run(handleMessage).catch(ignore);
    } else {
      // A member whose site was lost could not leave, and keeps its partitions for this long once the site is back.
      const session = site.layout.hasStandby ? { sessionMs: 10_000 } : {};
      client
        .consumer({ group: name, topics, from: 'begin', onError, ...session })
        .run(handleMessage)
        .catch(ignore);
    }
    // A client that waited for its lost site would go on once the site is back.
    return { close: () => client.close(site.isDown ? { signal: AbortSignal.timeout(100) } : {}) };
  } catch (error) {
    await client.close();
    throw error;
  }
}

export function startClient(site: Site, consumer: Consumer, handle: Handle): Promise<RunningClient> {
  if (consumer.kind === 'mqtt' || consumer.kind === 'amqp') return startStock(consumer.kind, site, consumer, handle);
  if (consumer.name === 'billing') return startStock('kafka', site, consumer, handle);
  return startNative(site, consumer, handle);
}
