/**
 * A model of one partition's durability guarantees, for fuzz tests. Only a power failure may lose a record that was
 * acknowledged or read.
 */
import type { TopicSettings } from '../../../../src/model/topics/topic.ts';

/** Allowance for the duration of an fsync and of one in flight before it. */
const SLACK_MS = 150;
/** Acknowledged records must be journaled again within this time after the last disk fault. */
const AGAIN_MS = 1_500;

interface Promised {
  readonly value: string;
  readonly at: number;
  /** The record's fsync deadline has passed, so it must survive a power failure. */
  durable: boolean;
  /** Power failed before the deadline, so the record may be lost. */
  excused: boolean;
}

export class Promises {
  readonly settings: TopicSettings;
  readonly #partition: number;
  readonly #promised = new Map<number, Promised>();
  readonly #young = new Set<Promised>();
  readonly #sent = new Set<string>();
  /** Fsync deadlines start no earlier than this time, because of disk faults. */
  #faultUntil = Number.NEGATIVE_INFINITY;

  constructor(partition: number, settings: TopicSettings) {
    this.#partition = partition;
    this.settings = settings;
  }

  sent(value: string): void {
    this.#sent.add(value);
  }

  /** Registers an acknowledged or consumed record. Its offset must never be reused. */
  promised(offset: number, value: string, at: number, how: string): void {
    if (!this.#sent.has(value)) this.#fail(`${how} ${value} at ${offset}, which was never sent`);
    const before = this.#promised.get(offset);
    if (before?.value === value && !before.excused) return;
    if (before !== undefined && !before.excused) this.#fail(`${how} ${value} at ${offset}, where ${before.value} was`);
    const promised = { value, at, durable: this.settings.durability === 'fsync', excused: false };
    this.#promised.set(offset, promised);
    if (!promised.durable) this.#young.add(promised);
  }

  /** Registers a disk fault that lasts from `now` to `until`. */
  noteFault(now: number, until: number): void {
    this.#age(now);
    this.#faultUntil = Math.max(this.#faultUntil, until + AGAIN_MS);
  }

  powerCut(now: number): void {
    this.#age(now);
    for (const promised of this.#young) promised.excused = true;
    this.#young.clear();
  }

  #age(now: number): void {
    const within = this.settings.flushIntervalMs + SLACK_MS;
    for (const promised of this.#young) {
      if (now - Math.max(promised.at, this.#faultUntil) < within) continue;
      promised.durable = true;
      this.#young.delete(promised);
    }
  }

  /** @param found all records in the log, in offset order. */
  compare(found: readonly (readonly [number, string])[], now: number): void {
    let last = -1;
    for (const [index, [offset, value]] of found.entries()) {
      if (offset !== index) this.#fail(`a hole before ${offset}`);
      const serial = Number(value);
      if (serial <= last) this.#fail(`${value} at ${offset} comes behind ${last}`);
      last = serial;
      this.promised(offset, value, now, 'there is');
    }
    for (const [offset, { value, excused }] of this.#promised) {
      if (offset < found.length) continue;
      if (excused) this.#promised.delete(offset);
      else this.#fail(`${value} was promised at ${offset}, the log ends at ${found.length}`);
    }
  }

  #fail(what: string): never {
    throw new Error(`partition ${this.#partition}, ${this.settings.durability}: ${what}`);
  }
}
