/** The public exports of `callboard/plugin`. See docs/guides/plugins.md. */
/// <reference types="node" preserve="true" />

import type { ActorTypes, MessageKey } from '../client/actors/calls.ts';
import type { OutgoingMessage, Payload, Sent } from '../client/message.ts';
import type { ReceivedMessage } from '../client/received-message.ts';
import type { Credentials, Identity, Origin } from '../model/access/access.ts';
import type { BrokerEvent, RecordOrigin } from '../model/components/plugins.ts';
import type { Backoff } from '../model/queues/queue.ts';
import type { Layout } from '../records/values/layout.ts';
import type { KeyedBehavior } from './keyed/api.ts';
import type { StandardSchema } from './standard-schema.ts';

export type { ActorTypes, MessageKey } from '../client/actors/calls.ts';
export { UnrecoverableError } from '../client/jobs/unrecoverable.ts';
export type { ActorAlarm } from '../model/components/keyed-actors.ts';
export type {
  ActorHandlers,
  ActorJobOptions,
  ActorsToSendTo,
  AlarmOptions,
  JobAnswer,
  KeyedActor,
} from './keyed/api.ts';
export { withInput } from './standard-schema.ts';
export type {
  Backoff,
  BrokerEvent,
  KeyedBehavior,
  OutgoingMessage,
  ReceivedMessage,
  RecordOrigin,
  Sent,
  StandardSchema,
};

type Awaitable<T> = T | Promise<T>;

/** A topic name, a prefix followed by `*`, or a list of up to 100 of those. */
export type Topics = string | readonly string[];

/**
 * A record that is not stored yet. Read it like a {@link ReceivedMessage}, for example with `header(name)` or `json()`. Do not
 * modify it; return a {@link Verdict} instead.
 */
export type InterceptedRecord = Omit<ReceivedMessage, 'partition' | 'offset'> & { readonly origin: RecordOrigin };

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
  /** A name, or a prefix followed by `*` for all such plugins that have `receive`. */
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

export interface TopicInfo {
  readonly name: string;
  readonly partitions: number;
  /** The topic's settings of these names, or empty. */
  readonly mqttPrefix: string;
  readonly amqpExchange: string;
}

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

/**
 * JSON values by key, held in memory and stored in a compacted topic. Changes are committed together with the consumed
 * offset and the handler's messages. A key has up to 1,024 characters, and a value up to 256 KiB.
 */
export interface KeyedStore {
  readonly size: number;
  has(key: string): boolean;
  /** Returns a copy. Changing it has no effect until it is `set`. */
  get<T>(key: string): T | undefined;
  /** A value of undefined deletes the key. */
  set(key: string, value: unknown): void;
  /** Stores and returns what `change` makes of the value. */
  update<T>(key: string, change: (value: T | undefined) => T): T;
  delete(key: string): void;
  /** In no particular order. */
  entries<T>(): Iterable<[key: string, value: T]>;
}

/** Reads a topic at any offset. */
export interface TopicReader {
  readonly isCompacted: boolean;
  /** Whether retention may remove its oldest messages. */
  readonly expires: boolean;
  readonly partitions: readonly {
    /** For a time in Unix ms, returns the first offset with at least that timestamp, or -1. A quorum confirms `end`. */
    find(at: 'begin' | 'end' | number): Promise<number>;
    /** Reads about 1 MiB of committed messages. */
    read(offset: number): Promise<{ messages: ReceivedMessage[]; next: number }>;
  }[];
}

/** A schema of the registry. */
export interface ValueSchema {
  readonly id: number;
  readonly type: 'AVRO' | 'JSON' | 'PROTOBUF';
  readonly text: string;
  /** All direct and indirect references, dependencies first. */
  readonly references: readonly { readonly name: string; readonly text: string }[];
}

