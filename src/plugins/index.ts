/** The public exports of `callboard/plugin`. See docs/plugins.md. */
/// <reference types="node" preserve="true" />

import type { OutgoingMessage, Payload, Sent } from '../client/message.ts';
import type { ReceivedMessage } from '../client/received-message.ts';
import type { Credentials, Identity, Origin } from '../model/access.ts';
import type { BrokerEvent } from '../model/plugins.ts';

export type { BrokerEvent, OutgoingMessage, ReceivedMessage, Sent };

type Awaitable<T> = T | Promise<T>;

/** A topic name, a prefix followed by `*`, or a list of up to 100 of those. */
export type Topics = string | readonly string[];

/** A record that is not stored yet. Do not modify it; return a {@link Verdict} instead. */
export type InterceptedRecord = Omit<ReceivedMessage, 'partition' | 'offset'>;

/** Omitted members stay as they are. */
export interface Verdict {
  readonly key?: Payload;
  readonly value?: Payload;
  /** Headers to set. A value of undefined removes the header. */
  readonly headers?: Readonly<Record<string, Payload>>;
  /** Topics that also receive the record, once it is committed. They must match `routesTo`. */
  readonly route?: string | readonly string[];
  /** Refuses the record with this reason. The rest of a Kafka or native batch is refused with it. */
  readonly reject?: string;
}

declare const inbox: unique symbol;

/** Plain data, so it can be part of a message. */
export interface ActorAddress<Inbox = unknown> {
  readonly plugin: string;
  /** Default: the sender's node. */
  readonly node?: number;
  /** The path of a child actor, such as `pool/first`. Default: the plugin itself. */
  readonly actor?: string;
  readonly [inbox]?: (message: Inbox) => void;
}

/** `sent` means that the message is in the mailbox. It is lost if the plugin restarts before handling it. */
export type Delivery = 'sent' | 'full' | 'unreachable';

/** A client's credentials, and where it connects from. */
export type Login = Credentials & Origin;

export type { Identity };

export interface Timer {
  cancel(): void;
}

/** Durable JSON values that a plugin's instances on all nodes share: up to 256 KiB in total. */
export interface PluginState {
  get<T>(key: string): Promise<T | undefined>;
  /** A value of undefined deletes the key. */
  set(key: string, value: unknown): Promise<void>;
  /** Replaces a value atomically. `change` runs again if another node wrote first. */
  update<T>(key: string, change: (value: T | undefined) => T): Promise<T>;
}

export interface ActorContext<Inbox = never> {
  readonly self: ActorAddress<Inbox> & { readonly node: number };
  readonly state: PluginState;
  readonly log: Readonly<Record<'debug' | 'info' | 'warn' | 'error', (message: string) => void>>;
  /** Sends a structured clone of the message, of up to 1 MiB. */
  send<Message>(to: ActorAddress<Message>, message: NoInfer<Message>): Promise<Delivery>;
  /** Ids of the live nodes, including this one. */
  nodes(): Promise<number[]>;
  /** Timers end with their actor. */
  after(ms: number, message: Inbox): Timer;
  /** The next interval starts when the message has been handled. */
  every(ms: number, message: Inbox): Timer;
  /** Starts a child. If it throws, `create` is called again after a backoff; a sixth crash in a minute crashes its parent. */
  spawn<Message>(name: string, create: () => Behavior<Message>): ActorAddress<Message>;
  /** Stops a child once it has handled the messages in its mailbox. */
  stop(child: ActorAddress<never>): Promise<void>;
  /** Resolves once the message is committed. Schemas apply to it, but interceptors do not. */
  publish(message: OutgoingMessage): Promise<Sent>;
  /** Adds to a counter on /metrics. A plugin can have 100 metrics. */
  count(name: string, by?: number): void;
  gauge(name: string, value: number): void;
}

/** An actor's handlers run one at a time: the next starts when the previous one's promise has settled. */
export interface Behavior<Inbox = never> {
  start?(context: ActorContext<Inbox>): unknown;
  receive?(message: Inbox, context: ActorContext<Inbox>, from: ActorAddress): unknown;
  /** Called on reload, disable and shutdown, but not after a crash. */
  stop?(context: ActorContext<Inbox>): unknown;
}

export interface Plugin<Inbox = never> extends Behavior<Inbox> {
  /** 1 to 64 letters, digits, `_` or `-`, starting with a letter. */
  readonly name: string;
  /** Time limit for one message or batch. Default: the `plugin.deadlineMs` setting. */
  readonly deadlineMs?: number;
  readonly intercept?: {
    readonly topics: Topics;
    readonly routesTo?: Topics;
    /** Default: the `plugin.onFailure` setting. */
    readonly onFailure?: 'open' | 'closed';
    /** Runs again when a producer retries, and should then give the same verdict. No verdict accepts the record. */
    handle(record: InterceptedRecord, context: ActorContext<Inbox>): Awaitable<Verdict | undefined> | Awaitable<void>;
  };
  readonly consume?: {
    readonly topics: Topics;
    /** Where to start in a partition without a committed offset. Default: `begin`. */
    readonly from?: 'begin' | 'end';
    /** Messages per call. Default: 500. */
    readonly batchMax?: number;
    /** Receives consecutive messages of one partition, at least once. Their offset is committed when it returns. */
    handle(messages: readonly [ReceivedMessage, ...ReceivedMessage[]], context: ActorContext<Inbox>): unknown;
  };
  onEvent?(event: BrokerEvent, context: ActorContext<Inbox>): unknown;
  /** Returns the client's identity, or undefined if this plugin does not accept the credentials. */
  authenticate?(login: Login, context: ActorContext<Inbox>): Awaitable<Identity | undefined>;
  /** Like `authenticate`, for MQTT clients without a password. `login.certificate` is verified, and `login.username` is not. */
  identify?(login: Origin, context: ActorContext<Inbox>): Awaitable<Identity | undefined>;
}

/**
 * Types a plugin module's default export. `Inbox` is the union of the messages that `receive` handles.
 * @example
 * export default definePlugin({
 *   name: 'require-key',
 *   intercept: { topics: 'orders', handle: ({ key }) => (key === null ? { reject: 'the key is missing' } : {}) },
 * });
 */
export function definePlugin<Inbox = never>(plugin: Plugin<Inbox>): Plugin<Inbox> {
  return plugin;
}
