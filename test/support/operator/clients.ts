/** Starts the consumers that are clients of the broker, each with a real client of its protocol. */
import { type Client, connect } from '../../../src/client/index.ts';
import { ignore } from '../stock-clients/client.ts';
import { STOCK_CLIENTS } from '../stock-clients/index.ts';
import { type Consumer, isJavaScriptGroup } from './consumers.ts';
import { ShareConsumer } from './share-consumer.ts';
import type { Site } from './site.ts';

export interface RunningClient {
  close(): Promise<unknown>;
}

/** Gets a message's value, and throws if the application fails on it. */
type Handle = (value: unknown) => void;

/** Thrown by a handler whose process dies. The client then settles none of the messages that it still holds. */
export class Crash extends Error {}

export interface ClientSetup {
  readonly handle: Handle;
  /** Default: that of {@link QUEUE_SETTINGS}. */
  readonly leaseMs?: number;
  hasCrashed?(): boolean;
}

export const QUEUE_SETTINGS = { deliveriesMax: 3, backoff: '50ms', leaseMs: 10_000 } as const;
/** In MQTT 5, a session with this expiry interval is kept for ever. */
const NO_EXPIRY = 0xffff_ffff;

/** A client would warn whenever it changes a queue's lease. */
const SILENT = { info: ignore, warn: ignore, error: ignore };

/** Connects as the administrator, unless a login is given. */
export const connectTo = (site: Site, login = site.login): Promise<Client> =>
  connect(site.servers, { ...login, connectTimeoutMs: 60_000, logger: SILENT });

/** A client would take an exception for a failed attempt, so a handler that has crashed never returns instead. */
const handleOrHang = (handle: Handle, value: unknown): Promise<void> =>
  Promise.try(handle, value).catch((error) => (error instanceof Crash ? new Promise(ignore) : Promise.reject(error)));

async function startStock(protocol: 'kafka' | 'mqtt' | 'amqp', site: Site, consumer: Consumer, handle: Handle) {
  const login = site.loginOf(site.roleOf(consumer));
  const client = await STOCK_CLIENTS[protocol]({
    addresses: protocol === 'kafka' ? site.brokers : site.addresses[protocol],
    ...(login && { login }),
    topic: consumer.sources[0] as string,
    group: consumer.name,
    timeoutMs: 30_000,
    reconnects: true,
    kafka: { sessionMs: 10_000 },
    mqtt: { properties: { sessionExpiryInterval: NO_EXPIRY } },
    onError: ignore,
  });
  try {
    await client.consume(({ payload }) => handleOrHang(handle, JSON.parse(String(payload ?? '') || 'null')));
    return client;
  } catch (error) {
    await client.close();
    throw error;
  }
}

async function startNative(site: Site, consumer: Consumer, setup: ClientSetup): Promise<RunningClient> {
  const { name, kind, sources, isOrdered } = consumer;
  const { handle, leaseMs = QUEUE_SETTINGS.leaseMs, hasCrashed } = setup;
  const settings = { ...QUEUE_SETTINGS, leaseMs, ...(isOrdered && { ordered: 'key' as const }) };
  const client = await connectTo(site, site.loginOf(site.roleOf(consumer)));
  const [topics, onError] = [[...sources], ignore];
  const handleMessage = (message: { text(): string | null }) =>
    handleOrHang(handle, JSON.parse(message.text() ?? 'null'));
  try {
    if (kind === 'jobs') {
      const jobs = client.jobs(name, { settings, onError });
      await jobs.counts();
      jobs.work(({ data }) => handleOrHang(handle, data)).catch(ignore);
    } else if (kind === 'queue') {
      await client.admin().queues.declare(name, { topics, settings });
      client.queue({ queue: name, topics, onError }).run(handleMessage).catch(ignore);
    } else {
      // A member that was locked out, or whose site was lost, could not leave, and keeps its partitions for this long.
      const session = site.layout.hasStandby || site.login ? { sessionMs: 10_000 } : {};
      client
        .consumer({ group: name, topics, from: 'begin', onError, ...session })
        .run(handleMessage)
        .catch(ignore);
    }
    return {
      close() {
        if (hasCrashed?.()) return client.close({ signal: AbortSignal.abort() });
        // A client that waited for its lost site would go on once the site is back.
        return client.close(site.isDown ? { signal: AbortSignal.timeout(100) } : {});
      },
    };
  } catch (error) {
    await client.close();
    throw error;
  }
}

function startShare(site: Site, consumer: Consumer, handle: Handle): Promise<RunningClient> {
  const { name, sources } = consumer;
  return ShareConsumer.start({
    brokers: site.brokers,
    login: site.loginOf(site.roleOf(consumer)),
    group: name,
    topic: sources[0] as string,
    lockMs: QUEUE_SETTINGS.leaseMs,
    handle: (value) => handle(JSON.parse(value ?? 'null')),
  });
}

export function startClient(site: Site, consumer: Consumer, setup: ClientSetup): Promise<RunningClient> {
  const { kind } = consumer;
  if (kind === 'mqtt' || kind === 'amqp') return startStock(kind, site, consumer, setup.handle);
  if (kind === 'group' && !isJavaScriptGroup(consumer)) return startStock('kafka', site, consumer, setup.handle);
  if (kind === 'share') return startShare(site, consumer, setup.handle);
  return startNative(site, consumer, setup);
}