/** Reads the values that it was created for. A value is JSON, starts with a schema id, or has its topic's schema. */
export interface ValueDecoder {
  /** For a value without a schema id: the latest version that reads it, of the topic's bound subject or else of `TOPIC-value`. */
  schemaOf(value: Uint8Array): ValueSchema | undefined;
  /** The types of an Avro or Protobuf value. The first root is that of the value itself. */
  layoutOf(value: Uint8Array): Layout | undefined;
  /** Reads keys in the same way. They must be among the values that the decoder was created for. */
  readonly keys: Pick<ValueDecoder, 'schemaOf' | 'layoutOf' | 'json'>;
  /**
   * Converts Avro and Protobuf to JSON, with bytes as base64 and all digits of numbers. Other text is returned unchecked.
   * @throws if the value is not valid for its schema, or not UTF-8.
   */
  json(value: Uint8Array): string;
  /** Evaluates a filter expression, such as `$.temp > 30`. @throws SyntaxError */
  matches(
    filter: string,
    message: Pick<ReceivedMessage, 'headers' | 'value'>,
    onUnreadable?: (reason: string) => void,
  ): boolean;
}

/** A JSON Schema of an object, or a Standard Schema. */
export type OptionsSchema<Options = unknown> = StandardSchema<Options> | Readonly<Record<string, unknown>> | object;

/** The type of `context.options` unless {@link definePlugin} is given one. */
export type UntypedOptions = Readonly<Record<string, unknown>>;

/** What every handler of a plugin receives as `context`. */
export interface ActorContext<Inbox = never, Options = UntypedOptions> {
  /** The plugin's options, checked and with the schema's defaults. */
  readonly options: Options;
  /** The broker's time, in Unix ms. Unlike `Date.now`, it follows the manual clock of `testPlugin`. */
  now(): number;
  /** Add this to a message's `expires-at` header before you compare it with `now()`. It is 0 unless the clock has stepped. */
  expiryGraceMs(message: ReceivedMessage): number;
  readonly self: ActorAddress<Inbox> & { readonly node: number };
  readonly state: PluginState;
  readonly log: Readonly<Record<'debug' | 'info' | 'warn' | 'error', (message: string) => void>>;
  /** Sends a structured clone of the message, of up to 1 MiB. */
  send<Message>(to: ActorAddress<Message>, message: NoInfer<Message>): Promise<Delivery>;
  /** Ids of the live nodes, including this one. */
  nodes(): Promise<number[]>;
  /** The unique id of the cluster, or of a standalone node. */
  clusterId(): Promise<string>;
  /** Timers end with their actor. */
  after(ms: number, message: Inbox): Timer;
  /** The next interval starts when the message has been handled. */
  every(ms: number, message: Inbox): Timer;
  /** Starts a child. If it throws, `create` is called again after a backoff; a sixth failed start in a minute crashes its parent. */
  spawn<Message>(name: string, create: () => Behavior<Message, Options>): ActorAddress<Message>;
  /** Stops a child once it has handled the messages in its mailbox. */
  stop(child: ActorAddress<never>): Promise<void>;
  /** Resolves once the message is committed. Schemas apply to it, but interceptors do not. */
  publish(message: OutgoingMessage): Promise<Sent>;
  /** Looks a topic up, and creates it if the node allows auto-creation. @throws CallboardError UNKNOWN_TOPIC otherwise. */
  topic(name: string): Promise<TopicInfo>;
  /** Resolves with undefined if the topic does not exist. */
  readTopic(name: string): Promise<TopicReader | undefined>;
  /** Loads the schemas that these values of a topic need. */
  decoder(topic: string, values: readonly (Uint8Array | null)[]): Promise<ValueDecoder>;
  /** Adds to a counter on /metrics. A plugin can have 100 metrics. */
  count(name: string, by?: number): void;
  /** Sets a gauge on /metrics. */
  gauge(name: string, value: number): void;
}

/** The `context` of `consume.handle`. It also has the methods of {@link ActorContext}. */
export interface ConsumeContext<Inbox = never, Options = UntypedOptions> extends ActorContext<Inbox, Options> {
  /** The store of the messages' partition, or the one store of a singleton. It needs `consume.store`. */
  readonly store: KeyedStore;
  /** Moves one of this call's messages to the dead-letter topic, if the handler then returns. */
  reject(message: ReceivedMessage, error?: unknown): void;
  /**
   * With `store` or `exactlyOnce`, this adds the message to the handler's transaction and resolves at once, with offset
   * -1. A message that its topic refuses then fails the whole call.
   */
  publish(message: OutgoingMessage): Promise<Sent>;
}

