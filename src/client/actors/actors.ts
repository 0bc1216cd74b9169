/** Sends to the keyed actors of a plugin, changes them, and reads their state from its topic. */

import { payloadOf, strictJson } from '../../base/strict-json.ts';
import {
  type ActorChange,
  type ActorChanged,
  CHANGE_VALID_MS,
  REQUEST_ID,
  REQUEST_ID_CHARS_MAX,
} from '../../model/components/actor-requests.ts';
import {
  ACTOR_KEY_HELP,
  type ActorSnapshot,
  actorTopicsOf,
  alarmsOf,
  decodeActor,
  isActorKey,
  PARTITION_KEY,
  REPLY_KEY_PREFIX,
  snapshotOf,
} from '../../model/components/keyed-actors.ts';
import { CallboardError, invalidOption, toError } from '../errors.ts';
import { type OutgoingMessage, type Sent, withHeader } from '../message.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { CALL_OPTIONS, callOptions, checkOptions, pick, rulesOf, STRICT_CALL_OPTIONS } from '../option-check.ts';
import { positive } from '../options.ts';
import type { RequestOptions } from '../queue/request-reply.ts';
import type { ReceivedMessage } from '../received-message.ts';
import type { Topics } from '../topics.ts';
import { pause } from '../wait.ts';
import { type ActorCalls, callsOf, callValueOf, parseCallValue, type UntypedHandlers } from './calls.ts';
import { type ActorListOptions, type ActorPage, hasFilter, listActors, matcherOf, type Readings } from './list.ts';
import { type ActorMigration, migrateAll } from './migration.ts';
import { StateTopic } from './state-topic.ts';

export interface ActorSendOptions extends Pick<OutgoingMessage, 'headers' | 'deduplication'> {
  /**
   * Up to 256 characters. The actor handles only the first message with this id, for as long as the plugin's `keepRepliesFor`.
   * It counts for each actor, whereas the ids of `deduplication` count for all actors of the plugin together.
   */
  readonly requestId?: string | undefined;
}

export interface ActorAskOptions
  extends Pick<OutgoingMessage, 'headers'>,
    Pick<RequestOptions, 'timeoutMs' | 'signal'> {
  /** Stores the reply in `plugin.NAME.inbox.reply` or `plugin.NAME.inbox.reply.ANYTHING`. By default only the caller gets it. */
  readonly replyTo?: string;
  /**
   * Up to 256 characters. For as long as the plugin's `keepRepliesFor`, a repeat with this id is not handled again. It gets
   * the first reply, with the header `reply-repeated`.
   */
  readonly requestId?: string | undefined;
}

/** The result of `send`. It includes `void`, so that a program can treat the call as a `Promise<void>`. */
// biome-ignore lint/suspicious/noConfusingVoidType: see above.
export type ActorSent = Sent & void;

/** What `set` changes. It needs a state, an alarm, or both. */
export interface ActorUpdate<State = unknown> {
  /** Plain JSON data. Without it, the actor must exist, and keeps its state. */
  readonly state?: State | undefined;
  /** The version whose shape `state` has. By default that of the code, but it is required if the stored state is older. */
  readonly version?: number | undefined;
  /** The change is refused unless the actor's state equals this. */
  readonly ifState?: unknown;
  /** Sets the alarm with this name, or the one without a name, to a time in Unix ms. Null clears it. */
  readonly alarm?: { readonly name?: string | undefined; readonly at: number | null } | undefined;
}

/** @hidden */
export interface ActorsHost {
  readonly connection: ReconnectingConnection;
  readonly topics: Topics;
  send(message: OutgoingMessage): Promise<Sent>;
  request(message: OutgoingMessage, options: RequestOptions): Promise<ReceivedMessage>;
}

const SEND_OPTIONS = rulesOf<ActorSendOptions>({ headers: 1, deduplication: 1, requestId: 1 }, { strict: true });
const ASK_OPTIONS = callOptions('headers replyTo requestId', { strict: true });
const LIST_OPTIONS = callOptions('prefix after limit stopAfterMs retrying overdue hot failed', { strict: true });
const MIGRATE_ALL_OPTIONS = callOptions('stopAfterMs', { strict: true });
const UPDATE_MEMBERS = rulesOf<ActorUpdate>({ state: 1, version: 1, ifState: 1, alarm: 1 }, { strict: true });
const MOVE_WAIT_MS = { min: 2, max: 2_048 };
const DATE_MAX = 8.64e15;

const AFTER_TIMEOUT = {
  ask: 'The actor may still handle the message. Only a request that has a request id can be repeated safely.',
  identified: 'The actor may still handle the message. It is safe to repeat the request with the same request id.',
  change: `The change may still take effect within ${CHANGE_VALID_MS / 1_000} s. Check "callboard plugin list" and the actor's state.`,
};

