/** Sends delayed and deduplicated messages in small batches. Each batch carries a token, so retries do not schedule it twice. */

import type { PartitionIndex } from '../../model/ids.ts';
import { KIB } from '../../model/limits.ts';
import type { MessageContent } from '../../model/message.ts';
import {
  DEDUPLICATED_PER_REQUEST_MAX,
  formatHandle,
  SCHEDULED_PER_REQUEST_MAX,
  type ScheduleHandle,
} from '../../model/queues/schedule.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { BatchBuilder, recordBytesMax } from '../../records/batch-builder.ts';
import { headerText, PROPERTY, textHeader } from '../../records/properties.ts';
import type { DeduplicationId } from '../../requests/calls/scheduling.ts';
import type { ReplyOf } from '../../requests/request.ts';
import { crc32c } from '../checksum.ts';
import { type CallboardError, invalidOption, toError } from '../errors.ts';
import type { Deduplication, OutgoingMessage, TopicPartition } from '../message.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { advice, checkOptions, rulesOf } from '../option-check.ts';
import { type Duration, duration, notNegative, positive } from '../options.ts';
import { checkPartition, type Partitioner, partitionOfKey, Sticky } from '../producer/partitioner.ts';
import type { PartitionSelector } from '../producer/selector.ts';
import type { Reporter } from '../reporter.ts';
import type { Topics } from '../topics.ts';
import { Gate } from '../wait.ts';
import { contentOf } from './content.ts';

/** A delay on the broker's clock, or a time: a Date, or ms since the Unix epoch. A time in the past means now. */
export type DueTime = { readonly delayMs: Duration } | { readonly at: Date | number };

export interface Scheduled extends TopicPartition {
  /** Identifies the message for `cancel` and `reschedule`. */
  readonly handle: string;
  /** Milliseconds since the Unix epoch. */
  readonly deliverAt: number;
  /** Only for a message with `deduplication`: true if the broker dropped it. The other fields then describe the first. */
  readonly duplicate?: boolean;
}

/** How a producer's deduplicated messages are sent. */
export interface SenderOptions extends CallOptions {
  readonly createTopics?: boolean | undefined;
  readonly partitioner?: Partitioner | undefined;
  readonly selector?: PartitionSelector | undefined;
}

interface Batch {
  readonly builder: BatchBuilder;
  readonly times: number[];
  readonly ids: DeduplicationId[];
  readonly reply: Promise<ReplyOf<'schedule'>>;
}

/** The broker reads a whole batch to deliver one of its messages. */
const BATCH_BYTES = 16 * KIB;
const RESENT_ALONE: readonly CallboardError['code'][] = [
  'UNKNOWN_TOPIC',
  'CLUSTER_REPLACED',
  'DELAY_TOO_LONG',
  'BATCH_TOO_LARGE',
  'INVALID_RECORD',
  'INVALID_TIMESTAMP',
  'REJECTED_RECORD',
  'INVALID_REQUEST',
];

const WINDOW_MS_DEFAULT = 300_000;
const DEDUPLICATION_OPTIONS = rulesOf<Deduplication>(
  { id: 1, windowMs: 1 },
  { strict: true, advised: advice('ttl ttlMs', 'use windowMs') },
);

/** Validates a message, and adds its deduplication id as a header. */
function deduplicatedContent(message: OutgoingMessage, reporter: Reporter): MessageContent & { id?: DeduplicationId } {
  const content = contentOf(message, reporter);
  if (message.deduplication === undefined) return content;
  checkOptions(reporter, 'deduplication', message.deduplication, DEDUPLICATION_OPTIONS);
  const header = headerText(content.headers, PROPERTY.messageId);
  const { id = header, windowMs = WINDOW_MS_DEFAULT } = message.deduplication ?? {};
  if (typeof id !== 'string' || id === '')
    throw invalidOption(`deduplication needs a non-empty string as its id, or a ${PROPERTY.messageId} header`);
  return {
    ...content,
    ...(header === undefined && { headers: [...content.headers, textHeader(PROPERTY.messageId, id)] }),
    id: { id, windowMs: positive('windowMs', duration('windowMs', windowMs)) },
  };
}

export function wireTime(due: DueTime): { time: number; relative: boolean } {
  const { delayMs, at } = (due ?? {}) as { delayMs?: Duration; at?: Date | number };
  if (delayMs !== undefined && at === undefined) return { time: duration('delayMs', delayMs), relative: true };
  if (at !== undefined && delayMs === undefined)
    return { time: Math.ceil(notNegative('at', at instanceof Date ? at.getTime() : at)), relative: false };
  throw invalidOption('give either delayMs or at; schedule() also takes cron or everyMs');
}

