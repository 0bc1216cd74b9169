/**
 * Decides which actors of a partition to wake: those whose retry is due, those that have waited for the memory that is now
 * free, and those whose alarm no earlier message can move.
 */

import type { ActorRecord } from '../../model/components/keyed-actors.ts';
import type { PartitionId } from '../../model/ids.ts';
import type { StoredValues } from '../worker/store.ts';
import type { ActivationScope } from './activation.ts';
import { firstTimeOf } from './alarm-set.ts';
import { DueIndex, NEVER } from './due-index.ts';
import type { Lookahead } from './lookahead.ts';
import { type ActorMemory, EXISTING_MARGIN_BYTES } from './memory.ts';
import type { PartitionClock } from './partition-clock.ts';
import type { KeyedTools } from './tools.ts';
import type { Watermark } from './watermark.ts';

/** Other partitions free memory without notice. */
const MEMORY_POLL_MS = 250;

export class Alarms {
  readonly #tools: KeyedTools;
  readonly #time: PartitionClock;
  readonly #watermark: Watermark;
  readonly #releases: ActivationScope['releases'];
  readonly #retries: DueIndex;
  readonly #delays: DueIndex;
  readonly #dates: DueIndex;
  readonly #memory: ActorMemory;
  /** The bytes that each actor waits for, in the order in which they began to wait. */
  readonly #needs = new Map<string, number>();
  #lookahead: Lookahead | undefined;
  /** The partition has handled all messages that were stored before this monotonic time. */
  #handledTo = Number.NEGATIVE_INFINITY;
  /** The next value of `#handledTo`, which applies from an offset on. */
  #goal: { readonly at: number; readonly offset: number } | undefined;

  /** @param residents the actors that are in memory, and look after their own retries. */
  constructor(
    { tools, time, releases, memory }: ActivationScope,
    watermark: Watermark,
    store: StoredValues,
    residents: ReadonlyMap<string, unknown>,
  ) {
    this.#tools = tools;
    this.#time = time;
    this.#watermark = watermark;
    this.#releases = releases;
    this.#memory = memory;
    // An actor whose alarms are released leaves the index until they have fired.
    const alarmIndex = (sign: 1 | -1): DueIndex =>
      new DueIndex(store, (record, key) =>
        (releases.size > 0 && releases.has(key)) || this.#lookahead?.mayHaveUnread(key)
          ? NEVER
          : firstTimeOf(record, sign),
      );
    this.#retries = new DueIndex(store, ({ retry }, key) =>
      retry === undefined || retry.needsBytes !== undefined || residents.has(key) ? NEVER : retry.at,
    );
    this.#delays = alarmIndex(1);
    this.#dates = alarmIndex(-1);
  }

  /** No actor is due sooner. */
  get dueInMs(): number {
    const time = this.#time;
    if (this.#hasFitting) return 0;
    return Math.min(
      this.#needs.size > 0 ? MEMORY_POLL_MS : NEVER,
      Math.min(this.#retries.first, this.#delays.first) - time.steadyNow(),
      this.#dates.first - time.dateNow(),
    );
  }

  get lookahead(): Lookahead | undefined {
    return this.#lookahead;
  }

  /** While it is set, the offset of {@link release} is that of the lookahead. Afterwards, alarms wait for the reader again. */
  set lookahead(lookahead: Lookahead | undefined) {
    this.#lookahead = lookahead;
    if (lookahead !== undefined) return;
    [this.#handledTo, this.#goal] = [Number.NEGATIVE_INFINITY, undefined];
    for (const index of [this.#delays, this.#dates]) index.rebuild();
  }

  add(key: string, record: ActorRecord): void {
    this.update(key, record);
    this.addRetry(key, record);
  }

  /** @param before the actor's previous record, unless it was woken. */
  update(key: string, record: ActorRecord, before?: ActorRecord): void {
    this.#delays.update(key, record, before);
    this.#dates.update(key, record, before);
  }

  /** For an actor that has left memory. */
  addRetry(key: string, record: ActorRecord): void {
    this.#retries.update(key, record);
    if (record.retry?.needsBytes !== undefined) this.#needs.set(key, record.retry.needsBytes);
    else if (this.#needs.size > 0) this.#needs.delete(key);
  }

  compact(): void {
    for (const index of [this.#retries, this.#delays, this.#dates]) index.compact();
  }

  /** Releases the due alarms whose earlier messages lie before the offset. Returns whether an actor can be woken. */
  async release(partition: PartitionId, offset: number): Promise<boolean> {
    const watermark = this.#watermark;
    const dueSince = this.#dueSince();
    const isWaiting = dueSince !== NEVER && dueSince > this.#handledTo;
    // The watermark also advances while the partition works towards its goal, so that the next goal is recent.
    const polled = isWaiting && watermark.poll();
    if (isWaiting && this.#goal === undefined) {
      if (watermark.at < dueSince) await polled;
      const { at } = watermark;
      if (at >= dueSince) this.#goal = { at, offset: await this.#tools.broker.confirmedEnd(partition) };
    }
    if (this.#goal !== undefined && offset >= this.#goal.offset)
      [this.#handledTo, this.#goal] = [this.#goal.at, undefined];
    return this.#hasFitting || this.#limits().some(([index, limit]) => index.hasDue(limit));
  }

  /**
   * Takes the keys to wake, the most overdue first. Each must then get an {@link update}.
   * @param offset the partition's read offset.
   */
  *take(offset: number): Generator<string, undefined> {
    let { freeBytes } = this.#memory;
    for (const [key, bytes] of this.#needs) {
      if (bytes > freeBytes) break;
      freeBytes -= bytes < 0 ? bytes + EXISTING_MARGIN_BYTES : bytes;
      this.#needs.delete(key);
      yield key;
    }
    const limits = this.#limits();
    const release = { offset, delays: limits[1][1], dates: limits[2][1] };
    for (;;) {
      const due = limits.filter(([index, limit]) => index.hasDue(limit));
      if (due.length === 0) return;
      const [index] = due.reduce((one, other) => (one[0].first - one[1] <= other[0].first - other[1] ? one : other));
      const key = index.take();
      if (index !== this.#retries) this.#releases.set(key, release);
      yield key;
    }
  }

  get #hasFitting(): boolean {
    return this.#needs.size > 0 && (this.#needs.values().next().value as number) <= this.#memory.freeBytes;
  }

  /** The monotonic time at which the first alarm became due. */
  #dueSince(): number {
    const sinceOf = (index: DueIndex, now: number): number => (index.hasDue(now) ? index.first - now : NEVER);
    const now = this.#tools.clock.monotonic();
    return now + Math.min(sinceOf(this.#delays, this.#time.steadyNow()), sinceOf(this.#dates, this.#time.dateNow()));
  }

  /** Each index with the time up to which its actors may be woken. */
  #limits() {
    const [steadyNow, dateNow] = [this.#time.steadyNow(), this.#time.dateNow()];
    const behindMs = Math.floor(this.#tools.clock.monotonic() - this.#handledTo);
    return [
      [this.#retries, steadyNow],
      [this.#delays, steadyNow - behindMs],
      [this.#dates, dateNow - behindMs],
    ] as const;
  }
}
