/** What a kind of connector, such as `postgres` or `mqtt`, declares and implements. `kinds.ts` lists the kinds. */
import { checkName, isInternal } from '../model/topics/topic.ts';
import type { ActorContext, OpenedPartition, OutgoingMessage, ReceivedMessage, ValueSchema } from '../plugins/index.ts';
import type { SingletonInternals } from '../plugins/worker/singleton.ts';
import type { OpenedInternals, SinkInternals, Version, WriterInternals } from '../plugins/worker/sink.ts';
import type { Layout } from '../records/values/layout.ts';
import type { Parser } from '../settings/parsers.ts';
import type { Settings } from '../settings/settings.ts';

export type { OpenedInternals, SinkInternals, Version, WriterInternals };

type Awaitable<T> = T | Promise<T>;

/** A parser also gets text where it expects a number or a boolean, because `${NAME}` yields text. */
export interface Option<T> extends Parser<T> {
  readonly isRequired: boolean;
  readonly byDefault?: T;
  /** The value, or each value of a map, is never shown. Of a URL in any option, only the scheme and host are shown. */
  readonly isSecret?: boolean;
}

export const required = <T>(parser: Parser<T>): Option<T> => ({ ...parser, isRequired: true });
export const secret = <T>(option: Option<T>): Option<T> => ({ ...option, isSecret: true });
export function optional<T>(parser: Parser<T>): Option<T | undefined>;
export function optional<T>(parser: Parser<T>, byDefault: T): Option<T>;
export function optional<T>(parser: Parser<T>, byDefault?: T): Option<T | undefined> {
  return { ...parser, isRequired: false, byDefault };
}

export const topicName = (takesPrefix = false): Parser<string> => ({
  allowed: `a topic name${takesPrefix ? ', or a prefix followed by *' : ''}`,
  parse: (given) => {
    const name = typeof given === 'string' && takesPrefix ? given.replace(/\*$/, '') : given;
    return checkName('topic', name).ok && !isInternal(String(name)) ? (given as string) : undefined;
  },
});

export type OptionTable = Readonly<Record<string, Option<unknown>>>;
export type OptionsOf<Table> = { readonly [Name in keyof Table]: Table[Name] extends Option<infer T> ? T : never };

/** The node loads a kind's module to check definitions, so the module imports its library only in `start` or `run`. */
interface Kind<Options> {
  readonly options: OptionTable;
  /** The option that a plain value stands for, as in `topic: alarms`. */
  readonly shorthand?: string;
  /** Checks the options together. `refuse` reports the line of the option, and must not be given a secret. */
  check?(options: Options, refuse: (option: string, message: string) => void, settings: Settings): Awaitable<void>;
  /**
   * Returns the problem if a parameter of `url` cannot be honoured. Earlier releases ignored such parameters, so this
   * makes the connector invalid without keeping its node from starting.
   */
  checkUrl?(options: Options): string | undefined;
  /** For `connector test`: the name that a message gets at its target, if known, or null if it is not passed on. */
  previewName?(options: Options, message: ReceivedMessage, settings: Settings): string | null | undefined;
}

/** Returns, for at least the first record, the JSON of each result or why there is none. */
export type Evaluate = (records: readonly ConnectorRecord[]) => Promise<(string[] | string)[]>;

export interface ConnectorContext
  extends Pick<ActorContext, 'log' | 'now' | 'expiryGraceMs' | 'state' | 'count' | 'gauge' | 'clusterId'> {
  readonly findTopic: ActorContext['topic'];
  /** False also if the topic does not exist. */
  isCompacted(topic: string): Promise<boolean>;
  /** Passes a message to the `receive` of every connector's source, on all nodes. It may be lost. */
  tellSources(message: unknown): Promise<void>;
  /** Compiles JSONata that sees a record's message as `map` does, and the record as `$result`. */
  compile(expression: string): Promise<Evaluate>;
  /** The connector's name. */
  readonly name: string;
  /** The node's settings, without secrets other than those of `remote.*`. */
  readonly settings: Settings;
}

/** Thrown for a record that can never be written. Any other error means that the other side is unavailable. */
export class Refusal extends Error {}

export const NEEDS_KEY = 'the message has no key, which formerKeys: delete needs';

