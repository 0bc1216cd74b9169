/**
 * Configures the stock clients for the secure cluster. Each has its own group, session or queue, so it receives every
 * message of the topic. Native and Kafka clients discover the other nodes; the rest reconnect to their own node.
 */
import type { TestNode } from '../../../src/testing/test-node.ts';
import { PASSWORD } from '../secure-node.ts';
import type { ClientOptions, Handler, StockClient } from '../stock-clients/client.ts';
import { addressOf, PROTOCOLS, type Protocol, STOCK_CLIENTS } from '../stock-clients/index.ts';
import { JOBS_TOPIC, TOPIC } from './cluster.ts';

export type { Message } from '../stock-clients/client.ts';
export type ProtocolClient = Pick<StockClient, 'send' | 'close'>;

export interface PeerOptions extends Pick<ClientOptions, 'timeoutMs' | 'isWorker' | 'onError' | 'kafka' | 'rocketmq'> {
  readonly node: TestNode;
  readonly onMessage: Handler;
}

/** The client's topic, and the name of its group, session or queue. */
export const namesOf = (protocol: Protocol, { node, isWorker }: Pick<PeerOptions, 'node' | 'isWorker'>) =>
  isWorker
    ? { topic: JOBS_TOPIC, name: `${protocol}-worker-${node.id}` }
    : { topic: TOPIC, name: `${protocol}-${node.id}` };

async function open(protocol: Protocol, options: PeerOptions): Promise<ProtocolClient> {
  const { topic, name } = namesOf(protocol, options);
  const client = await STOCK_CLIENTS[protocol]({
    ...options,
    addresses: [addressOf(protocol, options.node.settings)],
    tls: {},
    login: { user: protocol, password: PASSWORD, signingKey: PASSWORD },
    topic,
    group: name,
    reconnects: true,
    mqtt: { qos: 2 },
  });
  await client.consume(options.onMessage);
  return client;
}

export const CLIENTS = Object.fromEntries(
  PROTOCOLS.map((protocol) => [protocol, (options: PeerOptions) => open(protocol, options)]),
) as Record<Protocol, (options: PeerOptions) => Promise<ProtocolClient>>;
