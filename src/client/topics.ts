/** The client's topic metadata cache. Concurrent lookups of the same topic share one request. */

import type { TopicId } from '../model/ids.ts';
import { NAMES_PER_REQUEST_MAX } from '../model/limits.ts';
import type { Topic } from '../model/topics/topic.ts';
import { CallboardError, isTopicGone, toError, withTopicName } from './errors.ts';
import type { CallLimits } from './network/call.ts';
import type { ReconnectingConnection } from './network/reconnecting-connection.ts';
import { abortable, ignore, withinTime } from './wait.ts';

export interface ResolveOptions extends CallLimits {
  /** Create the topic if it is missing and the node allows auto-creation. */
  readonly create?: boolean;
}

interface Known {
  readonly topic: Topic;
  readonly atMs: number;
}

/** Older entries are refreshed in the background when used, to discover new partitions. */
const AGE_MS_MAX = 30_000;

export class Topics {
  readonly #connection: ReconnectingConnection;
  readonly #byName = new Map<string, Known>();
  readonly #byId = new Map<TopicId, Topic>();
  readonly #requesting = new Map<string, Promise<Topic>>();
  #generation = 0;

  constructor(connection: ReconnectingConnection) {
    this.#connection = connection;
  }

  /** Returns the cached topic, and starts a background refresh if the entry is old. */
  known(name: string): Topic | undefined {
    this.#dropReplaced();
    const known = this.#byName.get(name);
    if (known === undefined) return undefined;
    if (this.#nowMs() - known.atMs > AGE_MS_MAX && this.#connection.greeting !== null) this.refresh(name).catch(ignore);
    return known.topic;
  }

  /** Looks up a cached topic by id. */
  byId(id: TopicId): Topic | undefined {
    this.#dropReplaced();
    return this.#byId.get(id);
  }

  /** @throws CallboardError UNKNOWN_TOPIC if the topic does not exist and was not created. */
  async resolve(name: string, options: ResolveOptions = {}): Promise<Topic> {
    return this.known(name) ?? this.refresh(name, options);
  }

  /** Runs `use` on the cached topic, and once more if that is gone and another one has its name, as after an undo. */
  async using<T>(name: string, options: ResolveOptions, use: (topic: Topic) => Promise<T>): Promise<T> {
    const cached = await this.resolve(name, options);
    try {
      return await use(cached);
    } catch (error) {
      if (!isTopicGone(toError(error))) throw error;
      const present = await this.refresh(name, options);
      if (present.id === cached.id) throw withTopicName(toError(error), name);
      return use(present);
    }
  }

  /** Fetches the topic from the node, bypassing the cache. */
  refresh(name: string, options: ResolveOptions = {}): Promise<Topic> {
    const key = `${options.create === true}/${name}`;
    let request = this.#requesting.get(key);
    if (request === undefined) {
      request = this.#request(name, options).finally(() => this.#requesting.delete(key));
      this.#requesting.set(key, request);
    } else if (typeof options.timeoutMs === 'number')
      request = withinTime(this.#connection.options.world.clock, options.timeoutMs, `the lookup of ${name}`, request);
    return abortable(request, options.signal);
  }

  /** Fetches the named topics and omits those that do not exist. */
  async existing(names: readonly string[], options: ResolveOptions = {}): Promise<readonly Topic[]> {
    const found: Topic[] = [];
    for (let from = 0; from < names.length; from += NAMES_PER_REQUEST_MAX) {
      const some = names.slice(from, from + NAMES_PER_REQUEST_MAX);
      const reply = await this.#connection.call({ call: 'resolve', names: some, create: false }, options);
      for (const response of reply.topics) if ('topic' in response) found.push(this.#keep(response.topic));
    }
    return found;
  }

  /** Fetches the present names of topics, and omits those that do not exist or that the user may not describe. */
  async namesOf(wanted: Iterable<TopicId>, options: CallLimits = {}): Promise<Map<TopicId, string>> {
    const ids = new Set(wanted);
    if (ids.size === 0) return new Map();
    const selection = ids.size <= NAMES_PER_REQUEST_MAX && { ids: [...ids] };
    const { topics } = await this.#connection.call({ call: 'topics', ...selection }, options);
    return new Map(topics.filter(({ id }) => ids.has(id)).map(({ id, name }) => [id, name]));
  }

  /** Invalidates a cache entry. */
  forget(name: string): void {
    const known = this.#byName.get(name);
    if (known === undefined) return;
    this.#byName.delete(name);
    this.#byId.delete(known.topic.id);
  }

  async #request(name: string, { create = false, timeoutMs, stallMs }: ResolveOptions): Promise<Topic> {
    const reply = await this.#connection.call({ call: 'resolve', names: [name], create }, { timeoutMs, stallMs });
    const response = reply.topics[0];
    if (response === undefined) throw new CallboardError('BAD_FRAME', `the metadata response is missing topic ${name}`);
    if ('topic' in response) return this.#keep(response.topic);
    const error = CallboardError.from(response.fault);
    // A transient error does not mean that the topic changed, so the entry is kept.
    if (!error.retryable) this.forget(name);
    throw error;
  }

  #dropReplaced(): void {
    const { generation } = this.#connection.cluster;
    if (this.#generation === generation) return;
    this.#generation = generation;
    this.#byName.clear();
    this.#byId.clear();
  }

  #keep(topic: Topic): Topic {
    this.#dropReplaced();
    this.forget(topic.name);
    this.#byName.set(topic.name, { topic, atMs: this.#nowMs() });
    this.#byId.set(topic.id, topic);
    return topic;
  }

  #nowMs(): number {
    return this.#connection.options.world.clock.monotonicMs();
  }
}
