/** Sends messages that are published only if a local transaction commits, and answers the broker's check-backs. */

import type { PartitionIndex } from '../../model/ids.ts';
import { checkName } from '../../model/topics/topic.ts';
import { BatchBuilder } from '../../records/batch-builder.ts';
import type { CheckBack, HalfMessageId } from '../../requests/calls/scheduling.ts';
import { crc32c } from '../checksum.ts';
import { CallboardError, invalidOption, toError } from '../errors.ts';
import { type InterceptorOptions, interceptSend } from '../interceptors.ts';
import {
  type Message,
  type OutgoingMessage,
  refuseDeduplication,
  SEND_MISTAKES,
  type TopicPartition,
} from '../message.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { CALL_OPTIONS, callOptions, checkOptions } from '../option-check.ts';
import { notNegative, oneOf, positive } from '../options.ts';
import { checkPartition, partitionOfKey } from '../producer/partitioner.ts';
import type { ErrorSink } from '../reporter.ts';
import type { Topics } from '../topics.ts';
import { ignore, pause } from '../wait.ts';
import { buffersOf, contentOf, withOwnTimestamp } from './content.ts';

/** `unknown` leaves the message undecided until the next check-back. */
export type Verdict = 'commit' | 'rollback' | 'unknown';

/** An undecided message that the broker asks about in a check-back. */
export interface CheckedMessage extends Omit<Message, 'offset' | 'timestamp'> {
  /** The {@link HalfMessage.id}. */
  readonly id: string;
  /** 1 for the first check-back. */
  readonly attempt: number;
}

/** The options of `client.halfMessages()`. */
export interface HalfMessageProducerOptions extends InterceptorOptions {
  /** Any producer of the group may be asked about any of the group's messages. */
  readonly group: string;
  /** Looks up the outcome of a message's local transaction. Throwing counts as `unknown`. */
  readonly check: (message: CheckedMessage) => Verdict | Promise<Verdict>;
  /** Interval between polls for check-backs, in ms; default 1,000. */
  readonly pollMs?: number;
  /** Called for failed polls and for errors of `check`. */
  readonly onError?: (error: CallboardError) => void;
}

export interface PrepareOptions extends CallOptions {
  /** Time until the first check-back, in ms. Defaults to the node's `scheduler.checkAfterMs`. */
  readonly checkAfterMs?: number;
}

/** A stored message that consumers cannot see yet. Its methods reject with ALREADY_DECIDED if the opposite decision came first. */
export interface HalfMessage extends TopicPartition {
  /** Unique in the cluster. */
  readonly id: string;
  /** Makes the message visible to consumers. */
  commit(options?: CallOptions): Promise<void>;
  /** Discards the message. */
  rollback(options?: CallOptions): Promise<void>;
}

/** Polling pauses while this many calls of `check` are running. */
const RUNNING_CHECKS_MAX = 256;

const PREPARE_OPTIONS = callOptions('checkAfterMs', { refused: SEND_MISTAKES });

const idOf = ({ topic, partition, id }: HalfMessageId): string => `${topic}-${partition}-${id}`;

/** Stores messages that stay hidden until they are committed. `client.halfMessages()` creates one. */
export class HalfMessageProducer {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #options: HalfMessageProducerOptions;
  readonly #onClose: (producer: HalfMessageProducer) => void;
  readonly #errors: ErrorSink;
  readonly #stop = new AbortController();
  readonly #polling: Promise<void>;
  #runningChecks = 0;

  /** Use `client.halfMessages()` instead. */
  constructor(
    connection: ReconnectingConnection,
    topics: Topics,
    options: HalfMessageProducerOptions,
    onClose: (producer: HalfMessageProducer) => void,
  ) {
    const group = checkName('group', options.group);
    if (!group.ok) throw CallboardError.from(group.fault);
    if (typeof options.check !== 'function')
      throw invalidOption(`check must be a function, not ${typeof options.check}`);
    this.#connection = connection;
    this.#topics = topics;
    this.#options = options;
    this.#onClose = onClose;
    this.#errors = connection.reporter.sink(`producer group ${options.group}`, options.onError);
    this.#polling = this.#poll(positive('pollMs', options.pollMs ?? 1_000));
  }

