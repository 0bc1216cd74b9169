/** Creates, lists and removes repeating messages. */

import type { PartitionIndex, TopicId } from '../../model/ids.ts';
import { CATCH_UP_MS_DEFAULT, type RepeatTiming } from '../../model/queues/repeat.ts';
import { BatchBuilder } from '../../records/batch-builder.ts';
import type { RepeatReport } from '../../requests/calls/scheduling.ts';
import { crc32c } from '../checksum.ts';
import { invalidOption } from '../errors.ts';
import { type Message, type OutgoingMessage, refuseDeduplication } from '../message.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { type DestructiveOptions, operate } from '../operation.ts';
import {
  advice,
  CALL_NAMES,
  callOptions,
  checkOptions,
  LENIENT_DESTRUCTIVE_OPTIONS,
  rulesOf,
} from '../option-check.ts';
import { type Duration, duration } from '../options.ts';
import type { Topics } from '../topics.ts';
import { buffersOf, contentOf } from './content.ts';

interface RepeatCommon extends CallOptions {
  /**
   * Identifies the repeating message within its topic. Scheduling the same name again replaces it. The default is
   * derived from the timing, key and value, so a program that starts twice does not create two.
   */
  readonly name?: string | undefined;
  /** After an outage, ticks up to this old are sent one by one, and older ones as a single message; default 1 hour. */
  readonly catchUpMs?: Duration | undefined;
  /** With `none`, the call fails with VERSION_CONFLICT instead of replacing a repeating message. */
  readonly ifVersion?: 'none' | undefined;
}

interface CronOptions extends RepeatCommon {
  /** Five fields, or six with seconds first, such as `0 9 * * MON-FRI`; or a name such as `@daily`. */
  readonly cron: string;
  /** An IANA name such as `Europe/Berlin`; default UTC. */
  readonly timeZone?: string | undefined;
}

interface IntervalOptions extends RepeatCommon {
  /** At least 100 ms. The first tick is one interval from now. */
  readonly everyMs: Duration;
}

export type RepeatOptions = CronOptions | IntervalOptions;

export interface Repeating {
  readonly topic: string;
  readonly name: string;
  /** The time of the next tick, in ms since the Unix epoch. */
  readonly nextAt: number;
}

export type RepeatingMessage = Repeating &
  RepeatTiming &
  Pick<Message, 'key' | 'value' | 'headers'> &
  Pick<RepeatReport, 'ticks' | 'refusal'> & { readonly partition?: number };

/** What BullMQ's users would write. */
export const REPEAT_ADVICE = {
  ...advice('repeat pattern', 'use { cron, timeZone } or { everyMs }'),
  ...advice('tz timezone', 'use timeZone'),
  ...advice('every interval intervalMs', 'use everyMs'),
};

const REPEAT_OPTIONS = rulesOf<CronOptions & IntervalOptions>(
  { ...CALL_NAMES, cron: 1, timeZone: 1, everyMs: 1, name: 1, catchUpMs: 1, ifVersion: 1 },
  { strict: true, advised: { ...REPEAT_ADVICE, ...advice('key id jobId', 'use name') } },
);
const LIST_OPTIONS = callOptions('topic', { strict: true });

export const isRepeat = (options: unknown): options is RepeatOptions =>
  Object(options).cron !== undefined || Object(options).everyMs !== undefined;

export async function repeat(
  connection: ReconnectingConnection,
  topics: Topics,
  message: OutgoingMessage,
  options: RepeatOptions,
): Promise<Repeating> {
  checkOptions(connection.reporter, 'schedule() with cron or everyMs', options, REPEAT_OPTIONS);
  const { key, value, headers } = contentOf(message, connection.reporter);
  refuseDeduplication(message, 'a repeating message');
  // Retention goes by timestamps, so it would come to delete each tick on arrival.
  if (message.timestamp !== undefined)
    throw invalidOption('a repeating message cannot have a timestamp; each tick gets the current time');
  const {
    cron,
    timeZone,
    everyMs,
    catchUpMs = CATCH_UP_MS_DEFAULT,
  } = options as Partial<CronOptions & IntervalOptions>;
  const timing = {
    ...(cron !== undefined && { cron }),
    ...(timeZone !== undefined && { timeZone }),
    ...(everyMs !== undefined && { everyMs: duration('everyMs', everyMs) }),
  };
  const name =
    options.name ?? defaultName([Buffer.from(JSON.stringify([timing, message.partition, key?.length])), key, value]);
  const builder = new BatchBuilder(0);
  builder.add(0, key, value, headers);
  const topic = await topics.refresh(message.topic, { ...options, create: true });
  const { nextAt } = await connection.call(
    {
      call: 'repeat',
      topic: topic.id,
      name,
      ...timing,
      ...(options.ifVersion !== undefined && { ifVersion: options.ifVersion }),
      catchUpMs: duration('catchUpMs', catchUpMs),
      ...(message.partition !== undefined && { partition: message.partition as PartitionIndex }),
      batch: builder.finish(crc32c),
    },
    options,
  );
  return { topic: topic.name, name, nextAt };
}

/** 64-bit FNV-1a. Headers are left out, because tracing changes them on every call. */
function defaultName(parts: readonly (Uint8Array | null)[]): string {
  let hash = 0xcbf29ce484222325n;
  for (const part of parts)
    for (const byte of part ?? []) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return `repeat-${hash.toString(36)}`;
}

/** Manages repeating messages. It is `admin.repeats`. */
export class RepeatAdmin {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;

  /** Use `client.admin().repeats` instead. */
  constructor(connection: ReconnectingConnection, topics: Topics) {
    this.#connection = connection;
    this.#topics = topics;
  }

  /** Returns the repeating messages of one topic, or of all that the user may read, by topic and name. */
  async list(options: { readonly topic?: string | undefined } & CallOptions = {}): Promise<RepeatingMessage[]> {
    checkOptions(this.#connection.reporter, 'repeats.list()', options, LIST_OPTIONS);
    const found: RepeatingMessage[] = [];
    for (const topic of await this.#select(options))
      for (let after: string | undefined, more = true; more; ) {
        const request = { call: 'listRepeats', topic: topic.id, ...(after !== undefined && { after }) } as const;
        const { repeats } = await this.#connection.call(request, options);
        found.push(...repeats.map((report) => ({ topic: topic.name, ...report, ...buffersOf(report) })));
        after = repeats.at(-1)?.name;
        more = repeats.length > 0;
      }
    return found;
  }

  /** Stops the ticks. One that is already due may still arrive. @throws CallboardError UNKNOWN_SCHEDULED */
  async remove(topic: string, name: string, options: DestructiveOptions = {}): Promise<void> {
    checkOptions(this.#connection.reporter, 'repeats.remove()', options, LENIENT_DESTRUCTIVE_OPTIONS);
    if (typeof topic !== 'string' || typeof name !== 'string')
      throw invalidOption('repeats.remove() takes a topic and a name');
    const { id } = await this.#topics.refresh(topic, options);
    await operate(this.#connection, { call: 'removeRepeat', topic: id, name }, options);
  }

  async #select(
    options: { readonly topic?: string | undefined } & CallOptions,
  ): Promise<{ id: TopicId; name: string }[]> {
    if (options.topic !== undefined) return [await this.#topics.refresh(options.topic, options)];
    const { repeating = [] } = await this.#connection.call({ call: 'countScheduled' }, options);
    const names = await this.#topics.namesOf(repeating, options);
    return [...names].map(([id, name]) => ({ id, name })).sort((one, other) => (one.name < other.name ? -1 : 1));
  }
}