interface OpenList {
  /** The cluster, the topic and the prefix. */
  readonly subject: string;
  /** On the monotonic clock. A list that is continued later may have missed a deletion that compaction has removed. */
  readonly expiresAtMs: number;
  readonly readings: Readings;
}

const OPEN_LIST_MS = 30_000;
/** Each connection's latest list that has more pages. The garbage collector frees one that is not continued. */
const openLists = new WeakMap<ReconnectingConnection, WeakRef<OpenList>>();

/** The keyed actors of one plugin. A value that is neither text nor bytes is sent as JSON. */
export class Actors<State = unknown, On = UntypedHandlers, Key extends string = string> {
  readonly name: string;
  readonly #host: ActorsHost;

  /** Use `client.actors(name)` instead. */
  constructor(host: ActorsHost, name: string) {
    this.name = name;
    this.#host = host;
  }

  /**
   * Returns the handlers of an actor's `on` as methods. Each works like {@link ask}, and resolves with the handler's result.
   * @example const status = await client.actors<typeof saga>('saga').get('A-17').place(order, { requestId: 'place' });
   */
  get(key: string): ActorCalls<On, ActorAskOptions> {
    return callsOf(async (input, options) =>
      parseCallValue((await this.ask(key as Key, inputOf(input), options)).value),
    );
  }

  /** Like {@link get}, but each method works like {@link send}. */
  sendTo(key: string): ActorCalls<On, ActorSendOptions, Promise<ActorSent>> {
    return callsOf(async (input, options) => this.send(key as Key, inputOf(input), options));
  }

