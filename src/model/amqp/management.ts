/** What operators and tools can ask of a virtual host without an AMQP connection, and what they get back. */
import { utf8Bytes } from '../../base/text.ts';

export type Json = null | boolean | number | string | readonly Json[] | { readonly [name: string]: Json };
/** An AMQP field table. */
export type Arguments = { readonly [name: string]: Json };

export const POLICY_TARGETS = ['all', 'queues', 'exchanges', 'classic_queues', 'quorum_queues', 'streams'] as const;

export interface Policy {
  readonly name: string;
  /** An operator policy applies on top of the ordinary one, and can only lower limits. */
  readonly operator: boolean;
  /** A regular expression, which may match anywhere in a name. */
  readonly pattern: string;
  readonly applyTo: (typeof POLICY_TARGETS)[number];
  readonly priority: number;
  readonly definition: Arguments;
}

interface Declared {
  readonly name: string;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  readonly arguments: Arguments;
}

export interface BindingEnds {
  readonly source: string;
  readonly destinationType: 'queue' | 'exchange';
  readonly destination: string;
}

export type AmqpChange =
  | ({ readonly change: 'queue' } & Declared)
  | ({ readonly change: 'exchange'; readonly type: string; readonly internal: boolean } & Declared)
  | {
      readonly change: 'deleteQueue' | 'deleteExchange' | 'purge';
      readonly name: string;
      readonly ifUnused: boolean;
      readonly ifEmpty: boolean;
    }
  | ({ readonly change: 'bind'; readonly routingKey: string; readonly arguments: Arguments } & BindingEnds)
  | ({ readonly change: 'unbind'; readonly key: string } & BindingEnds)
  | ({ readonly change: 'policy' } & Policy)
  | { readonly change: 'deletePolicy'; readonly name: string; readonly operator: boolean };

/** An AMQP reply code with its text. */
export interface Refused {
  readonly error: { readonly replyCode: number; readonly replyText: string };
}

/** `key` identifies a binding among those with the same ends. */
export type ChangeOutcome = { readonly existed: boolean; readonly key?: string } | Refused;

export const GET_MODES = ['release', 'ack', 'reject'] as const;
export const REPORT_KINDS = [
  'queues',
  'exchanges',
  'bindings',
  'policies',
  'queueNames',
  'exchangeNames',
  'queueTotals',
] as const;
export const CHANGES_MAX = 200;
export const REPORT_ROWS_MAX = 500;

export type ManagementAction =
  /** → {@link Report}, in the order of names. With `names`, only those queues or exchanges, or their bindings. */
  | {
      readonly action: 'report';
      readonly kind: (typeof REPORT_KINDS)[number];
      readonly names: readonly string[] | null;
      readonly offset: number;
    }
  /** → a {@link ChangeOutcome} for each. They are independent of each other. */
  | { readonly action: 'change'; readonly changes: readonly AmqpChange[] }
  /** → whether a queue took it, or {@link Refused}. The payload is in base64. */
  | {
      readonly action: 'publish';
      readonly exchange: string;
      readonly routingKey: string;
      readonly properties: Arguments;
      readonly payload: string;
    }
  /** → {@link GotMessage} list, or {@link Refused}. */
  | {
      readonly action: 'get';
      readonly queue: string;
      readonly count: number;
      readonly mode: (typeof GET_MODES)[number];
      readonly truncate: number;
    }
  /** Deletes every queue, exchange and policy. */
  | { readonly action: 'clear' };

/** Counts since the queue's coordinator started, and the rates per second since the previous report. */
export interface Traffic {
  readonly published: number;
  /** In any way. */
  readonly delivered: number;
  readonly acked: number;
  readonly redelivered: number;
  readonly consumedNoAck: number;
  readonly got: number;
  readonly gotNoAck: number;
  readonly gotEmpty: number;
}

export interface QueueStatistics {
  readonly readyBytes: number;
  readonly unackedBytes: number;
  readonly memoryBytes: number;
  /** The fraction of the time in which no message had to wait for a consumer. */
  readonly utilisation: number;
  /** The tag of the single active consumer. */
  readonly activeTag?: string;
  readonly totals: Traffic;
  readonly rates: Traffic;
}

/** The messages that were published to an exchange, and their copies in queues. */
export type ExchangeStatistics = Record<'totals' | 'rates', Readonly<Record<'in' | 'out', number>>>;

interface Governed {
  readonly policy: string | null;
  readonly operatorPolicy: string | null;
  readonly effectivePolicy: Arguments;
}

export interface ReportRows {
  readonly queues: Declared &
    Governed &
    QueueStatistics & {
      readonly type: string;
      readonly exclusive: boolean;
      readonly protected?: true;
      /** The node of its coordinator. */
      readonly node: number;
      /** The nodes that store the coordinator's state, and those of them that are in sync. */
      readonly members?: readonly number[];
      readonly online?: readonly number[];
      readonly ready: number;
      readonly unacked: number;
      /** At-least-once dead letters that wait for a target. */
      readonly held: number;
      readonly consumers: number;
      /** -1 for none. */
      readonly deliveryLimit: number;
    };
  readonly exchanges: Declared &
    Governed &
    Partial<ExchangeStatistics> & { readonly type: string; readonly internal: boolean; readonly topic: string };
  readonly bindings: BindingEnds & { readonly routingKey: string; readonly arguments: Arguments; readonly key: string };
  readonly policies: Policy;
  /** The sums of all queues, as one row. */
  readonly queueTotals: Pick<ReportRows['queues'], 'ready' | 'unacked' | 'held' | 'consumers' | 'totals' | 'rates'> & {
    readonly queues: number;
    readonly exchanges: number;
  };
  readonly queueNames: string;
  readonly exchangeNames: string;
}

export interface Report<Row> {
  readonly items: readonly Row[];
  readonly total: number;
}

export interface GotMessage {
  readonly exchange: string;
  readonly routingKey: string;
  readonly redelivered: boolean;
  /** The messages that are left in the queue. */
  readonly messageCount: number;
  readonly properties: Arguments;
  readonly bytes: number;
  /** In base64, perhaps truncated. */
  readonly payload: string;
}

/** The metadata documents of virtual hosts (`vhost/NAME`), and of RabbitMQ's view of users. Part of the storage format. */
export const AMQP_DOCUMENTS = 'amqp';
export const QUEUE_TYPES = ['classic', 'quorum', 'stream'] as const;

export interface VhostRecord {
  readonly description: string;
  readonly tags: readonly string[];
  readonly defaultQueueType: (typeof QUEUE_TYPES)[number];
  /** Its deletion has begun, so it accepts no connections. */
  readonly deleting: boolean;
}

export const PLAIN_VHOST: VhostRecord = { description: '', tags: [], defaultQueueType: 'classic', deleting: false };
export const VHOST_RULE = 'a virtual host needs a name of 1 to 64 bytes without control characters';

export const isVhostName = (name: string): boolean =>
  /^\P{Cc}+$/u.test(name) && name.isWellFormed() && utf8Bytes(name) <= 64;

export interface VhostListing {
  /** Those of the setting `amqp.vhosts`, which exist without a document. */
  readonly configured: readonly string[];
  readonly documents: Readonly<Record<string, Json>>;
  /** The topic of each virtual host. */
  readonly topics: Readonly<Record<string, string>>;
}