/** A message that passed `where`, or one of the results that `map` made of it. */
export interface ConnectorRecord {
  /** A dead letter that was sent back has its own timestamp and headers, but its place in the retry topic. */
  readonly message: ReceivedMessage;
  /** The message's topic. For a dead letter that was sent back, the topic that it first came from. */
  readonly topic: string;
  /** The message's place in `topic`. */
  readonly origin: { readonly partition: number; readonly offset: number };
  /** The record as it was before `map`. */
  readonly source: ConnectorRecord;
  /** A tombstone, the empty message that clears a retained MQTT message, or the result `null`. */
  readonly isDeletion: boolean;
  /** A deletion in place of a version that the rule has dropped. It is counted as filtered. */
  readonly isRetraction: boolean;
  /** It is redriven, and a later message with another key has had the same key in the target. */
  isOutranked?: boolean;
  /** Counts the results of one message from 0. */
  readonly index: number;
  /** Without `map`, the message's bytes. With it, the result as JSON, or as plain text if it is a string. */
  readonly value: Buffer | null;
  /** The registered schema of `value`. Undefined after `map`. */
  readonly schema: ValueSchema | undefined;
  /** The Avro or Protobuf type of `data` as its first root, also after `map`. An unknown type is a union without branches. */
  readonly layout: Layout | undefined;
  readonly keyLayout: Layout | undefined;
  /** The result of `tombstoneKey`. */
  readonly mappedKey?: { readonly json: string } | undefined;
  /**
   * The decoded key as JSON, without Kafka Connect's wrapper. Text other than a JSON object or string becomes a string.
   * For a deletion, it is the result of `tombstoneKey` if there is one. Undefined without a key. @throws Refusal
   */
  keyJson(): string | undefined;
  /** The value as JSON data, decoded by its schema if it has one. Null for a deletion. @throws Refusal */
  data(): unknown;
  /** Like `data`, as JSON text, in which numbers keep all their digits. @throws Refusal */
  json(): string;
  /** Frees the decoded value, which is decoded again if it is needed. */
  release?(): void;
}

/** `topicId` has only digits and `-`. */
export interface SinkPartition extends Omit<OpenedPartition, 'store'> {
  /** What the last `checkpoint` saved for this partition of this topic. */
  readonly state: unknown;
  /** When an operator set the committed offset. Only with `commits: 'checkpoints'` is it still known after a commit. */
  readonly resetAt?: number | undefined;
}

export interface WriteContext {
  /** The offset after the messages that have been read, including those that the rule dropped. */
  readonly next: number;
  /** The messages of this call, including those that the rule dropped. */
  readonly messages: readonly ReceivedMessage[];
  /** The messages of this call that the rule refused. */
  readonly refused: readonly ConnectorRecord[];
  /** Says that the target has confirmed something, so that neither this write nor those behind it count as stuck. */
  progressed?(): void;
  /** For a keyed target that cannot fence a former leader. Await it before each request, if it returns a promise. */
  stillLeads?(): Promise<void> | undefined;
  /** Whether an operator wants the next message that fails on its own to be set aside. */
  readonly seeksBlocker?: boolean;
  /** Like `refuse`, for that message. The write must then end soon, so that it is committed. */
  setAside?(message: ReceivedMessage, reason: unknown): void;
  /** Counts a message as filtered instead of written. */
  skip(message: ReceivedMessage): void;
  /** Leaves the messages from this offset on for the next call, and lowers `next` to it. */
  stopAt(offset: number): void;
  /** Makes a message a dead letter, with the commit that passes it. Secrets are removed from the reason. */
  refuse(message: ReceivedMessage, reason: unknown): void;
  /**
   * For `commits: 'checkpoints'`. Commits the offset and up to 250 KiB of JSON state together. It fails if another node
   * has opened the partition since, so a plan that is saved before a side effect is the plan that every successor sees.
   */
  checkpoint(offset: number, state?: unknown): Promise<void>;
  /** For `commits: 'transactions'`. If the topic refuses the output, `source` becomes a dead letter. */
  publish(output: OutgoingMessage, source: ReceivedMessage): void;
  /** Instead of `publish`: also deletes what earlier versions have written under other keys. A dry run lacks it. */
  publishVersions?(targets: Parameters<SinkInternals['stageVersions']>[0], versions: readonly Version[]): Promise<void>;
}

/**
 * Writes one partition. Its calls do not overlap, but those of different partitions do. A call may take 5 minutes.
 * If one throws, the writer is closed, the alert starts, and after a backoff a new writer continues at the committed
 * offset. The error's `retryAfterMs`, if it has one, lengthens the backoff.
 */
export interface PartitionWriter extends WriterInternals {
  /** Where to continue instead of the committed offset, for a target that stores offsets itself. */
  readonly offset?: number | undefined;
  /** Gets the records in order. There are none if the rule dropped all messages. All records of a message come together. */
  write(records: readonly ConnectorRecord[], context: WriteContext): Awaitable<void>;
  /** Called about every second while no messages arrive. */
  idle?(context: WriteContext): Awaitable<void>;
  /** Frees memory. It cannot commit: the partition may already belong to another node. */
  close?(): Awaitable<void>;
}

export interface Sink {
  /** Called on the node that leads the partition. */
  open(partition: SinkPartition): Awaitable<PartitionWriter>;
  /**
   * For each record, the key under which the target keeps only its latest version, or undefined if it keeps them all.
   * Only a record with such a key can be a retraction, or be skipped as outdated when it is redriven.
   */
  keysOf?(records: readonly ConnectorRecord[]): Awaitable<readonly (string | undefined)[]>;
  /** False if `keysOf` never has a key. */
  readonly isKeyed?: boolean;
  /** Whether a message of this topic replaces all records of its key's earlier versions, whatever their keys are. */
  followsKeys?(topic: string): Promise<boolean>;
  close?(): Awaitable<void>;
}