export class ScheduleSender {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #options: SenderOptions;
  readonly #sticky: Sticky;
  readonly #open = new Map<string, Batch>();
  readonly #idle = new Gate();
  #unfinished = 0;

  constructor(connection: ReconnectingConnection, topics: Topics, options: SenderOptions = {}) {
    this.#options = options;
    this.#connection = connection;
    this.#topics = topics;
    this.#sticky = new Sticky(connection.options.world.random);
  }

  async send(message: OutgoingMessage, due: DueTime): Promise<Scheduled> {
    const { offset: _, ...scheduled } = await this.append(message, due);
    return scheduled;
  }

  /** Like {@link send}. The offset is -1 unless the message is deduplicated and has no delay. */
  async append(message: OutgoingMessage, due: DueTime): Promise<Scheduled & { readonly offset: number }> {
    this.#unfinished++;
    try {
      return await this.#send(message, due, false);
    } finally {
      if (--this.#unfinished === 0) this.#idle.open();
    }
  }

  async flush(signal: AbortSignal | undefined): Promise<void> {
    if (this.#unfinished > 0) await this.#idle.wait({ clock: this.#connection.options.world.clock, signal });
  }

  /** @param alone do not share a batch, which the broker accepts or refuses as a whole. */
  async #send(
    message: OutgoingMessage,
    due: DueTime,
    alone: boolean,
  ): Promise<Scheduled & { readonly offset: number }> {
    const { key, value, headers, id } = deduplicatedContent(message, this.#connection.reporter);
    const { time, relative } = wireTime(due);
    const { createTopics: create = true, partitioner, selector, ...limits } = this.#options;
    const topic =
      this.#topics.known(message.topic) ?? (await this.#topics.refresh(message.topic, { ...limits, create }));
    const count = topic.partitions.length;
    const partition = checkPartition(
      message.partition ??
        partitioner?.(key, count, { topic: topic.name, value }) ??
        (key === null ? (selector?.select(topic) ?? this.#sticky.of(count)) : partitionOfKey(key, count)),
      count,
      topic.name,
    );
    const name = `${topic.id}/${partition}/${relative}/${id !== undefined}`;
    const open = alone ? undefined : this.#open.get(name);
    const fits =
      open !== undefined &&
      open.times.length < (id === undefined ? SCHEDULED_PER_REQUEST_MAX : DEDUPLICATED_PER_REQUEST_MAX) &&
      open.builder.bytes + recordBytesMax(key, value, headers) <= BATCH_BYTES;
    const batch = fits ? open : this.#openBatch(topic, partition as PartitionIndex, relative);
    if (!alone) this.#open.set(name, batch);
    batch.builder.add(this.#connection.options.world.clock.now(), key, value, headers);
    if (id !== undefined) batch.ids.push(id);
    const index = batch.times.push(time) - 1;
    try {
      const { handles, duplicates, offsets } = await batch.reply;
      const handle = handles[index] as ScheduleHandle;
      return {
        topic: topic.name,
        partition: handle.partition,
        handle: formatHandle(handle),
        deliverAt: handle.deliverAt,
        offset: offsets?.[index] ?? -1,
        ...(duplicates && { duplicate: duplicates[index] === true }),
      };
    } catch (error) {
      // The refusal may be due to another message, or to a topic that was recreated.
      const { code } = toError(error);
      if (code === 'UNKNOWN_TOPIC') this.#topics.forget(topic.name);
      if (alone || !RESENT_ALONE.includes(code)) throw error;
      return this.#send(message, due, true);
    }
  }

  #openBatch(topic: Topic, partition: PartitionIndex, relative: boolean): Batch {
    const { clock, random } = this.#connection.options.world;
    const { generation } = this.#connection.cluster;
    const builder = new BatchBuilder();
    const times: number[] = [];
    const ids: DeduplicationId[] = [];
    const reply = new Promise<void>((resolve) => clock.soon(resolve)).then(() => {
      this.#open.clear();
      this.#sticky.turn(partition, topic.partitions.length);
      const request = {
        topic: topic.id,
        partition,
        batch: builder.finish(crc32c),
        times,
        relative,
        token: random.uuid(),
      };
      return this.#connection.call(
        { call: 'schedule', ...request, ...(ids.length > 0 && { ids }) },
        this.#options,
        generation,
      );
    });
    return { builder, times, ids, reply };
  }
}
