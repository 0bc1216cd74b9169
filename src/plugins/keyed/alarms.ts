/** Decides which actors of a partition to wake: those whose retry is due, and those whose alarm no earlier message can move. */
import { setImmediate } from 'node:timers/promises';
import type { PartitionId } from '../../model/ids.ts';
import { type ActorRecord, decodeActor, PARTITION_KEY } from '../../model/keyed-actors.ts';
import type { StoredValues } from '../worker/store.ts';
import { DueIndex, NEVER } from './due-index.ts';
import type { PartitionClock } from './partition-clock.ts';
import type { KeyedTools } from './tools.ts';
import { confirmedEnd, type Watermark } from './watermark.ts';

const LOADED_PER_TURN = 20_000;

export class Alarms {
  readonly #tools: KeyedTools;
  readonly #time: PartitionClock;
  readonly #watermark: Watermark;
  readonly #store: StoredValues;
  readonly #retries: DueIndex;
  readonly #delays: DueIndex;
  readonly #dates: DueIndex;
  /** The partition has handled all messages that were stored before this monotonic time. */
  #handledTo = Number.NEGATIVE_INFINITY;
  /** The next value of `#handledTo`, which applies from an offset on. */
  #goal: { readonly at: number; readonly offset: number } | undefined;

  constructor(tools: KeyedTools, time: PartitionClock, watermark: Watermark, store: StoredValues) {
    this.#tools = tools;
    this.#time = time;
    this.#watermark = watermark;
    this.#store = store;
    // An alarm also waits for the messages that its own actor is retrying.
    this.#retries = new DueIndex(store, ({ retry }) => retry?.at ?? NEVER);
    this.#delays = new DueIndex(store, ({ alarm, retry }) => (alarm > 0 && retry === undefined ? alarm : NEVER));
    this.#dates = new DueIndex(store, ({ alarm, retry }) => (alarm < 0 && retry === undefined ? -alarm : NEVER));
  }

  /** No actor is due sooner. */
  get dueInMs(): number {
    const time = this.#time;
    return Math.min(
      Math.min(this.#retries.first, this.#delays.first) - time.steadyNow(),
      this.#dates.first - time.dateNow(),
    );
  }

  async load(): Promise<void> {
    let count = 0;
    for (const [key, text] of this.#store) {
      if (key !== PARTITION_KEY) this.update(key, decodeActor(text));
      // Lets the process answer pings.
      if (++count % LOADED_PER_TURN === 0) await setImmediate();
    }
  }

  /** @param before the actor's previous record, unless it was woken. */
  update(key: string, record: ActorRecord, before?: ActorRecord): void {
    this.#retries.update(key, record, before);
    this.#delays.update(key, record, before);
    this.#dates.update(key, record, before);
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
      if (at >= dueSince) this.#goal = { at, offset: await confirmedEnd(this.#tools.broker, partition) };
    }
    if (this.#goal !== undefined && offset >= this.#goal.offset)
      [this.#handledTo, this.#goal] = [this.#goal.at, undefined];
    return this.#limits().some(([index, limit]) => index.hasDue(limit));
  }

  /** Takes the keys to wake, the most overdue first. Each must then get an {@link update}. */
  *take(): Generator<string> {
    const limits = this.#limits();
    for (;;) {
      const due = limits.filter(([index, limit]) => index.hasDue(limit));
      if (due.length === 0) return;
      const [index] = due.reduce((one, other) => (one[0].first - one[1] <= other[0].first - other[1] ? one : other));
      yield index.take();
    }
  }

  /** The monotonic time at which the first alarm became due. */
  #dueSince(): number {
    const sinceOf = (index: DueIndex, now: number): number => (index.hasDue(now) ? index.first - now : NEVER);
    const now = this.#tools.clock.monotonic();
    return now + Math.min(sinceOf(this.#delays, this.#time.steadyNow()), sinceOf(this.#dates, this.#time.dateNow()));
  }

  /** Each index with the time up to which its actors may be woken. */
  #limits(): (readonly [DueIndex, number])[] {
    const [steadyNow, dateNow] = [this.#time.steadyNow(), this.#time.dateNow()];
    const behindMs = Math.floor(this.#tools.clock.monotonic() - this.#handledTo);
    return [
      [this.#retries, steadyNow],
      [this.#delays, steadyNow - behindMs],
      [this.#dates, dateNow - behindMs],
    ];
  }
}
