/**
 * A stream that can move between clusters, like TubeMQ's business id. Senders use its current location. Consumers also keep
 * reading former locations until those are retired, so neither a backlog nor a sender that switches late leaves a gap.
 */

import { droppedFor, impactUnknown, OPTIONAL_PREVIEW_MS, sumOfImpacts } from '../../model/operations/dependents.ts';
import type { Impact } from '../../model/operations/impact.ts';
import { checkName } from '../../model/topics/topic.ts';
import { type Client, connect } from '../client.ts';
import type { ConnectOptions } from '../connect-options.ts';
import type { ConsumerOptions } from '../consumer/consumer.ts';
import type { Reader } from '../consumer/reader.ts';
import type { Handler, RunOptions } from '../consumer/workers.ts';
import { CallboardError, toError } from '../errors.ts';
import { RUN_OPTIONS } from '../handlers.ts';
import type { OutgoingMessage, Sent } from '../message.ts';
import { checkOptions, pick, rulesOf } from '../option-check.ts';
import type { Producer, ProducerOptions } from '../producer/producer.ts';
import { Reporter } from '../reporter.ts';
import { systemClock } from '../system.ts';
import { Gate, ignore, pause } from '../wait.ts';
import { applyChange, type BusinessLocation, Directory, keyOf } from './directory.ts';
import { checkDrained } from './drained.ts';

export interface BusinessIdOptions {
  /** Returns the credentials, TLS settings and interceptors for a cluster. Those of the directory client are not reused. */
  readonly connectOptions?: (server: string) => ConnectOptions;
  readonly producer?: ProducerOptions;
}

export type BusinessConsumerOptions = Omit<ConsumerOptions, 'topics' | 'from' | 'storedOffset'> & RunOptions;

const RECONNECT_MS = 1_000;
const OPTIONS = rulesOf<BusinessIdOptions>({ connectOptions: 1, producer: 1 });
/** An ignored topic would move the stream to the wrong one. */
const MOVE_OPTIONS = rulesOf<BusinessLocation>({ server: 1, topic: 1 }, { guarded: ['topic'] });
const RETIRE_OPTIONS = rulesOf<{ force: boolean; dryRun: boolean }>({ force: 1, dryRun: 1 }, { guarded: ['dryRun'] });

/** A stream that is addressed by a name, and can move between topics and clusters while its clients run. */
export class BusinessId {
  readonly id: string;
  readonly #directory: Directory;
  readonly #options: BusinessIdOptions;
  readonly #reporter = new Reporter();
  readonly #changed = new Gate();
  #locations: readonly BusinessLocation[] = [];
  #following: Promise<Reader> | undefined;
  #sender: { readonly server: string; readonly ready: Promise<{ client: Client; producer: Producer }> } | undefined;
  /** By server. Aborted once it has no location left, because no consumer would read what is still sent there. */
  readonly #retirements = new Map<string, AbortController>();
  /** Settles when the producers of earlier locations have flushed. */
  #flushed: Promise<unknown> = Promise.resolve();
  #failure: CallboardError | undefined;
  #closed = false;

