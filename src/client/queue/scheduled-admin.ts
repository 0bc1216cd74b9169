/** Lists, cancels and reschedules delayed messages. */

import type { TopicId } from '../../model/ids.ts';
import {
  type DueKey,
  formatHandle,
  parseHandle,
  SCHEDULED_PER_REQUEST_MAX,
  type ScheduleHandle,
} from '../../model/queues/schedule.ts';
import { checkName } from '../../model/topics/topic.ts';
import { BATCH_HEADER_BYTES } from '../../records/batch.ts';
import { Records } from '../../records/record.ts';
import type { ScheduledCount } from '../../requests/calls/scheduling.ts';
import { CallboardError, invalidOption } from '../errors.ts';
import type { Message, TopicPartition } from '../message.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { type DestructiveOptions, operate } from '../operation.ts';
import { CALL_OPTIONS, callOptions, checkOptions, LENIENT_DESTRUCTIVE_OPTIONS } from '../option-check.ts';
import { positive } from '../options.ts';
import type { Topics } from '../topics.ts';
import { buffersOf } from './content.ts';
import { type DueTime, type Scheduled, wireTime } from './schedule-sender.ts';

export type ScheduledMessage = Scheduled & Pick<Message, 'key' | 'value' | 'headers'>;

export interface ScheduledPartition extends TopicPartition {
  readonly messages: number;
  /** The earliest due time, in ms since the Unix epoch. */
  readonly deliverAt: number;
}

export interface ListScheduledOptions extends CallOptions {
  /** By default all topics. */
  readonly topic?: string | undefined;
  /** By default all messages. */
  readonly limit?: number | undefined;
}

type NamedCount = ScheduledCount & { readonly name: string };

/** A partition's next message, or only its due time until the partition is first read. */
type Head = { deliverAt: number; message?: ScheduledMessage; rest: AsyncGenerator<ScheduledMessage, void> };

/** Pages grow from this many messages, so that a short list is cheap and a long one is fast. */
const FIRST_PAGE = 8;

const byDueTime = (one: { deliverAt: number }, other: { deliverAt: number }): number => one.deliverAt - other.deliverAt;

/** Manages delayed messages that are not due yet. It is `admin.scheduled`. */
export class ScheduledAdmin {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;

  /** Use `client.admin().scheduled` instead. */
  constructor(connection: ReconnectingConnection, topics: Topics) {
    this.#connection = connection;
    this.#topics = topics;
  }

