/**
 * Lists the keyed actors of a plugin in the order of their keys. Their state topic has no sorted index, so a list reads the
 * whole topic, and remembers only the smallest keys that match. Memory therefore does not grow with the number of actors.
 * The following pages come from those keys, and read only the records that have been written since.
 */

import { partitionPoint } from '../../base/collections.ts';
import {
  type ActorFailure,
  type ActorRecord,
  alarmsOf,
  alarmTimeOf,
  decodeActor,
  HOT_FOR_MS,
  NO_ACTOR,
  PARTITION_KEY,
  type PartitionRecord,
} from '../../model/components/keyed-actors.ts';
import type { Offset } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import type { CallOptions } from '../network/call.ts';
import type { StatePartition, StateTopic } from './state-topic.ts';

/** If several filters are set, an actor is listed if it matches any of them. */
export interface ActorFilters {
  /** Actors whose message or alarm has failed, and will be tried again. */
  readonly retrying?: boolean | undefined;
  /** Actors with an alarm that was due more than ten seconds ago, by the caller's clock. */
  readonly overdue?: boolean | undefined;
  /** The busiest actors of each partition, and those for which 100 or more messages wait. */
  readonly hot?: boolean | undefined;
  /** Actors that have a `lastFailure`. */
  readonly failed?: boolean | undefined;
}

export interface ActorListOptions extends ActorFilters, CallOptions {
  /** The beginning of the keys. */
  readonly prefix?: string | undefined;
  /** The `next` of the previous page. */
  readonly after?: string | undefined;
  /** The most actors on a page. By default the list is whole. */
  readonly limit?: number | undefined;
  /** After this time, the reading stops, and the page is not `complete`. By default, there is no such limit. */
  readonly stopAfterMs?: number | undefined;
}

export interface ListedActor {
  readonly key: string;
  /** The size of its stored record. It is 0 for a hot actor that stores nothing. */
  readonly bytes: number;
  /** When that record was written, in Unix ms. */
  readonly changedAt: number;
  /** The `version` of the code that wrote its state, or 0 if it has none. */
  readonly version: number;
  /** When its earliest alarm is due, in Unix ms. */
  readonly nextAlarmAt?: number;
  /** Present if that was more than ten seconds ago. */
  readonly isOverdue?: true;
  /** How many messages have reached it and are not finished. */
  readonly waiting?: number;
  /** Present while a message or an alarm is being retried. */
  readonly retry?: { readonly attempts: number; readonly error: string };
  readonly lastFailure?: ActorFailure;
  /** Its messages per second, if it is one of the busiest actors of its partition. */
  readonly rate?: number;
}

export interface ActorPage {
  /** Sorted by key. */
  readonly items: readonly ListedActor[];
  /** Pass it as `after` to get the next page. Null on the last page. */
  readonly next: string | null;
  /** If false, the reading was stopped early, or the actors were moving to more partitions. Actors may then be missing, or be listed twice or as they were earlier. */
  readonly complete: boolean;
}

export interface ActorQuery {
  readonly prefix: string;
  readonly after: string;
  readonly limit: number;
  /** In Unix ms. */
  readonly now: number;
  matches(actor: ListedActor): boolean;
  mustStop(): boolean;
}

/** What a page has learnt of each partition, for the next page. Only for a list whose matches do not depend on the time. */
export type Readings = Map<number, Reading>;

interface Reading {
  /** It has the keys above this one. */
  readonly above: string;
  readonly smallest: SmallestKeys;
  readonly end: number;
  readonly steppedMs: number;
}

const OVERDUE_MS = 10_000;
const HOT_WAITING = 100;
const KEPT_CHARS_MAX = 4 * MIB;

export const hasFilter = ({ retrying, overdue, hot, failed }: ActorFilters): boolean =>
  Boolean(retrying || overdue || hot || failed);

export function matcherOf(filters: ActorFilters): ActorQuery['matches'] {
  const { retrying, overdue, hot, failed } = filters;
  if (!hasFilter(filters)) return (actor) => actor.bytes > 0;
  return ({ retry, isOverdue, rate, waiting = 0, lastFailure }) =>
    Boolean(
      (retrying && retry) ||
        (overdue && isOverdue) ||
        (hot && (rate || waiting >= HOT_WAITING)) ||
        (failed && lastFailure),
    );
}

const byKey = (one: ListedActor, other: ListedActor): number => (one.key < other.key ? -1 : 1);
const charsOf = (actor: ListedActor | undefined): number =>
  actor ? 128 + actor.key.length + (actor.retry?.error.length ?? 0) + (actor.lastFailure?.error.length ?? 0) : 0;

/** The actors with the smallest keys. When it is full, it drops its upper half, and ignores such keys from then on. */
class SmallestKeys {
  /** Set once keys have been dropped. Nothing is known about the keys above it. */
  largest: string | null = null;
  readonly #actors = new Map<string, ListedActor>();
  #chars = 0;
  /** Null after a key has come or gone. */
  #sortedKeys: string[] | null = null;

  covers(key: string): boolean {
    return this.largest === null || key <= this.largest;
  }

  /** @param actor undefined removes the key. */
  set(key: string, actor: ListedActor | undefined): void {
    const before = this.#actors.get(key);
    if ((before === undefined) !== (actor === undefined)) this.#sortedKeys = null;
    this.#chars += charsOf(actor) - charsOf(before);
    if (actor === undefined) this.#actors.delete(key);
    else this.#actors.set(key, actor);
    this.shrinkTo(KEPT_CHARS_MAX);
  }

