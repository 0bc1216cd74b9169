/** Runs connectors on a node in the test's process, or on a cluster of three. */
import type { ExecutionContext } from 'ava';
import { type Client, connect, type ReceivedMessage } from '../../../src/client/index.ts';
import type { ConnectorStatus } from '../../../src/model/components/connectors.ts';
import type { Settings } from '../../../src/settings/settings.ts';
import { read } from '../plugins.ts';
import { type NodeOptions, startCluster, startNode } from '../start.ts';
import { until } from '../until.ts';

type Definitions = Readonly<Record<string, object>>;

export function helpersOf(client: Client) {
  const [admin, producer] = [client.admin(), client.producer()];
  /** Waits until the connector's status is accepted. */
  const status = (name: string, accept: (status: ConnectorStatus) => unknown = () => true): Promise<ConnectorStatus> =>
    until(`the status of ${name}`, () => admin.describeConnector(name), {
      accept,
      retryErrors: true,
      timeoutMs: 90_000,
    });
  return {
    client,
    admin,
    producer,
    status,
    /** Waits until the connector runs and has committed all messages. */
    caughtUp: (name: string) => status(name, ({ state, lag }) => state === 'running' && lag === 0),
    /** Waits for this many dead letters. */
    deadLetters: (name: string, count: number): Promise<ReceivedMessage[]> =>
      read(client, `plugin.connector-${name}.dlq`, count),
    redrive: (name: string) => admin.deadLetters.redrive(`plugin.connector-${name}`),
    /** Reads what the topic has now. */
    async readAll(topic: string): Promise<ReceivedMessage[]> {
      const messages: ReceivedMessage[] = [];
      await using reader = client.reader({ topic, wait: true });
      await reader.open();
      for (const [partition, end] of await reader.ends())
        while ((reader.positions().get(partition) ?? 0) < end) messages.push(...(await reader.poll({ waitMs: 20 })));
      return messages;
    },
    /** Sends objects as JSON, and anything else as it is. */
    send: (topic: string, values: readonly unknown[]) =>
      producer.sendBatch(
        values.map((value) => {
          const isPayload = value === null || typeof value === 'string' || value instanceof Uint8Array;
          return { topic, value: isPayload ? value : JSON.stringify(value) };
        }),
      ),
  };
}

export async function startConnectors(t: ExecutionContext, connectors: Definitions, settings: NodeOptions = {}) {
  const node = await startNode({
    engine: 'memory',
    'topics.partitions': 1,
    'log.level': 'error',
    connectors,
    ...settings,
  });
  const client = await connect({ servers: [`${node.native.host}:${node.native.port}`] });
  t.teardown(async () => {
    await client.close();
    await node.stop();
  });
  /** Returns the schema's id. */
  const register = async (subject: string, schema: unknown, schemaType = 'AVRO'): Promise<number> => {
    const body = JSON.stringify({ schemaType, schema: typeof schema === 'string' ? schema : JSON.stringify(schema) });
    const response = await fetch(`http://127.0.0.1:${node.admin.port}/registry/subjects/${subject}/versions`, {
      method: 'POST',
      body,
    });
    return ((await response.json()) as { id: number }).id;
  };
  return { node, register, ...helpersOf(client) };
}

export async function startConnectorCluster(
  t: ExecutionContext,
  connectors: Definitions | ((node: number) => Definitions),
  settings: Partial<Settings> = {},
) {
  const cluster = await startCluster({
    settings: (node) => ({
      connectors: JSON.stringify(typeof connectors === 'function' ? connectors(node) : connectors),
      ...settings,
    }),
  });
  const client = await connect({ servers: cluster.servers });
  t.teardown(async () => {
    if (!t.passed) for (const { log } of cluster.nodes) t.log(log.slice(-3_000));
    await client.close();
    await cluster.stop();
  });
  return { cluster, ...helpersOf(client) };
}