  /** Returns the number of waiting messages for each partition that has any. */
  async count(options: Omit<ListScheduledOptions, 'limit'> = {}): Promise<ScheduledPartition[]> {
    checkOptions(this.#connection.reporter, 'scheduled.count()', options, callOptions('topic'));
    return (await this.#counts(options)).map(({ name, ...count }) => ({ ...count, topic: name }));
  }

  /** Returns the messages that are due next, in that order. Without `topic`, those of the topics that the user may read. */
  async list(options: ListScheduledOptions = {}): Promise<ScheduledMessage[]> {
    checkOptions(this.#connection.reporter, 'scheduled.list()', options, callOptions('topic limit'));
    const limit = options.limit === undefined ? Infinity : Math.ceil(positive('limit', options.limit));
    const found: ScheduledMessage[] = [];
    for await (const message of this.#merge(options)) if (found.push(message) === limit) break;
    return found;
  }

  /** Yields all that {@link list} would return, and holds only a page of each partition in memory. */
  scan(options: Omit<ListScheduledOptions, 'limit'> = {}): AsyncGenerator<ScheduledMessage> {
    checkOptions(this.#connection.reporter, 'scheduled.scan()', options, callOptions('topic'));
    return this.#merge(options);
  }

  /** @throws CallboardError UNKNOWN_SCHEDULED if the message was already delivered, cancelled or rescheduled. */
  async cancel(handle: string, options: DestructiveOptions = {}): Promise<void> {
    checkOptions(this.#connection.reporter, 'scheduled.cancel()', options, LENIENT_DESTRUCTIVE_OPTIONS);
    await operate(this.#connection, { call: 'cancelScheduled', ...checkHandle(handle) }, options);
  }

  /** Returns the new handle, which replaces the old one. Fails like {@link cancel}. */
  async reschedule(
    handle: string,
    due: DueTime,
    options: CallOptions = {},
  ): Promise<Pick<Scheduled, 'handle' | 'deliverAt'>> {
    checkOptions(this.#connection.reporter, 'scheduled.reschedule()', options, CALL_OPTIONS);
    checkOptions(this.#connection.reporter, 'the time of scheduled.reschedule()', due, {
      names: new Set(['delayMs', 'at']),
    });
    const { time, relative } = wireTime(due);
    const reply = await this.#connection.call(
      { call: 'reschedule', ...checkHandle(handle), to: time, relative },
      options,
    );
    return { handle: formatHandle(reply.handle), deliverAt: reply.handle.deliverAt };
  }

  async #counts({ topic, ...options }: ListScheduledOptions, onlyReadable = false): Promise<NamedCount[]> {
    const { parts, unreadable } = await this.#connection.call({ call: 'countScheduled' }, options);
    const names =
      topic === undefined
        ? await this.#topics.namesOf(
            parts.map((part) => part.topic),
            options,
          )
        : await this.#nameOfOne(topic, options);
    if (topic !== undefined && names.size === 0)
      throw new CallboardError('UNKNOWN_TOPIC', `topic ${topic} does not exist`);
    if (onlyReadable) for (const id of unreadable ?? []) names.delete(id);
    return parts
      .filter((part) => names.has(part.topic))
      .map((part) => ({ ...part, name: names.get(part.topic) as string }))
      .sort(byDueTime);
  }

  /** Empty if the topic does not exist, or the user may not describe it. */
  async #nameOfOne(name: string, options: CallOptions): Promise<Map<TopicId, string>> {
    if (!checkName('topic', name).ok) return new Map();
    const [found] = (await this.#connection.call({ call: 'resolve', names: [name], create: false }, options)).topics;
    if (found !== undefined && 'topic' in found) return new Map([[found.topic.id, name]]);
    if (found?.fault.retryable && found.fault.code !== 'UNKNOWN_TOPIC') throw CallboardError.from(found.fault);
    return new Map();
  }

  /** Merges the partitions by due time. A partition is first read when its earliest message is the next. */
  async *#merge(options: ListScheduledOptions): AsyncGenerator<ScheduledMessage> {
    const parts = await this.#counts(options, options.topic === undefined);
    const pageMax = Math.max(FIRST_PAGE, Math.floor(SCHEDULED_PER_REQUEST_MAX / parts.length));
    const heads: Head[] = parts.map((part) => ({ ...part, rest: this.#readPartition(part, pageMax, options) }));
    for (let head = heads.shift(); head !== undefined; head = heads.shift()) {
      if (head.message) yield head.message;
      const { value: message } = await head.rest.next();
      if (!message) continue;
      const later = heads.findIndex(({ deliverAt }) => deliverAt >= message.deliverAt);
      heads.splice(later < 0 ? heads.length : later, 0, { deliverAt: message.deliverAt, message, rest: head.rest });
    }
  }

  async *#readPartition({ topic, partition, name }: NamedCount, pageMax: number, options: CallOptions): Head['rest'] {
    let after: DueKey | undefined;
    for (let countMax = FIRST_PAGE; ; countMax = Math.min(4 * countMax, pageMax)) {
      const { handles, batch } = await this.#connection.call(
        { call: 'listScheduled', topic, partition, countMax, ...(after && { after }) },
        options,
      );
      if (handles.length === 0) return;
      const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
      for (const handle of handles) {
        records.next();
        yield {
          handle: formatHandle(handle),
          deliverAt: handle.deliverAt,
          topic: name,
          partition,
          ...buffersOf(records),
        };
        after = { deliverAt: handle.deliverAt, id: handle.id };
      }
    }
  }
}

function checkHandle(text: string): ScheduleHandle {
  const handle = parseHandle(text);
  if (handle === null) throw invalidOption(`"${text}" is not a handle; expected a value like 1-0-1798018229717-5`);
  return handle;
}
