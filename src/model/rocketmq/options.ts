/** The RocketMQ settings in the form that connections use. */
import type { HostPort } from '../../base/host-port.ts';

export interface RocketmqOptions {
  /** The broker address in routes. Defaults to the address that the client connected to. */
  readonly advertised: HostPort | undefined;
  /** 0 if the VIP channel is off. */
  readonly vipPort: number;
  readonly clusterName: string;
  /** Applies after decompression, to all bodies of a request together. */
  readonly bodyBytesMax: number;
  /** The delay of level 1, level 2 and so on. */
  readonly delayLevelsMs: readonly number[];
  readonly autoCreate: boolean;
}

/** Room in a frame or record batch for everything but the body. */
export const ENVELOPE_BYTES = 128 * 1024;

export const GRPC_SERVICE = 'apache.rocketmq.v2.MessagingService';
export const GRPC_METHODS = [
  'QueryRoute',
  'Heartbeat',
  'SendMessage',
  'QueryAssignment',
  'ReceiveMessage',
  'AckMessage',
  'ForwardMessageToDeadLetterQueue',
  'EndTransaction',
  'Telemetry',
  'NotifyClientTermination',
  'ChangeInvisibleDuration',
  'RecallMessage',
] as const;
export type GrpcMethod = (typeof GRPC_METHODS)[number];

/** The attributes of topics, by name. Each document has the id of its topic. */
export const ROCKETMQ_TOPIC_DOCUMENTS = 'rocketmq-topics';