  /** Stores a half message. Run the local transaction afterwards, then commit or roll back. */
  async prepare(message: OutgoingMessage, options: PrepareOptions = {}): Promise<HalfMessage> {
    checkOptions(this.#connection.reporter, 'prepare()', options, PREPARE_OPTIONS);
    return interceptSend(this.#options.interceptors ?? [], message, (final) => this.#prepare(final, options));
  }

  async #prepare(message: OutgoingMessage, { checkAfterMs, ...limits }: PrepareOptions): Promise<HalfMessage> {
    if (this.#stop.signal.aborted) throw new CallboardError('CLOSED', 'the producer was closed');
    const { clock, random } = this.#connection.options.world;
    const { key, value, headers } = contentOf(withOwnTimestamp(message), this.#connection.reporter);
    refuseDeduplication(message, 'a transactional message');
    const delay = checkAfterMs !== undefined && { checkAfterMs: Math.ceil(notNegative('checkAfterMs', checkAfterMs)) };
    const builder = new BatchBuilder();
    builder.add(clock.now(), key, value, headers);
    const request = { ...delay, group: this.#options.group, batch: builder.finish(crc32c), token: random.uuid() };
    const stored = await this.#topics.using(message.topic, { ...limits, create: true }, async (topic) => {
      const count = topic.partitions.length;
      const chosen =
        message.partition ?? (key === null ? Math.floor(random.next() * count) : partitionOfKey(key, count));
      const topicPartition = {
        topic: topic.id,
        partition: checkPartition(chosen, count, topic.name) as PartitionIndex,
      };
      const { id } = await this.#connection.call({ call: 'prepareMessage', ...topicPartition, ...request }, limits);
      return { ...topicPartition, id };
    });
    const { generation } = this.#connection.cluster;
    return {
      topic: message.topic,
      partition: stored.partition,
      id: idOf(stored),
      commit: (options) => this.#resolve(stored, generation, true, options),
      rollback: (options) => this.#resolve(stored, generation, false, options),
    };
  }

  /** Stops answering check-backs. Undecided messages are left to the group's other producers. */
  async close(): Promise<void> {
    this.#stop.abort();
    await this.#polling;
    this.#onClose(this);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #resolve(
    message: HalfMessageId,
    generation: number,
    commit: boolean,
    options: CallOptions = {},
  ): Promise<void> {
    checkOptions(this.#connection.reporter, commit ? 'commit()' : 'rollback()', options, CALL_OPTIONS);
    const { topic, partition, id } = message;
    const { group } = this.#options;
    const { committed } = await this.#connection.call(
      { call: 'resolveMessage', topic, partition, id, group, commit },
      options,
      generation,
    );
    if (committed !== commit)
      throw new CallboardError(
        'ALREADY_DECIDED',
        `message ${idOf(message)} was already ${committed ? 'committed' : 'rolled back'}`,
      );
  }

  async #poll(pollMs: number): Promise<void> {
    const { signal } = this.#stop;
    while (!signal.aborted) {
      if (this.#runningChecks < RUNNING_CHECKS_MAX) await this.#claim().catch(this.#report);
      await pause(this.#connection.options.world.clock, pollMs, signal).catch(ignore);
    }
  }

  async #claim(): Promise<void> {
    const limits = { signal: this.#stop.signal };
    const { checks } = await this.#connection.call({ call: 'claimChecks', group: this.#options.group }, limits);
    if (checks.some(({ topic }) => this.#topics.byId(topic) === undefined)) {
      const ids = checks.map(({ topic }) => topic);
      await this.#topics.existing([...(await this.#topics.namesOf(ids, limits)).values()], limits);
    }
    this.#runningChecks += checks.length;
    for (const check of checks)
      void this.#answer(check)
        .catch(this.#report)
        .finally(() => this.#runningChecks--);
  }

  async #answer(check: CheckBack): Promise<void> {
    const topic = this.#topics.byId(check.topic)?.name;
    // The topic was deleted.
    if (topic === undefined) return;
    const { partition, attempt } = check;
    const { generation } = this.#connection.cluster;
    const verdict = await this.#options.check({ topic, partition, id: idOf(check), attempt, ...buffersOf(check) });
    if (oneOf('the result of check', verdict, ['commit', 'rollback', 'unknown']) !== 'unknown')
      await this.#resolve(check, generation, verdict === 'commit');
  }

  readonly #report = (error: unknown): void => {
    if (!this.#stop.signal.aborted) this.#errors.transient(toError(error));
  };
}
