/**
 * What one partition has promised while its disk fails and its process ends, and whether it kept that: a model for tests
 * that draw what happens. Nothing but a power cut excuses the loss of what was acked or read.
 */
import type { TopicSettings } from '../../../src/model/topic.ts';

/** An fsync takes its time, and another may have to end before it, ms. */
const SLACK_MS = 150;
/** What was acked before a failure is stored again, at the latest so long after the last one, ms. */
const AGAIN_MS = 1_500;

interface Promised {
  readonly value: string;
  readonly at: number;
  /** It was fsynced in time, or has to be: no power cut excuses its loss. */
  durable: boolean;
  /** The power went before that. */
  excused: boolean;
}

export class Promises {
  readonly settings: TopicSettings;
  readonly #partition: number;
  readonly #promised = new Map<number, Promised>();
  readonly #young = new Set<Promised>();
  readonly #sent = new Set<string>();
  /** Until then something has failed, or stood still. */
  #troubleUntil = Number.NEGATIVE_INFINITY;

  constructor(partition: number, settings: TopicSettings) {
    this.#partition = partition;
    this.settings = settings;
  }

  sent(value: string): void {
    this.#sent.add(value);
  }

  /** A producer was told of the record, or a reader has got it: no other one has its offset from now on. */
  promised(offset: number, value: string, at: number, how: string): void {
    if (!this.#sent.has(value)) this.#fail(`${how} ${value} at ${offset}, which nobody has sent`);
    const before = this.#promised.get(offset);
    if (before?.value === value && !before.excused) return;
    if (before !== undefined && !before.excused) this.#fail(`${how} ${value} at ${offset}, where ${before.value} was`);
    const promised = { value, at, durable: this.settings.durability === 'fsync', excused: false };
    this.#promised.set(offset, promised);
    if (!promised.durable) this.#young.add(promised);
  }

  /** A call of the disk fails now, or takes until then. */
  trouble(now: number, until: number): void {
    this.#age(now);
    this.#troubleUntil = Math.max(this.#troubleUntil, until + AGAIN_MS);
  }

  powerCut(now: number): void {
    this.#age(now);
    for (const promised of this.#young) promised.excused = true;
    this.#young.clear();
  }

  #age(now: number): void {
    const within = this.settings.flushIntervalMs + SLACK_MS;
    for (const promised of this.#young) {
      if (now - Math.max(promised.at, this.#troubleUntil) < within) continue;
      promised.durable = true;
      this.#young.delete(promised);
    }
  }

  /** @param found all that is there, by offset. */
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