  /** @param directory a client of the cluster that records where the id lives. */
  constructor(directory: Client, id: string, options: BusinessIdOptions = {}) {
    const name = checkName('topic', id);
    if (!name.ok)
      throw new CallboardError('INVALID_NAME', `a business id is named like a topic: ${name.fault.message}`);
    checkOptions(this.#reporter, 'BusinessId', options, OPTIONS);
    this.id = id;
    this.#directory = new Directory(directory, id);
    this.#options = options;
  }

  /** Returns the current location, followed by the former ones that consumers still read. */
  async locations(): Promise<readonly BusinessLocation[]> {
    const { locations, changes } = await this.#directory.open();
    await changes.close();
    return locations;
  }

  /** Creates or moves the id. The cluster must be reachable, and must have the topic or create it automatically. */
  async move(to: { readonly server: string; readonly topic?: string | undefined }): Promise<void> {
    checkOptions(this.#reporter, 'move()', to, MOVE_OPTIONS);
    const { server, topic = this.id } = to;
    const client = await this.#connect(server);
    await client
      .producer()
      .topic(topic)
      .finally(() => client.close());
    await this.#directory.append({ action: 'move', server, topic });
  }

  /**
   * Makes consumers stop reading the former locations. Senders must have switched by then.
   * @throws CallboardError INVALID_REQUEST if one has messages left, including retries, delayed messages and dead letters. `force` gives those up.
   */
  retire(options?: { readonly force?: boolean; readonly dryRun?: false }): Promise<void>;
  /** Changes nothing, and returns the messages that consumers would no longer get. */
  retire(options: { readonly force?: boolean; readonly dryRun: true }): Promise<Impact>;
  async retire(options: { readonly force?: boolean; readonly dryRun?: boolean } = {}): Promise<unknown> {
    checkOptions(this.#reporter, 'retire()', options, RETIRE_OPTIONS);
    const [current, ...former] = await this.locations();
    const impacts: Impact[] = [];
    for (const location of former) {
      if (!options.force) {
        const client = await this.#connect(location.server);
        await checkDrained(client, location, location.server === current?.server).finally(() => client.close());
      } else if (options.dryRun) impacts.push(await this.#leftAt(location).catch(impactUnknown));
      if (!options.dryRun) await this.#directory.append({ action: 'retire', ...location });
    }
    return options.dryRun ? sumOfImpacts(impacts) : undefined;
  }

  async #leftAt({ server, topic }: BusinessLocation): Promise<Impact> {
    const client = await this.#connect(server);
    const { dependents, notes } = await client
      .admin()
      .dependents('topic', topic, { timeoutMs: OPTIONAL_PREVIEW_MS })
      .finally(() => client.close());
    const effects = dependents.filter(({ unconsumed }) => unconsumed > 0).map(droppedFor);
    return { deleted: 0, effects, notes: [...notes, 'Retries and dead letters at a former location are not counted.'] };
  }

  /** Sends to the current location. Fails if that cluster is retired before it has acknowledged the message. */
  async send(message: Omit<OutgoingMessage, 'topic'>): Promise<Sent> {
    await this.#follow();
    const { server, topic } = this.#locations[0] as BusinessLocation;
    const { producer } = await this.#senderFor(server);
    return producer.send({ ...message, topic });
  }

  /**
   * Runs `handler` as a member of the group at every location, from the beginning unless the group has offsets there.
   * Settles after `close`, the signal or an error, once the handlers have finished and their offsets are committed.
   */
  async consume(options: BusinessConsumerOptions, handler: Handler): Promise<void> {
    await this.#follow();
    const members = new Map<string, AbortController>();
    const runs: Promise<void>[] = [];
    const failures: unknown[] = [];
    const fail = (error: unknown): void => {
      failures.push(error);
      this.#changed.open();
    };
    while (!this.#closed && failures.length === 0 && !options.signal?.aborted) {
      for (const [key, member] of members) {
        if (this.#locations.some((location) => keyOf(location) === key)) continue;
        member.abort();
        members.delete(key);
      }
      for (const location of this.#locations.filter((one) => !members.has(keyOf(one)))) {
        const member = new AbortController();
        members.set(keyOf(location), member);
        runs.push(this.#consumeAt(location, { ...options, signal: member.signal }, handler).catch(fail));
      }
      await this.#changed.wait({ clock: systemClock, signal: options.signal }).catch(ignore);
    }
    for (const member of members.values()) member.abort();
    await Promise.all(runs);
    if (failures.length > 0 || this.#failure !== undefined) throw failures[0] ?? this.#failure;
  }

  /** Flushes pending sends and makes `consume` finish. The directory client stays open. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#changed.open();
    await this.#following?.then((changes) => changes.close(), ignore);
    this.#closeSender();
    await this.#flushed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #follow(): Promise<Reader> {
    if (this.#closed) throw this.#failure ?? new CallboardError('CLOSED', `business id ${this.id} was closed`);
    this.#following ??= this.#directory.open().then(
      ({ locations, changes }) => {
        this.#locations = locations;
        void this.#watch(changes);
        return changes;
      },
      (error) => {
        this.#following = undefined;
        throw error;
      },
    );
    return this.#following;
  }

  async #watch(changes: Reader): Promise<void> {
    try {
      for await (const change of changes) {
        this.#locations = applyChange(this.#locations, change);
        this.#abandonRetired();
        this.#changed.open();
      }
    } catch (error) {
      this.#failure = toError(error);
    }
    await this.close();
  }

  #abandonRetired(): void {
    for (const [server, retirement] of this.#retirements) {
      if (this.#locations.some((location) => location.server === server)) continue;
      if (this.#sender?.server === server) this.#closeSender();
      this.#retirements.delete(server);
      retirement.abort();
    }
  }

  async #consumeAt(
    { server, topic }: BusinessLocation,
    options: BusinessConsumerOptions & { signal: AbortSignal },
    handler: Handler,
  ): Promise<void> {
    const { signal } = options;
    let client: Client | undefined;
    while (client === undefined) {
      try {
        client = await this.#connect(server, signal);
      } catch (error) {
        if (signal.aborted) return;
        if (!toError(error).retryable) throw error;
        options.onError?.(toError(error));
        await pause(systemClock, RECONNECT_MS, signal).catch(ignore);
      }
    }
    try {
      const { concurrency: _concurrency, timeoutMs: _timeoutMs, signal: _signal, ...member } = options;
      await client.consumer({ ...member, topics: topic, from: 'begin' }).run(handler, pick(options, RUN_OPTIONS));
    } finally {
      await client.close();
    }
  }

  #senderFor(server: string): Promise<{ producer: Producer }> {
    if (this.#sender?.server === server) return this.#sender.ready;
    this.#closeSender();
    const retirement = this.#retirements.get(server) ?? new AbortController();
    this.#retirements.set(server, retirement);
    const connecting = this.#connect(server, retirement.signal);
    const ready = connecting.then((client) => ({ client, producer: client.producer(this.#options.producer) }));
    this.#sender = { server, ready };
    ready.catch(() => {
      if (this.#sender?.ready === ready) this.#sender = undefined;
      connecting.then((client) => client.close()).catch(ignore);
    });
    return ready;
  }

  #closeSender(): void {
    const signal = this.#sender && this.#retirements.get(this.#sender.server)?.signal;
    const closed = this.#sender?.ready.then(({ client }) => client.close(signal && { signal }));
    this.#flushed = Promise.allSettled([this.#flushed, closed]).then(ignore);
    this.#sender = undefined;
  }

  #connect(server: string, signal?: AbortSignal): Promise<Client> {
    return connect({ ...this.#options.connectOptions?.(server), servers: [server], ...(signal && { signal }) });
  }
}