/** The `to` of a connector that reads local topics. */
export interface SinkKind<Options = never> extends Kind<Options> {
  /**
   * `writes`: the offset is committed after each `write`. `checkpoints`: only by `checkpoint`, so the writer may buffer.
   * `transactions`: after each `write`, together with the dead letters and what the writer publishes.
   */
  readonly commits: 'writes' | 'checkpoints' | 'transactions';
  /** Messages per `write`, which also has at most about 4 MiB. Default: 5,000. */
  readonly batchMax?: number;
  /** Whether the target removes a key for its deletion. Without this, deletions pass `where`, and `keysOf` decides. */
  deletes?(options: Options): boolean;
  /** Whether it reads a deletion's key with `keyJson`. */
  takesTombstoneKey?(options: Options): boolean;
  /** The topics to read if the definition has no `from`. */
  reads?(options: Options, settings: Settings): readonly string[];
  /** The local topics that it writes, as names or prefixes followed by `*`, for the check for cycles. */
  writes?(options: Options, settings: Settings): readonly string[];
  /** What `connector test` shows of a record, if not its value. @throws Refusal if the record could never be written. */
  preview?(options: Options, record: ConnectorRecord): string | undefined;
  /** Called when the node opens its first partition, and again if it throws. */
  start(options: Options, context: ConnectorContext): Awaitable<Sink>;
}

/** `topic` defaults to the definition's `to.topic`. */
export type InboundMessage = Omit<OutgoingMessage, 'topic'> & {
  readonly topic?: string;
  /** Why the message was not read whole. It is then only reported. */
  readonly excess?: string | undefined;
  /** If it is too large even for a dead letter, the sender keeps it and the later messages, and the connector stops. */
  readonly canWait?: boolean;
};

/** The rule's results, with the values to store. */
export interface Passed {
  /** How many of the messages were looked at, which is at least one. */
  readonly count: number;
  readonly records: readonly Pick<ConnectorRecord, 'message' | 'value'>[];
  readonly filtered: readonly ReceivedMessage[];
  readonly refused: Map<ReceivedMessage, string>;
}

/** The parts of `deliver`, for a source that appends and counts its records itself. */
export interface DirectAccess extends SingletonInternals {
  readonly deadLetterTopic: string;
  apply(messages: readonly ReceivedMessage[]): Promise<Passed>;
  deadLetter(message: ReceivedMessage, reason: unknown): Promise<void>;
  /** The text of an error, without secrets. */
  describe(reason: unknown): string;
}

export interface SourceContext extends ConnectorContext {
  /** Aborted when the connector stops or moves to another node. `run` must then disconnect and return. */
  readonly signal: AbortSignal;
  /** The definition's `to.topic`. */
  readonly topic: string | undefined;
  /**
   * Applies the rule, and resolves once every message is committed, dropped or a dead letter, so that it may be
   * acknowledged. Returns those that were left to their sender: see `canWait`. Calls must not overlap.
   */
  deliver(messages: readonly InboundMessage[]): Promise<InboundMessage[]>;
  readonly direct: DirectAccess;
  /** Reports that the other side has been reached, which ends the alert and resets the backoff. */
  connected(): void;
}

/** The `from` of a connector that writes local topics. */
export interface SourceKind<Options = never> extends Kind<Options> {
  /** Each message names one of the topics in `writes`, so the definition has no `to`. */
  readonly choosesTopics?: true;
  /** The topics that it writes if the definition has no `to`. Without this, `to: { topic }` is required. */
  writes?(options: Options, settings: Settings): readonly string[];
  /**
   * Runs on one node of the cluster, until `signal` is aborted. If it throws or returns before that, the alert starts
   * and it runs again after a backoff. During a failover, the old node may still run it for a moment.
   */
  run(options: Options, context: SourceContext): Promise<void>;
  /** How many messages wait at the other side, for the status of a paused connector. */
  backlog?(options: Options): Promise<number>;
  /** Returns a warning if the messages of this sink may come back through the source without being recognized. */
  warnOf?(options: Options, sink: { readonly kind: SinkKind; readonly options: never }): string | undefined;
  /** Gets what any connector or plugin tells the sources, also on the nodes where `run` is not running. */
  receive?(options: Options, message: unknown): void;
}

export const defineSink = <const Table extends OptionTable>(
  kind: SinkKind<OptionsOf<Table>> & { readonly options: Table },
): SinkKind<OptionsOf<Table>> => kind;

export const defineSource = <const Table extends OptionTable>(
  kind: SourceKind<OptionsOf<Table>> & { readonly options: Table },
): SourceKind<OptionsOf<Table>> => kind;