/** The partition for which `sink.open` is called. */
export interface OpenedPartition {
  readonly topic: string;
  readonly partition: number;
  /** Differs from that of any other topic, also a deleted one of the same name. */
  readonly topicId: string;
  /** The committed offset. */
  readonly offset: number;
  /** The offset of the oldest message. If the writer's `offset` is lower, the difference counts as missed. */
  readonly begin: number;
  /** The offset after the partition's last committed message. */
  readonly end: number;
  /** Asks a quorum for the offset after the last replicated message. `end` may lag after a failover. */
  confirmEnd(): Promise<number>;
  /** Whether compaction may remove messages from the middle of the log. */
  readonly isCompacted: boolean;
  /** Reads the first committed message from `from` up to, but without, `until`. Fails if `until` is not readable yet. */
  firstMessage(from: number, until: number): Promise<ReceivedMessage | undefined>;
  /** The partition's store, for as long as the writer lives. It needs `commit: 'transaction'` or `'manual'`. */
  readonly store: KeyedStore;
}

/** The `context` of a sink's writer. It also has the methods of {@link ActorContext}. */
export interface SinkContext<Inbox = never, Options = UntypedOptions> extends ActorContext<Inbox, Options> {
  /** The offset after the messages that the writer has been given. */
  readonly next: number;
  /** Makes a message a dead letter, with the commit that passes it. */
  reject(message: ReceivedMessage, error?: unknown): void;
  /**
   * Adds a message to the next commit, until which its bytes must not change.
   * If its topic refuses it, `source` is rejected, and nothing that was staged for
   * `source` is stored. Without `source`, the commit fails. It needs `commit: 'transaction'` or `'manual'`.
   */
  stage(message: OutgoingMessage, source?: ReceivedMessage): void;
  /**
   * With `commit: 'manual'`, commits an offset up to `next`, the store and the staged messages in one transaction.
   * It fails if another node has opened the partition since. Resolves with the messages that became dead letters.
   */
  commit(offset: number): Promise<readonly ReceivedMessage[]>;
  /** Leaves the messages from this offset on for the next call, and undoes their rejections. */
  stopAt(offset: number): void;
  /** For the retry topic: until this call is committed, no writer on any node gets messages that `topic` does not have yet. */
  holdBack(topic: string): Promise<void>;
}

/** The calls of one writer do not overlap. They run beside those of other partitions and the plugin's other handlers. */
export interface SinkWriter<Inbox = never, Options = UntypedOptions> {
  /** Where to start instead of the committed offset, for a target that stores offsets itself. */
  readonly offset?: number | undefined;
  /** After the topic has grown, a key's messages wait until its earlier ones in other partitions are committed. */
  readonly keepsKeyOrder?: boolean;
  /** `messages` is empty if only transaction markers or aborted messages were read. */
  write(messages: readonly ReceivedMessage[], context: SinkContext<Inbox, Options>): unknown;
  /** Called about every second while no messages arrive. */
  idle?(context: SinkContext<Inbox, Options>): unknown;
  /** Called after a failure, and when the partition moves or the plugin stops. It cannot commit. */
  close?(): unknown;
}

/** The `context` of `singleton.run`. It also has the methods of {@link ActorContext}. */
export interface SingletonContext<Inbox = never, Options = UntypedOptions> extends ActorContext<Inbox, Options> {
  /** Aborted when the plugin stops, or another node takes over. */
  readonly signal: AbortSignal;
  /** Ends the stall that an earlier failure began, and resets the backoff. */
  healthy(): void;
  /** Stores a message that was meant for `message.topic` in the dead-letter topic. */
  deadLetter(message: OutgoingMessage, error?: unknown): Promise<void>;
}

export interface RetryPolicy {
  /** Attempts for a message on its own before it becomes a dead letter. Default: 5; -1 for no limit. */
  readonly deliveriesMax?: number;
  /** The message's partition waits this long before each retry. Default: exponential from 100 ms to 30 s. */
  readonly backoff?: Backoff | string;
}

