/** Finds the keys of a partition that get the most messages, in bounded memory (the Misra-Gries summary). */
import type { PartitionRecord } from '../../model/components/keyed-actors.ts';

const WINDOW_MS = 5_000;
const COUNTED_KEYS_MAX = 2_000;
/** A key is hot from this many messages in a window. Only the busiest few are reported. */
const [HOT_MESSAGES, REPORTED_MAX] = [50, 5];

export class HotKeys {
  readonly #counts = new Map<string, number>();
  /** The highest counts of this window and of the one before. */
  #top = new Map<string, number>();
  #previous = new Map<string, number>();
  #topLeast = HOT_MESSAGES;
  #endsAt = 0;

  get report(): PartitionRecord['hot'] {
    if (this.#top.size + this.#previous.size === 0) return undefined;
    const counts = new Map([...this.#previous, ...this.#top].sort((one, other) => one[1] - other[1]));
    return [...counts]
      .sort((one, other) => other[1] - one[1])
      .slice(0, REPORTED_MAX)
      .map(([key, count]) => [key, Math.round((1_000 * count) / WINDOW_MS)]);
  }

  /** Call it before the counts of a commit are added. */
  advance(monotonicMs: number): void {
    if (monotonicMs < this.#endsAt) return;
    this.#previous = monotonicMs < this.#endsAt + WINDOW_MS ? this.#top : new Map();
    [this.#top, this.#topLeast, this.#endsAt] = [new Map(), HOT_MESSAGES, monotonicMs + WINDOW_MS];
    this.#counts.clear();
  }

  add(key: string, messages: number): void {
    const count = (this.#counts.get(key) ?? 0) + messages;
    this.#counts.set(key, count);
    if (count >= this.#topLeast) this.#rank(key, count);
    if (this.#counts.size > COUNTED_KEYS_MAX) this.#halve();
  }

  #rank(key: string, count: number): void {
    if (this.#top.set(key, count).size <= REPORTED_MAX) return;
    const [dropped, least] = [...this.#top].reduce((one, other) => (one[1] <= other[1] ? one : other));
    this.#top.delete(dropped);
    this.#topLeast = least + 1;
  }

  #halve(): void {
    const median = Uint32Array.from(this.#counts.values()).sort()[COUNTED_KEYS_MAX / 2] as number;
    for (const [key, count] of this.#counts)
      if (count > median) this.#counts.set(key, count - median);
      else this.#counts.delete(key);
  }
}
