/** The messages between an AMQP connection and the queue coordinators of its virtual host. */
import type { Principal } from '../../src/model/access/access.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { MIB } from '../../src/model/limits.ts';
import { type Reason, reason } from '../../src/protocols/amqp/errors.ts';
import type { Method } from '../../src/protocols/amqp/methods.ts';
import type { RecordHeader } from '../../src/records/record.ts';

export const AMQP_EXTENSION = 'amqp';
/** The pseudo-queue of direct reply-to, and the prefix of the queues behind it. */
export const REPLY_TO = 'amq.rabbitmq.reply-to';
/** The coordinator stops delivering once this much has not reached the connection's socket. */
export const OUTPUT_WINDOW_BYTES = 2 * MIB;

export const isDirectReply = (exchange: string, routingKey: string): boolean =>
  exchange === '' && routingKey.startsWith(REPLY_TO);

/** Numbers channels in the order of opening. Unlike a channel number, it is not reused. */
export type ChannelId = number;

/** Answers a `get` or `consume` whose channel has closed while it waited. No client sees it. */
export const CHANNEL_CLOSED = reason('PRECONDITION_FAILED', 'the channel is closed');

export type TopologyMethod = Method<
  `exchange.${'declare' | 'delete' | 'bind' | 'unbind'}` | `queue.${'declare' | 'delete' | 'bind' | 'unbind' | 'purge'}`
>;

export interface ConsumeCommand {
  readonly op: 'consume';
  readonly channel: ChannelId;
  /** Positive, and not reused within the channel. */
  readonly consumer: number;
  readonly method: Method<'basic.consume'>;
  readonly prefetch: number;
  /** The queue is created for direct reply-to. */
  readonly forReplies: boolean;
  /** Where a stream consumer continues after a failover. */
  resumeAt: number | null;
  /** After a failover: the queue that the consumer had. A new queue of the same name has another id. */
  readonly queueId?: number | undefined;
}

export interface GetCommand {
  readonly op: 'get';
  readonly channel: ChannelId;
  readonly queue: string;
  readonly noAck: boolean;
  /** See {@link Answer.isStoring}. Only the second attempt waits, so that a queue with messages answers at once. */
  readonly attempt?: 'first' | 'second';
  /** A {@link CountCommand} runs beside this get, so the primary need not wait for a barrier. */
  readonly isChecked?: boolean;
}

/** The primary answers with `arrivals` after a barrier, and the queue's secondary with `messageCount`. */
export interface CountCommand {
  readonly op: 'count';
  readonly queue: string;
}

/** Sets the prefetch limit that a channel's consumers share. */
export interface PrefetchCommand {
  readonly op: 'prefetch';
  readonly channel: ChannelId;
  readonly count: number;
  /** The consumers may be at several coordinators, so the connection applies the limit, and lends credit on request. */
  readonly borrows: boolean;
}

export interface TopologyCommand {
  readonly op: 'topology';
  readonly method: TopologyMethod;
  readonly serverNamed: boolean;
  /** Set for an operator's purge or deletion: the id of its undo entry. */
  readonly undo?: string | undefined;
  /**
   * Set for a declaration that overtakes messages of its connection. The answer has no reply unless it changes nothing, and
   * a queue's count can be told without waiting for them.
   */
  readonly overtakes?: Overtaken;
  /**
   * What the channel will do next. The coordinator makes these declarations now if the client cannot tell, so that they
   * share this one's write. The channel repeats them in their turn, when they change nothing.
   */
  readonly upcoming?: readonly Upcoming[];
}

export type Declaration = Method<'exchange.declare' | 'exchange.bind' | 'queue.declare' | 'queue.bind'>;
/** A message comes without its body. */
export type Upcoming = Declaration | { readonly message: Publish; readonly bodyBytes: number };
/** How many messages have this exchange and routing key. */
export type Sent = readonly [exchange: string, routingKey: string, count: number];

export interface Overtaken {
  /** The connection's unconfirmed messages for the queue, through the default exchange. Some may have arrived. */
  readonly pending: number;
  /** The count in the channel's previous reply, plus the messages that it has sent to the queue since, in that way. */
  readonly expected: number | undefined;
  /** What has to be added to both for the other exchanges, whose bindings only the coordinator knows. */
  readonly routed?: { readonly pending: readonly Sent[]; readonly expected: readonly Sent[] };
}

/** Starts a session. It replaces the connection's earlier one, whose unacked messages return to their queues. */
export interface AttachCommand {
  readonly op: 'attach';
  readonly vhost: string;
  readonly connection: string;
  /** The name that the client gave its connection. A session of the management API has none. */
  readonly name?: string;
  readonly epoch: number;
  readonly principal: Principal;
  readonly resume: readonly (ConsumeCommand | PrefetchCommand)[];
  /** The client still holds these from earlier sessions, so they count against its prefetch. */
  readonly unacked: readonly DeliveryCount[];
}

export type DeliveryCount = readonly [channel: ChannelId, consumer: number, count: number];

/** Continues a session at the successor of a coordinator that has moved as planned. */
export interface RejoinCommand {
  readonly op: 'rejoin';
  readonly connection: string;
  readonly epoch: number;
}

