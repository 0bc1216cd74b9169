/** Sends to the keyed actors of a plugin, and reads their state from its topic. */

import { FOUND_PER_REQUEST_MAX } from '../model/filter/query.ts';
import type { Offset, PartitionIndex } from '../model/ids.ts';
import { partitionOfKey } from '../model/key-hash.ts';
import {
  ACTOR_KEY_HELP,
  type ActorSnapshot,
  actorTopicsOf,
  decodeActor,
  isActorKey,
  PARTITION_KEY,
  type PartitionRecord,
  snapshotOf,
} from '../model/keyed-actors.ts';
import { payloadOf } from '../model/strict-json.ts';
import type { FindMessagesReply } from '../requests/lookup.ts';
import type { TopicIdPartition } from '../requests/topic-id-partition.ts';
import { CallboardError, toError } from './errors.ts';
import type { OutgoingMessage } from './message.ts';
import type { CallOptions } from './network/call.ts';
import type { ReconnectingConnection } from './network/reconnecting-connection.ts';
import { CALL_OPTIONS, callOptions, checkOptions, rulesOf } from './option-check.ts';
import { findOffsets } from './position.ts';
import type { RequestOptions } from './queue/request-reply.ts';
import type { ReceivedMessage } from './received-message.ts';
import type { Topics } from './topics.ts';
import { pause } from './wait.ts';

export type ActorSendOptions = Pick<OutgoingMessage, 'headers' | 'deduplication'>;

export interface ActorAskOptions
  extends Pick<OutgoingMessage, 'headers'>,
    Pick<RequestOptions, 'timeoutMs' | 'signal'> {
  /** `plugin.NAME.inbox.reply`, which is the default, or a topic of your own named `plugin.NAME.inbox.reply.ANYTHING`. */
  readonly replyTo?: string;
}

/** @hidden */
export interface ActorsHost {
  readonly connection: ReconnectingConnection;
  readonly topics: Topics;
  send(message: OutgoingMessage): Promise<unknown>;
  request(message: OutgoingMessage, options: RequestOptions): Promise<ReceivedMessage>;
}

const SEND_OPTIONS = { ...rulesOf<ActorSendOptions>({ headers: 1, deduplication: 1 }), strict: true };
const ASK_OPTIONS = callOptions('headers replyTo', { strict: true });
/** A search starts with this many offsets at the end of the log, and widens by the factor until it finds the key. */
const [SEARCH_OFFSETS, SEARCH_FACTOR] = [64, 8];
const COMMIT_WAIT_MS = { min: 2, max: 1_024 };
const MOVE_WAIT_MS_MAX = 2_048;

/** The keyed actors of one plugin. A value that is neither text nor bytes is sent as JSON. */
export class Actors<State = unknown> {
  readonly name: string;
  readonly #host: ActorsHost;

  /** Use `client.actors(name)` instead. */
  constructor(host: ActorsHost, name: string) {
    this.name = name;
    this.#host = host;
  }

