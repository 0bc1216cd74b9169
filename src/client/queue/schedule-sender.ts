/** Sends delayed messages in small batches. Each batch carries a token, so retries do not schedule it twice. */
import { BatchBuilder, recordBytesMax } from '../../model/batch-builder.ts';
import type { PartitionIndex } from '../../model/ids.ts';
import { KIB } from '../../model/limits.ts';
import { formatHandle, SCHEDULED_PER_REQUEST_MAX, type ScheduleHandle } from '../../model/schedule.ts';
import type { Topic } from '../../model/topic.ts';
import { crc32c } from '../checksum.ts';
import { CallboardError, toError } from '../errors.ts';
import type { OutgoingMessage, TopicPartition } from '../message.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { notNegative } from '../options.ts';
import { checkPartition, partitionOfKey, Sticky } from '../producer/partitioner.ts';
import type { Topics } from '../topics.ts';
import { Gate } from '../wait.ts';
import { contentOf } from './content.ts';

/** A delay on the broker's clock, or a time: a Date, or ms since the Unix epoch. A time in the past means now. */
export type DueTime = { readonly delayMs: number } | { readonly at: Date | number };

export interface Scheduled extends TopicPartition {
  /** Identifies the message for `cancel` and `reschedule`. */
  readonly handle: string;
  /** Milliseconds since the Unix epoch. */
  readonly deliverAt: number;
}

interface Batch {
  readonly builder: BatchBuilder;
  readonly times: number[];
  readonly handles: Promise<readonly ScheduleHandle[]>;
}

/** The broker reads a whole batch to deliver one of its messages. */
const BATCH_BYTES = 16 * KIB;
const RESENT_ALONE: readonly CallboardError['code'][] = [
  'UNKNOWN_TOPIC',
  'DELAY_TOO_LONG',
  'BATCH_TOO_LARGE',
  'INVALID_RECORD',
  'REJECTED_RECORD',
  'INVALID_REQUEST',
];

export function wireTime(due: DueTime): { time: number; relative: boolean } {
  const { delayMs, at } = (due ?? {}) as { delayMs?: number; at?: Date | number };
  if (delayMs !== undefined && at === undefined)
    return { time: Math.ceil(notNegative('delayMs', delayMs)), relative: true };
  if (at !== undefined && delayMs === undefined)
    return { time: Math.ceil(notNegative('at', at instanceof Date ? at.getTime() : at)), relative: false };
  throw new CallboardError('INVALID_OPTION', 'give either delayMs or at');
}

export class ScheduleSender {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #sticky: Sticky;
  readonly #open = new Map<string, Batch>();
  readonly #idle = new Gate();
  #unfinished = 0;

  constructor(connection: ReconnectingConnection, topics: Topics) {
    this.#connection = connection;
    this.#topics = topics;
    this.#sticky = new Sticky(connection.options.world.random);
  }

  async send(message: OutgoingMessage, due: DueTime): Promise<Scheduled> {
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
  async #send(message: OutgoingMessage, due: DueTime, alone: boolean): Promise<Scheduled> {
    const { key, value, headers } = contentOf(message);
    const { time, relative } = wireTime(due);
    const topic = this.#topics.known(message.topic) ?? (await this.#topics.refresh(message.topic, { create: true }));
    const count = topic.partitions.length;
    const partition = checkPartition(
      message.partition ?? (key === null ? this.#sticky.of(count) : partitionOfKey(key, count)),
      count,
      topic.name,
    );
    const name = `${topic.id}/${partition}/${relative}`;
    const open = alone ? undefined : this.#open.get(name);
    const fits =
      open !== undefined &&
      open.times.length < SCHEDULED_PER_REQUEST_MAX &&
      open.builder.bytes + recordBytesMax(key, value, headers) <= BATCH_BYTES;
    const batch = fits ? open : this.#openBatch(topic, partition as PartitionIndex, relative);
    if (!alone) this.#open.set(name, batch);
    batch.builder.add(this.#connection.options.world.clock.now(), key, value, headers);
    const index = batch.times.push(time) - 1;
    try {
      const handle = (await batch.handles)[index] as ScheduleHandle;
      return { topic: topic.name, partition, handle: formatHandle(handle), deliverAt: handle.deliverAt };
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
    const builder = new BatchBuilder();
    const times: number[] = [];
    const handles = new Promise<void>((resolve) => clock.soon(resolve)).then(async () => {
      this.#open.clear();
      this.#sticky.turn(partition, topic.partitions.length);
      const batch = builder.finish(crc32c);
      return (
        await this.#connection.call({
          call: 'schedule',
          topic: topic.id,
          partition,
          batch,
          times,
          relative,
          token: random.uuid(),
        })
      ).handles;
    });
    return { builder, times, handles };
  }
}
