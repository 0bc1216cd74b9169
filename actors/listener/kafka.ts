/** Creates Kafka protocol sessions. Loaded lazily, because it imports about a third of a shard's code. */

import { type HostPort, parseHostPort } from '../../src/base/host-port.ts';
import { coordinatorOf } from '../../src/core/group/hash.ts';
import { transactionsOf } from '../../src/core/transaction/hash.ts';
import { FRAME_BYTES_MAX, FRAME_OVERHEAD_BYTES } from '../../src/model/limits.ts';
import { sharesAddress } from '../../src/model/metadata/endpoints.ts';
import { KafkaSession } from '../../src/protocols/kafka/session.ts';
import type { ListenerInit, SessionFactory } from './listener.ts';

export const outsideSessionFactory = (init: ListenerInit, node: number): SessionFactory =>
  kafkaSessionFactory(init, node, 'outside');

export function kafkaSessionFactory(init: ListenerInit, node: number, listener = 'kafka'): SessionFactory {
  const advertised = listener === 'outside' ? init.outside : init.advertised;
  const { metadata } = init.requests;
  const { version, folder: logDir } = init.requests.facts;
  const { defaults, groupBounds, memoryEpoch, frameBytesMax } = init;
  const settings = { logDir, defaults, groupBounds, memoryEpoch };
  // A single batch may exceed the frame limit, unless the operator lowered that limit.
  const batchFrame = frameBytesMax < FRAME_BYTES_MAX ? 0 : (init.batchBytesLimit ?? 0) + FRAME_OVERHEAD_BYTES;
  return (socket) => {
    const { host, port } = { ...parseHostPort(socket.local), ...withoutEmpty(advertised) };
    const listeners = describeListeners(init, parseHostPort(socket.local)?.host ?? '');
    const { cluster } = init.requests.facts;
    const topology = metadata.clustered
      ? {
          metadata,
          listener,
          relays: sharesAddress(metadata.cluster, metadata.node, listener),
          coordinatorOf,
          transactionsOf,
        }
      : undefined;
    const broker = { node, cluster, topology, version, host: host ?? '', port: port ?? 0, listeners, ...settings };
    return new KafkaSession(broker, frameBytesMax, Math.max(frameBytesMax, batchFrame));
  };
}

/** A listener without a configured advertised address is reported at `localHost`, which the client has reached. */
function describeListeners({ listeners, advertised, outside, requests }: ListenerInit, localHost: string) {
  const protocolOf = (bound?: { tls?: unknown }): string =>
    `${requests.security.enabled ? 'SASL_' : ''}${bound?.tls ? 'SSL' : 'PLAINTEXT'}`;
  const all = [
    [protocolOf(listeners.kafka), listeners.kafka, advertised],
    ['OUTSIDE', listeners.outside, outside],
  ] as const;
  return all.flatMap(([name, bound, address]) =>
    bound === undefined
      ? []
      : [
          {
            name,
            protocol: protocolOf(bound),
            bound,
            advertised: { host: localHost, port: bound.port, ...withoutEmpty(address) },
          },
        ],
  );
}

/** An advertised address overrides the socket's local address only if it has a host. */
const withoutEmpty = (address: HostPort): Partial<HostPort> => (address.host === '' ? {} : address);