export type Publish = readonly [
  channel: ChannelId,
  exchange: string,
  routingKey: string,
  headers: readonly RecordHeader[],
  body: Uint8Array,
  /** Set for the message of a transaction, once it has been checked. */
  route?: Route,
];

/** The sorted names of a message's queues, in JSON. Null if it is to be routed when it is stored. */
export type Route = string | null;

/** Checks and routes the messages of transactions without storing them. Only the primary gets it. */
export interface CheckCommand {
  readonly op: 'check';
  /** Their bodies are left out. */
  readonly messages: readonly Publish[];
  readonly bodyBytes: readonly number[];
}

export interface PublishCommand {
  readonly op: 'publish';
  readonly messages: readonly Publish[];
  /** Of the virtual host's topic. */
  readonly partition: number;
}

/** A `blocked` message was not stored, and is sent again later. */
export const STATUS = { routed: 0, unroutable: 1, nacked: 2, blocked: 3 } as const;
export type PublishStatus = (typeof STATUS)[keyof typeof STATUS] | Reason;

export interface SettledRange {
  readonly origin: DeliveryOrigin;
  /** `release` returns a message without counting the delivery. */
  readonly action: 'ack' | 'nack' | 'reject' | 'release';
  readonly first: number;
  last: number;
}

export interface ProgressCommand {
  readonly op: 'progress';
  /** Set on a report without a response. It is sent again after a planned move, and applied only once. */
  readonly serial?: number;
  readonly settled: readonly SettledRange[];
  /** Settled deliveries of earlier sessions, which only free credit. */
  readonly forgotten: readonly DeliveryCount[];
  /** The cost of the deliveries that were written since the last report. A negative number shrinks the window. */
  readonly written: number;
  /** Channels that an error has closed. */
  readonly closed: readonly ChannelId[];
}

export type SessionCommand =
  | ConsumeCommand
  | PrefetchCommand
  | ProgressCommand
  | TopologyCommand
  /** Answered once the credit is used or given up, and so after the deliveries that it has allowed. */
  | { readonly op: 'lend'; readonly channel: ChannelId; readonly count: number }
  | PublishCommand
  | CheckCommand
  | GetCommand
  | CountCommand
  | { readonly op: 'cancel'; readonly channel: ChannelId; readonly consumer: number }
  | { readonly op: 'closeChannel'; readonly channel: ChannelId }
  | { readonly op: 'login'; readonly principal: Principal }
  /** Answered once the earlier settlements are durable. */
  | { readonly op: 'commit' }
  | { readonly op: 'detach' };

export interface DeliveryOrigin {
  /** The coordinator. */
  readonly log: PartitionId;
  readonly epoch: number;
  readonly channel: ChannelId;
  /** 0 for `basic.get`. */
  readonly consumer: number;
  readonly queue: number;
}

export type Outgoing = readonly [
  position: number,
  redelivered: boolean,
  exchange: string,
  routingKey: string,
  headers: readonly RecordHeader[],
  body: Uint8Array,
];

/** The result of a command. */
export interface Answer {
  readonly error?: Reason;
  readonly reply?: Method;
  /** How many of the upcoming declarations have been made. */
  readonly anticipated?: number;
  /** For `rejoin`: the session has been handed over. */
  readonly hasSession?: boolean;
  /** From the primary, for `attach`. */
  readonly secondaries?: readonly PartitionId[];
  /** From the primary, for `get` and `consume`: the command must be sent to this secondary. */
  readonly at?: PartitionId;
  /** With `at`, for `get`: the primary is storing messages, so an empty queue is worth a second attempt. */
  readonly isStoring?: boolean;
  /** From the primary, for `count` and for a `get` without a barrier: how many messages it has sent to the secondary's queue. */
  readonly arrivals?: number | undefined;
  /** From a secondary, for `count`. */
  readonly messageCount?: number | undefined;
  readonly statuses?: readonly PublishStatus[];
  /** Why some of the messages are blocked. Absent from 0.6.0. */
  readonly blockedReason?: string;
  /** For `publish`: the coordinator that should get the next messages, if it is another. */
  readonly publishAt?: 'primary' | 'nearest';
  /** For `check`, in the order of the messages. */
  readonly routes?: readonly (Route | Reason)[];
  /** For `get` and `consume`: the `x-consumer-timeout` of the consumer or its queue. */
  readonly ackTimeoutMs?: number | undefined;
  readonly got?: { readonly origin: DeliveryOrigin; readonly message: Outgoing; readonly messageCount: number };
  /** The first position of a stream consumer. */
  readonly startsAt?: number;
  /** For `consume`. Absent for direct reply-to, whose queue is created again if it is lost. */
  readonly queueId?: number | undefined;
}

export type SessionPush =
  | {
      readonly type: 'amqpDeliveries';
      readonly origin: DeliveryOrigin;
      readonly messages: readonly Outgoing[];
      readonly cost: number;
    }
  /** A channel that borrows its credit has messages to deliver. */
  | { readonly type: 'amqpStarved'; readonly origin: DeliveryOrigin }
  /** With an error, the channel is closed too. */
  | { readonly type: 'amqpCancelled'; readonly origin: DeliveryOrigin; readonly error: Reason | null };