  shrinkTo(charsMax: number): void {
    while (this.#chars > charsMax && this.#actors.size > 1) {
      const keys = this.#keys;
      for (const dropped of keys.splice(Math.ceil(keys.length / 2))) {
        this.#chars -= charsOf(this.#actors.get(dropped));
        this.#actors.delete(dropped);
      }
      this.largest = keys.at(-1) as string;
    }
  }

  /** The first actors above a key, in order. */
  above(key: string, countMax: number): ListedActor[] {
    const keys = this.#keys;
    const first = partitionPoint(keys.length, (at) => (keys[at] as string) <= key);
    return keys.slice(first, first + countMax).map((one) => this.#actors.get(one) as ListedActor);
  }

  get #keys(): string[] {
    this.#sortedKeys ??= [...this.#actors.keys()].sort();
    return this.#sortedKeys;
  }
}

/** Renews the members that change without a new record. */
function asOfNow(
  { isOverdue: _, rate: __, ...actor }: ListedActor,
  now: number,
  rate: number | undefined,
): ListedActor {
  const isOverdue = (actor.nextAlarmAt ?? now) < now - OVERDUE_MS;
  return { ...actor, ...(isOverdue && { isOverdue }), ...(rate !== undefined && { rate }) };
}

function continues(
  { above, smallest, end, steppedMs }: Reading,
  partition: StatePartition,
  after: string,
  step: number,
) {
  const hasKeys = above <= after && (smallest.largest === null || after < smallest.largest);
  return hasKeys && steppedMs === step && partition.begin <= end && end <= partition.end;
}

function summaryOf(
  record: ActorRecord,
  steppedMs: number,
  now: number,
): Omit<ListedActor, 'key' | 'bytes' | 'changedAt'> {
  const { version, retry, extra } = record;
  const nextAlarmAt = Math.min(...alarmsOf(record).map(([, time]) => alarmTimeOf(time, steppedMs)));
  const waiting = (retry?.messages.length ?? 0) + (extra?.held?.[1] ?? 0);
  return {
    version,
    ...(Number.isFinite(nextAlarmAt) && { nextAlarmAt }),
    ...(nextAlarmAt < now - OVERDUE_MS && { isOverdue: true }),
    ...(waiting > 0 && { waiting }),
    ...(retry !== undefined && retry.attempts > 0 && { retry: { attempts: retry.attempts, error: retry.error } }),
    ...(extra?.failure && { lastFailure: extra.failure }),
  };
}

/**
 * Returns the partition's first matches, and more than `limit` if it has more. Records that were replaced later can crowd
 * out the matches, so it reads the partition again for the keys that it had to drop.
 */
export async function listPartition(
  topic: StateTopic,
  partition: StatePartition,
  { prefix, after, limit, now, matches, mustStop }: ActorQuery,
  readings?: Readings,
): Promise<Omit<ActorPage, 'next'>> {
  const own = await topic.latest(partition, PARTITION_KEY);
  const { steppedMs = 0, at = 0, hot = [] }: Partial<PartitionRecord> = JSON.parse(own ?? '{}');
  const rates = new Map(now - at <= HOT_FOR_MS ? hot : []);
  let items: ListedActor[] = [];
  let from: string | null = after;
  while (from !== null && items.length <= limit) {
    const previous = readings?.get(partition.index);
    const known: Reading | undefined =
      previous && continues(previous, partition, from, steppedMs) ? previous : undefined;
    const above: string = from;
    const smallest: SmallestKeys = known?.smallest ?? new SmallestKeys();
    const note = (key: string, value: Buffer | null, changedAt: number): void => {
      if (key <= above || !key.startsWith(prefix) || !smallest.covers(key)) return;
      const rate = rates.get(key);
      const summary = summaryOf(value === null ? NO_ACTOR : decodeActor(value.toString()), steppedMs, now);
      const actor = { key, bytes: value?.length ?? 0, changedAt, ...summary, ...(rate !== undefined && { rate }) };
      smallest.set(key, matches(actor) ? actor : undefined);
    };
    // A hot actor need not have a record.
    if (known === undefined) for (const key of rates.keys()) note(key, null, at);
    const unread = known === undefined ? partition : { ...partition, begin: known.end as Offset };
    const complete = await topic.scan(unread, mustStop, (key, { value, timestamp }) => note(key, value, timestamp));
    const found = smallest.above(above, readings === undefined ? Number.POSITIVE_INFINITY : limit + 1);
    items = items.concat(known === undefined ? found : found.map((one) => asOfNow(one, now, rates.get(one.key))));
    if (!complete) return { items, complete };
    readings?.set(partition.index, { above, smallest, end: partition.end, steppedMs });
    from = smallest.largest;
  }
  return { items, complete: true };
}

export async function listActors(topic: StateTopic, query: ActorQuery, readings?: Readings): Promise<ActorPage> {
  const { limit } = query;
  let first: ListedActor[] = [];
  let complete = true;
  for await (const partition of topic.partitions()) {
    const part = await listPartition(topic, partition, query, readings);
    readings?.get(partition.index)?.smallest.shrinkTo(KEPT_CHARS_MAX / topic.partitionCount);
    first = first
      .concat(part.items)
      .sort(byKey)
      .slice(0, limit + 1);
    complete &&= part.complete;
    if (!complete && query.mustStop()) break;
  }
  const items = first.slice(0, limit);
  return { items, next: first.length > limit ? (items.at(-1) as ListedActor).key : null, complete };
}
