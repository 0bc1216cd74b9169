/** Creates Kafka protocol sessions. Loaded lazily, because it imports about a third of a shard's code. */

import { type HostPort, parseHostPort } from '../../src/model/host-port.ts';
import { FRAME_BYTES_MAX, FRAME_OVERHEAD_BYTES } from '../../src/model/limits.ts';
import { KafkaSession } from '../../src/protocols/kafka/session.ts';
import type { ListenerInit, SessionFactory } from '../listener.ts';

export const greetOutside = (init: ListenerInit, node: number): SessionFactory => greetKafka(init, node, init.outside);

export function greetKafka(init: ListenerInit, node: number, advertised = init.advertised): SessionFactory {
  const { version, cluster } = init.requests.facts;
  const { defaults, autoCreate, offsetRetentionMs, migration, groupBounds, memoryEpoch, frameBytesMax } = init;
  const settings = { defaults, autoCreate, offsetRetentionMs, migration, groupBounds, memoryEpoch };
  // A single batch may exceed the frame limit, unless the operator lowered that limit.
  const batchFrame = frameBytesMax < FRAME_BYTES_MAX ? 0 : (init.batchBytesLimit ?? 0) + FRAME_OVERHEAD_BYTES;
  return (socket) => {
    const { host, port } = { ...parseHostPort(socket.local), ...withoutEmpty(advertised) };
    const broker = { node, cluster, version, host: host ?? '', port: port ?? 0, ...settings };
    return new KafkaSession(broker, frameBytesMax, Math.max(frameBytesMax, batchFrame));
  };
}

/** An advertised address overrides the socket's local address only if it has a host. */
const withoutEmpty = (address: HostPort): Partial<HostPort> => (address.host === '' ? {} : address);