/** An actor's handlers run one at a time: the next starts when the previous one's promise has settled. */
export interface Behavior<Inbox = never, Options = UntypedOptions> {
  /** Runs before any other handler, and again after each restart. */
  start?(context: ActorContext<Inbox, Options>): unknown;
  /** Handles the messages of `send`, `after` and `every`. */
  receive?(message: Inbox, context: ActorContext<Inbox, Options>, from: ActorAddress): unknown;
  /** Called on reload, disable, removal and shutdown, but not after a crash. */
  stop?(context: ActorContext<Inbox, Options>): unknown;
}

/** A plugin module's default export. It needs a `name`, and has the handlers that it uses. */
export interface Plugin<Inbox = never, Options = UntypedOptions> extends Behavior<Inbox, Options> {
  /** The schema of the plugin's options, which are checked when it loads. Without one, it takes none. */
  readonly options?: OptionsSchema<Options>;
  /** Returns the members that depend on the options, such as `consume` with its topics. They replace those given here. */
  configure?(options: Options): Awaitable<Partial<Omit<Plugin<Inbox, Options>, 'options' | 'configure'>>>;
  /** 1 to 64 letters, digits, `_` or `-`, starting with a letter. */
  readonly name: string;
  /** Time limit for one message or batch. Default: the `plugin.deadlineMs` setting. */
  readonly deadlineMs?: number;
  /** Checks, changes or routes records before they are stored. */
  readonly intercept?: {
    readonly topics: Topics;
    readonly routesTo?: Topics;
    /** Default: the `plugin.onFailure` setting. */
    readonly onFailure?: 'open' | 'closed';
    /** Refuses dead letters, redrives, restores, mirrors, routes and publishes by other interceptors that would bypass it. Default: true. */
    readonly guardMoves?: boolean;
    /** Runs again when a producer retries, and should then give the same verdict. No verdict accepts the record. */
    handle(
      record: InterceptedRecord,
      context: ActorContext<Inbox, Options>,
    ): Awaitable<Verdict | undefined> | Awaitable<void>;
  };
  /** Processes stored messages. */
  readonly consume?: {
    readonly topics: Topics;
    /** Where to start in the partitions that exist when it first runs. Later ones are read whole. Default: `begin`. */
    readonly from?: 'begin' | 'end';
    /** Messages per call. Default: 500. */
    readonly batchMax?: number;
    /** One node reads all partitions, and another takes over if it fails. By default each node reads those that it leads. */
    readonly singleton?: boolean;
    /**
     * Retries a failed call without a restart, and moves a message that keeps failing to the dead-letter topic. By
     * default the plugin restarts, and the partition is retried without a limit.
     */
    readonly retry?: boolean | RetryPolicy;
    /** Default: `plugin.NAME.dlq`. Naming one implies `retry`. */
    readonly deadLetterTopic?: string;
    /** Commits what the handler publishes in one transaction with the offset. */
    readonly exactlyOnce?: boolean;
    /** Gives the handler `context.store`. Implies `exactlyOnce`. */
    readonly store?: boolean;
    /** Receives consecutive messages of one partition, at least once. Their offset is committed after it has returned. */
    handle(
      messages: readonly [ReceivedMessage, ...ReceivedMessage[]],
      context: ConsumeContext<Inbox, Options>,
    ): unknown;
  };
  /** Replaces `consume` for a target that may be down, keeps its own offsets, or is written only now and then. */
  readonly sink?: {
    readonly topics: Topics;
    /** Where to start in the partitions that exist when it first runs. Later ones are read whole. Default: `begin`. */
    readonly from?: 'begin' | 'end';
    /** Messages per call. Default: 500. */
    readonly batchMax?: number;
    /** Default: exponential from 100 ms to 30 s. An error's `retryAfterMs` lengthens the wait, up to an hour. */
    readonly backoff?: Backoff | string;
    /** Default: `plugin.NAME.dlq`. */
    readonly deadLetterTopic?: string;
    /**
     * `offset`, the default, commits the offset after each `write`. `transaction` commits the store and the staged
     * messages with it. `manual` leaves that transaction to `context.commit`.
     */
    readonly commit?: 'offset' | 'transaction' | 'manual';
    /** Called for each partition that this node leads, and again after the backoff if the writer has thrown. */
    open(partition: OpenedPartition, context: ActorContext<Inbox, Options>): Awaitable<SinkWriter<Inbox, Options>>;
  };
  /** Replaces `consume` with a durable actor for each key. {@link defineActors} fills it in. */
  readonly actors?: KeyedBehavior<unknown, Options>;
  /** Work that one node of the cluster does, such as reading from another system. */
  readonly singleton?: {
    /** Default: exponential from 100 ms to 30 s. */
    readonly backoff?: Backoff | string;
    /** Default: `plugin.NAME.dlq`. */
    readonly deadLetterTopic?: string;
    /** Runs without a deadline until `context.signal` is aborted. If it ends before, it runs again after the backoff. */
    run(context: SingletonContext<Inbox, Options>): unknown;
  };
  /** Receives the events of the broker. */
  onEvent?(event: BrokerEvent, context: ActorContext<Inbox, Options>): unknown;
  /** Returns the client's identity, or undefined if this plugin does not accept the credentials. */
  authenticate?(login: Login, context: ActorContext<Inbox, Options>): Awaitable<Identity | undefined>;
  /** Like `authenticate`, for MQTT clients without a password. `login.certificate` is verified, and `login.username` is not. */
  identify?(login: Origin, context: ActorContext<Inbox, Options>): Awaitable<Identity | undefined>;
  /**
   * Lets this many calls of `authenticate` and `identify`, from 1 to 500, run at once, beside the plugin's other handlers.
   * Without it, a login waits for its turn like any other handler.
   */
  readonly concurrentLogins?: number;
}

