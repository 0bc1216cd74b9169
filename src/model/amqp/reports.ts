/** What the admin API shows of a virtual host. */
import type { Principal } from '../access/principal.ts';
import type { Traffic } from './management.ts';

export interface AmqpRows {
  readonly queues: {
    readonly name: string;
    readonly type: string;
    readonly durable: boolean;
    readonly exclusive: boolean;
    readonly autoDelete: boolean;
    readonly ready: number;
    readonly unacked: number;
    readonly consumers: number;
    /** Messages per second. */
    readonly rates: Pick<Traffic, 'published' | 'delivered' | 'acked'>;
  };
  readonly exchanges: {
    readonly name: string;
    readonly type: string;
    readonly durable: boolean;
    readonly bindings: number;
    /** The topic that stores its messages. */
    readonly topic: string;
  };
  readonly bindings: {
    readonly source: string;
    readonly destinationType: 'queue' | 'exchange';
    readonly destination: string;
    readonly routingKey: string;
  };
}

export interface AmqpQuery {
  readonly op: 'list';
  readonly vhost: string;
  readonly kind: keyof AmqpRows;
  /** Only rows that this user may describe. Needs the feature `ownParts`. */
  readonly principal?: Principal;
  /** Only rows whose names contain this text. */
  readonly search: string;
  /** See `sortItems`. */
  readonly sort?: string;
  readonly offset: number;
  readonly limit: number;
}

export interface ChannelDetails {
  readonly number: number;
  readonly prefetch: number;
  readonly unacked: number;
  readonly confirms: boolean;
  readonly transactional: boolean;
  readonly consumers: readonly {
    readonly tag: string;
    readonly queue: string;
    readonly noAck: boolean;
    readonly exclusive: boolean;
    readonly prefetch: number;
    readonly ackTimeoutMs: number;
  }[];
}

export interface ConnectionDetails {
  /** `address:port`. */
  readonly local: string;
  readonly encrypted: boolean;
  /** Seconds. */
  readonly heartbeat: number;
  readonly channelMax: number;
  readonly frameMax: number;
  readonly channels: readonly ChannelDetails[];
}