  /**
   * Resolves once the message is stored. The actor handles it later. With `deduplication`, the result's `duplicate` tells
   * whether the message was dropped.
   * @throws CallboardError UNKNOWN_TOPIC if no plugin of this name has started keyed actors.
   */
  async send(key: Key, value?: unknown, options: ActorSendOptions = {}): Promise<ActorSent> {
    checkOptions(this.#host.connection.reporter, 'actors.send()', options, SEND_OPTIONS);
    const { requestId, headers = [], ...rest } = options ?? {};
    const message = { ...rest, ...this.#messageOf(key, value), headers: withRequestId(headers, requestId) };
    return (await this.#host.send(message).catch(this.#explain)) as ActorSent;
  }

  /**
   * Sends a message, and resolves with the reply once the actor's changes are committed.
   * @throws CallboardError RESPONDER_FAILED if the message became a dead letter, or was refused, in which case the error's
   * `reply.isRefused` is true. After TIMED_OUT, the actor may still handle the message.
   */
  async ask(key: Key, value?: unknown, options: ActorAskOptions = {}): Promise<ReceivedMessage> {
    checkOptions(this.#host.connection.reporter, 'actors.ask()', options, ASK_OPTIONS);
    const { headers = [], requestId, ...rest } = options;
    const { reply } = actorTopicsOf(this.name);
    if (!`${rest.replyTo ?? reply}.`.startsWith(`${reply}.`))
      throw invalidOption(`replyTo must be ${reply} or ${reply}.ANYTHING, not ${rest.replyTo}`);
    const message = { ...this.#messageOf(key, value), headers: withRequestId(headers, requestId) };
    const hint = requestId === undefined ? AFTER_TIMEOUT.ask : AFTER_TIMEOUT.identified;
    return this.#request(message, rest, hint);
  }

  /**
   * Reads an actor's committed state and alarms, also while the plugin is down. Undefined if the actor does not exist.
   * @throws CallboardError UNAVAILABLE if the actors are moving to more partitions, and that takes more than a few seconds.
   */
  async state(key: string, options: CallOptions = {}): Promise<ActorSnapshot<State> | undefined> {
    checkOptions(this.#host.connection.reporter, 'actors.state()', options, CALL_OPTIONS);
    checkKey(key);
    // An actor is in one partition at a time. Its absence only counts if no move to more partitions has come between.
    let count: number | undefined;
    for (let waitMs = MOVE_WAIT_MS.min; waitMs <= MOVE_WAIT_MS.max; waitMs *= 2) {
      const topic = await this.#stateTopic(options);
      const partition = await topic.partitionOf(key, count);
      const text = await topic.latest(partition, key);
      if (text !== undefined) {
        const hasDelay = alarmsOf(decodeActor(text)).some(([, time]) => time > 0);
        return snapshotOf(key, text, hasDelay ? await topic.latest(partition, PARTITION_KEY) : undefined);
      }
      const growth = await topic.growth();
      const settled = growth?.step === 'done' ? growth.to : undefined;
      if (growth === undefined || (settled !== undefined && settled === count)) return undefined;
      count = settled;
      await pause(this.#host.connection.options.world.clock, waitMs, options.signal);
    }
    throw new CallboardError('UNAVAILABLE', `the actors ${this.name} are moving to more partitions`);
  }

  /**
   * Returns the actors, sorted by key, or with `limit` one page of them. The first page reads the whole state topic, and so
   * does each page with a filter. `timeoutMs` applies to each request.
   * @example const { items } = await client.actors('orders').list({ retrying: true, overdue: true });
   */
  async list(options: ActorListOptions = {}): Promise<ActorPage> {
    checkOptions(this.#host.connection.reporter, 'actors.list()', options, LIST_OPTIONS);
    const { prefix = '', after = '', limit = Number.MAX_SAFE_INTEGER, stopAfterMs } = options;
    if (typeof prefix !== 'string' || typeof after !== 'string') throw invalidOption('prefix and after must be text');
    if (!Number.isSafeInteger(limit) || limit < 1)
      throw invalidOption(`limit must be a positive integer, not ${limit}`);
    const query = { prefix, after, limit, matches: matcherOf(options), ...this.#timing(stopAfterMs) };
    const topic = await this.#stateTopic(options);
    if (hasFilter(options)) return topic.whileUnmoved(() => listActors(topic, query));
    const { connection } = this.#host;
    const nowMs = connection.options.world.clock.monotonicMs();
    const subject = JSON.stringify([connection.cluster.generation, topic.id, prefix]);
    const open = openLists.get(connection)?.deref();
    // Concurrent calls must not share the readings.
    openLists.delete(connection);
    const readings: Readings = open?.subject === subject && nowMs < open.expiresAtMs ? open.readings : new Map();
    const page = await topic.whileUnmoved(() => listActors(topic, query, readings));
    if (page.complete && page.next !== null)
      openLists.set(connection, new WeakRef({ subject, expiresAtMs: nowMs + OPEN_LIST_MS, readings }));
    return page;
  }

  /**
   * Changes an actor's state or alarm between two of its handlers, ahead of the messages that wait. Resolves once that is committed.
   * @throws CallboardError RESPONDER_FAILED if the plugin refuses the change, for example because of `ifState`.
   * @example await client.actors('orders').set('A-17', { state: { status: 'paid' }, ifState: { status: 'open' } });
   */
  async set(key: string, update: ActorUpdate<State>, options: CallOptions = {}): Promise<ActorChanged> {
    const { reporter } = this.#host.connection;
    checkOptions(reporter, 'actors.set()', options, STRICT_CALL_OPTIONS);
    checkOptions(reporter, 'the second argument of actors.set()', update, UPDATE_MEMBERS);
    return this.#change(key, changeOf(update ?? {}), options);
  }

  /** Removes an actor's state and alarms. The messages that wait for it are then handled by a new actor. */
  async delete(key: string, options: CallOptions = {}): Promise<ActorChanged> {
    checkOptions(this.#host.connection.reporter, 'actors.delete()', options, STRICT_CALL_OPTIONS);
    return this.#change(key, { op: 'delete' }, options);
  }

  /**
   * Makes the message or alarm that an actor is retrying a dead letter, so that the actor goes on with its later messages.
   * @throws CallboardError RESPONDER_FAILED if the actor is not retrying anything.
   */
  async skip(key: string, options: CallOptions = {}): Promise<ActorChanged> {
    checkOptions(this.#host.connection.reporter, 'actors.skip()', options, STRICT_CALL_OPTIONS);
    return this.#change(key, { op: 'skip' }, options);
  }

  /** Stores an actor's state in the shape of the running code. Code with a lower `version` is refused from then on. */
  async migrate(key: string, options: CallOptions = {}): Promise<ActorChanged> {
    checkOptions(this.#host.connection.reporter, 'actors.migrate()', options, STRICT_CALL_OPTIONS);
    return this.#change(key, { op: 'migrate' }, options);
  }

  /** Calls `migrate` for every actor whose state is older than the running code. `timeoutMs` applies to each request. */
  async migrateAll(options: CallOptions & Pick<ActorListOptions, 'stopAfterMs'> = {}): Promise<ActorMigration> {
    checkOptions(this.#host.connection.reporter, 'actors.migrateAll()', options, MIGRATE_ALL_OPTIONS);
    const limits = pick(options, CALL_OPTIONS);
    const timing = this.#timing(options.stopAfterMs);
    await this.#host.connection.call({ call: 'checkActors', name: this.name, action: 'migrate' }, limits);
    const topic = await this.#stateTopic(limits);
    return topic.whileUnmoved(() =>
      migrateAll(topic, {
        ...timing,
        migrate: (key) => this.#sendChange(key, { op: 'migrate' }, limits),
        versionOf: async (key) => (await this.state(key, limits))?.version ?? 0,
      }),
    );
  }

  readonly #explain = (cause: unknown): never => {
    if (toError(cause).code !== 'UNKNOWN_TOPIC') throw cause;
    throw new CallboardError('UNKNOWN_TOPIC', `no plugin named ${this.name} has started keyed actors`, {
      cause,
      hint: 'Check the name, and the state of the plugin with "callboard plugin list".',
    });
  };

  #messageOf(key: string, value: unknown): OutgoingMessage {
    checkKey(key);
    return { topic: actorTopicsOf(this.name).inbox, key, value: validated(() => payloadOf(value, 'value')) };
  }

  async #request(message: OutgoingMessage, options: RequestOptions, hint: string): Promise<ReceivedMessage> {
    const { topics } = this.#host;
    // A request would create the topics of a misspelt name.
    if (topics.known(message.topic) === undefined)
      await topics.refresh(message.topic, { signal: options.signal }).catch(this.#explain);
    return this.#host.request(message, options).catch((cause: unknown) => {
      const error = toError(cause);
      throw error.code === 'TIMED_OUT' ? new CallboardError(error.code, error.message, { hint }) : cause;
    });
  }

  async #change(key: string, change: ActorChange, options: CallOptions): Promise<ActorChanged> {
    checkKey(key);
    await this.#host.connection.call({ call: 'checkActors', name: this.name, action: change.op, key }, options);
    return this.#sendChange(key, change, options);
  }

  async #sendChange(key: string, change: ActorChange, options: CallOptions): Promise<ActorChanged> {
    const message = { topic: actorTopicsOf(this.name).control, key, value: JSON.stringify(change) };
    return (await this.#request(message, options, AFTER_TIMEOUT.change)).json() as ActorChanged;
  }

  #stateTopic(options: CallOptions): Promise<StateTopic> {
    return StateTopic.open(this.#host.connection, this.name, pick(options ?? {}, CALL_OPTIONS)).catch(this.#explain);
  }

  #timing(stopAfterMs: number | undefined) {
    const { clock } = this.#host.connection.options.world;
    const stopsAt =
      stopAfterMs === undefined ? Number.POSITIVE_INFINITY : clock.monotonicMs() + positive('stopAfterMs', stopAfterMs);
    return { now: clock.now(), mustStop: () => clock.monotonicMs() > stopsAt };
  }
}

function validated<T>(encode: () => T): T {
  try {
    return encode();
  } catch (cause) {
    throw new CallboardError('INVALID_OPTION', toError(cause).message, { cause });
  }
}

const inputOf = (input: unknown): string | null => validated(() => callValueOf(input, 'input'));

export function checkKey(key: unknown): void {
  if (typeof key === 'string' && key.startsWith(REPLY_KEY_PREFIX))
    throw invalidOption(`the keys that start with ${JSON.stringify(REPLY_KEY_PREFIX)} are reserved`);
  if (!isActorKey(key))
    throw invalidOption(
      `an actor's key must be ${ACTOR_KEY_HELP}, not the ${typeof key} "${String(key).slice(0, 40)}"`,
    );
}

type Headers = NonNullable<OutgoingMessage['headers']>;

function withRequestId(headers: Headers, id: string | undefined): Headers {
  if (id === undefined) return headers;
  if (typeof id !== 'string' || id === '' || id.length > REQUEST_ID_CHARS_MAX || !id.isWellFormed())
    throw invalidOption(
      `a request id must be text of 1 to ${REQUEST_ID_CHARS_MAX} characters, not the ${typeof id} "${String(id).slice(0, 40)}"`,
    );
  return withHeader(headers, REQUEST_ID, id);
}

/** @throws CallboardError INVALID_OPTION */
export function changeOf({ state, version, ifState, alarm }: ActorUpdate): ActorChange {
  if (state === undefined && alarm === undefined) throw invalidOption('a change needs a state, an alarm, or both');
  for (const [name, value] of Object.entries({ state, ifState }))
    if (value !== undefined) validated(() => strictJson(value, name));
  if (version !== undefined && (state === undefined || !Number.isSafeInteger(version) || version < 1))
    throw invalidOption(`version must be a positive integer, and needs a state; it is ${version}`);
  const change = { op: 'set', state, ifState, ...(version !== undefined && { version }) } as const;
  if (alarm === undefined) return change;
  const { name = '', at } = alarm ?? {};
  if (at !== null && !(Number.isSafeInteger(at) && at > 0 && at <= DATE_MAX))
    throw invalidOption(`alarm.at must be a time in Unix ms, or null to clear the alarm; it is ${at}`);
  return { ...change, alarm: { name, at } };
}
