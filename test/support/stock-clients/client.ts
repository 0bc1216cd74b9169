/** The interface that the stock clients of all protocols share. */
import type { IClientOptions } from 'mqtt';

export interface Message {
  /** MQTT: the topic name after the prefix. AMQP: the routing key. RocketMQ: the message group. */
  readonly key: string;
  readonly payload: Buffer;
  readonly headers: Record<string, string>;
}

/** The message is acknowledged once the result has resolved. */
export type Handler = (message: Message) => unknown;

export interface StockClient {
  /** Resolves once the broker has acknowledged the message. */
  send(message: Pick<Message, 'payload'> & Partial<Message>): Promise<unknown>;
  /** Starts the client's only consumer. */
  consume(onMessage: Handler): Promise<unknown>;
  /** The names that the protocol can list. */
  names?(): Promise<string[]>;
  close(): Promise<unknown>;
}

export interface ClientOptions {
  /** Each is `host:port`. RocketMQ's client uses only the first. */
  readonly addresses: readonly string[];
  readonly tls?: { readonly ca?: string } | undefined;
  readonly login?: { readonly user: string; readonly password: string; readonly signingKey?: string };
  /** MQTT: the prefix of the topic names. AMQP: the exchange, or '' to send straight to the queue. */
  readonly topic: string;
  /** The consumer group, MQTT client id or AMQP queue. */
  readonly group: string;
  /** The connection timeout, and RocketMQ's request timeout and default invisible time. */
  readonly timeoutMs: number;
  /** Whether the client outlasts an outage and keeps its session. The native client always does. */
  readonly reconnects?: boolean;
  /** A worker takes a few messages at a time, and may hold them for minutes. */
  readonly isWorker?: boolean;
  /** Receives the errors of the connection and of the consumer. */
  onError(error: Error): void;

  readonly native?: { readonly lingerMs: number };
  /** Default: SCRAM-SHA-256, and a session timeout of twice `timeoutMs`. */
  readonly kafka?: {
    readonly mechanism?: string;
    readonly sessionMs?: number;
    /** Gets the size of each fetch response. After an error, kafkajs discards some responses and fetches them again. */
    onFetched?(bytes: number): void;
  };
  /** Default: MQTT 5, and QoS 1 for sending. */
  readonly mqtt?: IClientOptions & { readonly qos?: 1 | 2 };
  readonly amqp?: { readonly vhost?: string; readonly heartbeat?: number };
  readonly rocketmq?: {
    /** A topic that the user may access, if `topic` is not one. The client cannot start without a route. */
    readonly startTopic?: string;
    readonly batchSize?: number;
    readonly invisibleMs?: number;
    /** Such a message is delivered again once its invisible time has passed. */
    onAckFailed?(message: Message): void;
  };
}

export const RETRY_MS = 200;

export const ignore = (): void => {};

export const asText = (headers: object = {}): Record<string, string> =>
  Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, String(value)]));

export function splitAddress(address: string): { host: string; port: number } {
  const { hostname, port } = new URL(`tcp://${address}`);
  return { host: hostname, port: Number(port) };
}
