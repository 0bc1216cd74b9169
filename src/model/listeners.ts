/** The table of client listeners. Port checks, startup, metrics and `callboard status` are derived from it. */
import { formatHostPort } from '../base/host-port.ts';

interface ListenerShape {
  /** Names the listener in actor keys and metric labels. */
  readonly name: string;
  /** The prefix of its `.host` and `.enabled` settings. */
  readonly protocol: string;
  readonly title: string;
  /** The port setting. 0 picks a free port for `<protocol>.port`, and disables any other. */
  readonly port: string;
}

export const LISTENERS = [
  { name: 'native', protocol: 'native', title: 'native protocol', port: 'native.port' },
  { name: 'native_ws', protocol: 'native', title: 'native protocol over WebSocket', port: 'native.wsPort' },
  { name: 'native_quic', protocol: 'native', title: 'native protocol over QUIC', port: 'native.quicPort' },
  { name: 'kafka', protocol: 'kafka', title: 'Kafka', port: 'kafka.port' },
  { name: 'outside', protocol: 'kafka', title: 'Kafka', port: 'kafka.outsidePort' },
  { name: 'mqtt', protocol: 'mqtt', title: 'MQTT', port: 'mqtt.port' },
  { name: 'mqtt_tls', protocol: 'mqtt', title: 'MQTT over TLS', port: 'mqtt.tlsPort' },
  { name: 'mqtt_ws', protocol: 'mqtt', title: 'MQTT over WebSocket', port: 'mqtt.wsPort' },
  { name: 'mqtt_wss', protocol: 'mqtt', title: 'MQTT over WebSocket and TLS', port: 'mqtt.wssPort' },
  { name: 'mqtt_quic', protocol: 'mqtt', title: 'MQTT over QUIC', port: 'mqtt.quicPort' },
  { name: 'amqp', protocol: 'amqp', title: 'AMQP', port: 'amqp.port' },
  { name: 'amqp_tls', protocol: 'amqp', title: 'AMQP over TLS', port: 'amqp.tlsPort' },
  { name: 'rocketmq', protocol: 'rocketmq', title: 'RocketMQ', port: 'rocketmq.port' },
  { name: 'rocketmq_vip', protocol: 'rocketmq', title: 'RocketMQ VIP channel', port: 'rocketmq.vipPort' },
  { name: 'rocketmq_grpc', protocol: 'rocketmq', title: 'RocketMQ over gRPC', port: 'rocketmq.grpcPort' },
] as const satisfies readonly ListenerShape[];

export type Listener = (typeof LISTENERS)[number];
export type ListenerName = Listener['name'];

/** The listeners that always use TLS, each with the listener that stays plain beside it. */
export const PLAIN_TWINS: Readonly<Partial<Record<string, ListenerName>>> = {
  mqtt_tls: 'mqtt',
  mqtt_wss: 'mqtt_ws',
  amqp_tls: 'amqp',
};

export interface ListenerStatus {
  readonly name: string;
  readonly title: string;
  readonly host: string;
  readonly port: number;
  /** Why the node runs without this listener. Absent if it is open. */
  readonly error?: string;
}

export const openListeners = (listeners: readonly ListenerStatus[]): ListenerStatus[] =>
  listeners.filter(({ error }) => error === undefined);

export const formatListener = ({ host, port, title }: ListenerStatus): string =>
  `${formatHostPort(host, port)} (${title})`;

/** A QUIC listener runs on shard 0 only, because its UDP port cannot be shared. */
export const usesQuic = (name: string): boolean =>
  LISTENERS.some((row) => row.name === name && row.port.endsWith('.quicPort'));
