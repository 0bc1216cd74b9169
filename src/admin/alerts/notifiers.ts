/** Sends alert events to the configured webhook and topic. */
import { CallboardError } from '../../client/errors.ts';
import type { Broker } from '../broker.ts';

export interface Notifier {
  readonly name: 'webhook' | 'topic';
  send(json: string): Promise<void>;
}

const SEND_MS_MAX = 10_000;

export function notifiersOf(broker: Broker, stopping: AbortSignal): Notifier[] {
  const { 'alerts.webhook': url, 'alerts.topic': topic } = broker.settings;
  const notifiers: Notifier[] = [];
  if (url !== '') notifiers.push({ name: 'webhook', send: (json) => post(url, json, stopping) });
  if (topic !== '') notifiers.push({ name: 'topic', send: (json) => publish(broker, topic, json, stopping) });
  return notifiers;
}

async function post(url: string, body: string, signal: AbortSignal): Promise<void> {
  const http = new (await import('../../client/http/http-client.ts')).HttpClient();
  const request = {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body,
    idleMs: SEND_MS_MAX,
    signal,
  };
  const { statusCode = 0 } = await http.send(url, request).finally(() => http.close());
  if (statusCode >= 300) throw new Error(`the webhook responded with status ${statusCode}`);
}

async function publish(broker: Broker, topic: string, value: string, signal: AbortSignal): Promise<void> {
  const client = await broker.host.connect();
  try {
    await client
      .admin()
      .createTopic(topic, { partitions: 1, signal })
      .catch((error: unknown) => {
        if (!(error instanceof CallboardError && error.code === 'TOPIC_EXISTS')) throw error;
      });
    await client
      .producer({ lingerMs: 0, deliveryTimeoutMs: SEND_MS_MAX })
      .send({ topic, partition: 0, value }, { signal });
  } finally {
    await client.close({ signal });
  }
}