/**
 * Types a plugin module's default export. `Inbox` is the union of the messages that `receive` handles, and `Options`
 * is the type that the `options` schema describes.
 * @example
 * export default definePlugin({
 *   name: 'require-key',
 *   intercept: { topics: 'orders', handle: ({ key }) => (key === null ? { reject: 'the key is missing' } : {}) },
 * });
 */
export function definePlugin<Inbox = never, Options = UntypedOptions>(
  plugin: Plugin<Inbox, Options>,
): Plugin<Inbox, Options> {
  return plugin;
}

/** The argument of {@link defineActors}. */
export interface ActorsDefinition<State, Options = UntypedOptions, Name extends string = string>
  extends KeyedBehavior<State, Options, Name>,
    Pick<Plugin<never, Options>, 'name' | 'options' | 'deadlineMs' | 'start' | 'stop'> {
  /** Returns the members that depend on the options, such as `from`. They replace those given here. */
  configure?(
    options: Options,
  ): Awaitable<Partial<KeyedBehavior<NoInfer<State>, Options> & Pick<Plugin, 'name' | 'deadlineMs'>>>;
}

/**
 * Makes a plugin that has a durable actor for each key, with its own state and alarms. Give no type arguments, so that
 * the types of the handlers are inferred, and annotate the result of `initial` instead.
 * @example
 * export default defineActors({
 *   name: 'counters',
 *   initial: () => ({ count: 0 }),
 *   on: { add: (self, by: number) => (self.state.count += by) },
 * });
 */
export function defineActors<
  State,
  Options = UntypedOptions,
  Name extends string = string,
  On = unknown,
  Receive = unknown,
>(
  definition: ActorsDefinition<State, Options, Name> & { readonly on?: On; readonly receive?: Receive },
): Plugin<never, Options> & ActorTypes<State, On, MessageKey<On, Receive>> {
  const { configure, ...declared } = definition as ActorsDefinition<State, Options>;
  const pluginOf = ({ name, options, deadlineMs, start, stop, ...actors }: typeof declared) =>
    ({ name, options, deadlineMs, start, stop, actors }) as Plugin<never, Options> & ActorTypes<State, On, never>;
  if (configure === undefined) return pluginOf(declared);
  return {
    ...pluginOf(declared),
    configure: async (options) => pluginOf({ ...declared, ...(await configure(options)) }),
  };
}