  /**
   * Resolves once the message is stored. The actor handles it later.
   * @throws CallboardError UNKNOWN_TOPIC if no plugin of this name has started keyed actors.
   */
  async send(key: string, value?: unknown, options: ActorSendOptions = {}): Promise<void> {
    checkOptions(this.#host.connection.reporter, 'actors.send()', options, SEND_OPTIONS);
    await this.#host.send({ ...options, ...this.#messageOf(key, value) }).catch(this.#explain);
  }

  /**
   * Sends a message, and resolves with the reply once the actor's changes are committed.
   * @throws CallboardError RESPONDER_FAILED if the message became a dead letter, or TIMED_OUT, after which the actor may still handle it.
   */
  async ask(key: string, value?: unknown, options: ActorAskOptions = {}): Promise<ReceivedMessage> {
    const { connection, topics } = this.#host;
    checkOptions(connection.reporter, 'actors.ask()', options, ASK_OPTIONS);
    const { headers = [], ...rest } = options;
    const { inbox, reply } = actorTopicsOf(this.name);
    if (!`${rest.replyTo ?? reply}.`.startsWith(`${reply}.`))
      throw new CallboardError('INVALID_OPTION', `replyTo must be ${reply} or ${reply}.ANYTHING, not ${rest.replyTo}`);
    const message = { ...this.#messageOf(key, value), headers };
    // A request would create the topics of a misspelt name.
    if (topics.known(inbox) === undefined) await topics.refresh(inbox, { signal: rest.signal }).catch(this.#explain);
    return this.#host.request(message, rest);
  }

  /**
   * Reads an actor's committed state and alarm, also while the plugin is down. Undefined if the actor does not exist.
   * @throws CallboardError UNAVAILABLE if the actors are moving to more partitions, and that takes more than a few seconds.
   */
  async state(key: string, options: CallOptions = {}): Promise<ActorSnapshot<State> | undefined> {
    const { connection } = this.#host;
    checkOptions(connection.reporter, 'actors.state()', options, CALL_OPTIONS);
    checkKey(key);
    // An actor is in one partition at a time. Its absence only counts if no move to more partitions has come between.
    let count: number | undefined;
    for (let waitMs = COMMIT_WAIT_MS.min; waitMs <= MOVE_WAIT_MS_MAX; waitMs *= 2) {
      const { snapshot, growth } = await this.#lookUp(key, count, options);
      const settled = growth?.step === 'done' ? growth.to : undefined;
      if (growth === undefined || (settled !== undefined && settled === count)) return snapshot;
      count = settled;
      await pause(connection.options.world.clock, waitMs, options.signal);
    }
    throw new CallboardError('UNAVAILABLE', `the actors ${this.name} are moving to more partitions`);
  }

  /** Returns the actor, or else the latest growth. @param count the number of the actors' partitions, if it is known. */
  async #lookUp(key: string, count: number | undefined, options: CallOptions) {
    const request = { call: 'describeTopic', name: actorTopicsOf(this.name).state } as const;
    const { topic, partitions } = await this.#host.connection.call(request, options).catch(this.#explain);
    const placeOf = (index: number) => ({ topic: topic.id, partition: index as PartitionIndex });
    const place = placeOf(partitionOfKey(Buffer.from(key), count ?? topic.partitions.length));
    const report = partitions[place.partition];
    const end = await this.#committedEnd(place, report && 'appended' in report ? report.appended : 0, options);
    const text = await this.#latest(place, key, end, options);
    if (text === undefined) {
      const first = placeOf(0);
      const record = await this.#latest(first, PARTITION_KEY, await this.#committedEnd(first, 0, options), options);
      return { growth: (JSON.parse(record ?? '{}') as Partial<PartitionRecord>).growth };
    }
    const hasDelay = decodeActor(text).alarm > 0;
    const partition = hasDelay ? await this.#latest(place, PARTITION_KEY, end, options) : undefined;
    return { snapshot: snapshotOf<State>(key, text, partition) };
  }

  readonly #explain = (cause: unknown): never => {
    if (toError(cause).code !== 'UNKNOWN_TOPIC') throw cause;
    throw new CallboardError('UNKNOWN_TOPIC', `no plugin named ${this.name} has started keyed actors`, { cause });
  };

  #messageOf(key: string, value: unknown): OutgoingMessage {
    checkKey(key);
    try {
      return { topic: actorTopicsOf(this.name).inbox, key, value: payloadOf(value, 'value') };
    } catch (cause) {
      throw new CallboardError('INVALID_OPTION', toError(cause).message, { cause });
    }
  }

  /** A reply can become visible just before the state of its transaction, so this briefly waits for an open transaction. */
  async #committedEnd(place: TopicIdPartition, written: number, options: CallOptions): Promise<number> {
    const { connection } = this.#host;
    for (let waitMs = COMMIT_WAIT_MS.min; ; waitMs *= 2) {
      const [end = 0] = await findOffsets(connection, [{ place, at: 'end' }], options);
      if (end >= written || waitMs > COMMIT_WAIT_MS.max) return end;
      await pause(connection.options.world.clock, waitMs, options.signal);
    }
  }

  async #latest(place: TopicIdPartition, key: string, end: number, options: CallOptions): Promise<string | undefined> {
    for (let count = SEARCH_OFFSETS; ; count *= SEARCH_FACTOR) {
      let latest: FindMessagesReply['messages'][number] | undefined;
      for (let offset: Offset | undefined = Math.max(0, end - count) as Offset; offset !== undefined; ) {
        const { messages, next }: FindMessagesReply = await this.#host.connection.call(
          { call: 'findMessages', ...place, key, offset, countMax: FOUND_PER_REQUEST_MAX },
          options,
        );
        latest = messages.at(-1) ?? latest;
        offset = next;
      }
      if (latest !== undefined || count >= end) return latest?.value ? Buffer.from(latest.value).toString() : undefined;
    }
  }
}

function checkKey(key: unknown): void {
  if (!isActorKey(key))
    throw new CallboardError(
      'INVALID_OPTION',
      `an actor's key must be ${ACTOR_KEY_HELP}, not the ${typeof key} "${String(key).slice(0, 40)}"`,
    );
}
