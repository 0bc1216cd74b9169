/**
 * Decides when a queue coordinator writes its state log, and how durably. Definitions, and changes that a response waits
 * for, are written at once. Leases and acks are written soon, with the durability of their messages. Changes that a
 * recovery would derive again share the next write.
 */

import type { Queue } from '../../src/core/delivery/queue.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { flushIntervalOf } from '../../src/model/topics/topic.ts';
import type { BrokerClient } from '../delivery/broker-client.ts';
import { FirstDeadline } from '../messaging/first-deadline.ts';

/** How long changes of queues, such as acks, may stay unlogged. A crash repeats the deliveries that they settled. */
const QUEUES_MS = 50;
const DERIVED_MS = 10_000;
/** Logged offsets only shorten a recovery, so a few routed records are not worth a write. */
const OFFSETS_MS = { few: 60_000, many: 1_000 };
const FEW_RECORDS_MAX = 1_000;
/** A queue with more messages in its window keeps its stricter durability, instead of examining them all. */
const EXAMINED_SLOTS_MAX = 16;

export class Checkpoints {
  /** The records that routing has passed since the last write. */
  routedRecords = 0;
  readonly #client: BrokerClient;
  readonly #timer: FirstDeadline;
  /** The shortest flush interval of the queues that have changed since the last write; null if none has. */
  #intervalMs: number | null = null;
  #lastIntervalMs = 0;
  #hasDerived = false;

  constructor(client: BrokerClient, write: () => void) {
    this.#client = client;
    this.#timer = new FirstDeadline(client.context, write);
  }

  /** Call when a queue takes or delivers a record of this log. */
  handles(queue: Queue, log: PartitionId): void {
    const ms = this.#intervalOf(log);
    if (ms === queue.flushIntervalMs) return;
    if (ms > queue.flushIntervalMs && !this.#hasNoneStricter(queue, ms)) return;
    this.noteChanges(queue);
    queue.flushIntervalMs = ms;
  }

  #hasNoneStricter({ window }: Queue, ms: number): boolean {
    if (window.size > EXAMINED_SLOTS_MAX) return false;
    for (const { entry } of window.slots) if (this.#intervalOf(entry.log) < ms) return false;
    return true;
  }

  #intervalOf(log: PartitionId): number {
    return flushIntervalOf(this.#client.topics.ownerOf(log)?.topic);
  }

  noteChanges({ transient, changed, window, isDerived, flushIntervalMs }: Queue): void {
    if (transient || !(changed || window.hasChanges)) return;
    if (isDerived) this.#hasDerived = true;
    else this.note(flushIntervalMs);
  }

  note(flushIntervalMs: number): void {
    this.#intervalMs = Math.min(flushIntervalMs, this.#intervalMs ?? flushIntervalMs);
  }

  /** The durability that the unwritten changes allow. */
  get flushIntervalMs(): number {
    return this.#intervalMs ?? this.#lastIntervalMs;
  }

  recordDeferred(): void {
    this.#hasDerived = true;
  }

  /** Call at the end of a turn. */
  schedule(): void {
    if (this.#intervalMs !== null) this.#timer.within(QUEUES_MS);
    else if (this.routedRecords > FEW_RECORDS_MAX) this.#timer.within(OFFSETS_MS.many);
    else if (this.#hasDerived) this.#timer.within(DERIVED_MS);
    else if (this.routedRecords > 0) this.#timer.within(OFFSETS_MS.few);
  }

  /** Call when all changes are about to be written. Returns the flush interval that they allow. */
  take(): number {
    this.#lastIntervalMs = this.flushIntervalMs;
    this.#intervalMs = null;
    this.#hasDerived = false;
    this.routedRecords = 0;
    return this.#lastIntervalMs;
  }
}
