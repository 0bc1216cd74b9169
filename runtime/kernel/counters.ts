/**
 * Counters and gauges in shared memory. Each shard writes its own row, with one slot per name, and the main thread sums
 * the rows for metrics. Rows outlive their worker, so replacing a shard never decreases a counter.
 *
 * A slot is a float64: exact up to 2^53, and written without tearing on 64-bit CPUs.
 */
import { assert } from '../../src/base/assert.ts';
import type { CounterName, Counters, GaugeName } from '../ports.ts';

export interface CounterDefinition {
  readonly name: string;
  /** A counter only increases. A gauge can also decrease, and is reset when its shard is replaced. */
  readonly kind: 'counter' | 'gauge';
  readonly help: string;
  /** The exported metric name, if several counters share one metric and differ in their labels. */
  readonly metric?: string;
  readonly labels?: Readonly<Record<string, string>>;
}

/** Counters that the kernel maintains on every shard, in addition to those of the actors. */
export const kernelCounters = [
  { name: 'actor_messages', kind: 'counter', help: 'Messages handled by actors.' },
  { name: 'shard_messages', kind: 'counter', help: 'Messages that came from another shard of the node.' },
  { name: 'actor_crashes', kind: 'counter', help: 'Actor handlers that threw an exception.' },
  { name: 'actor_restarts', kind: 'counter', help: 'Actor restarts.' },
  {
    name: 'peer_link_resets',
    kind: 'counter',
    help: 'Sessions with other nodes that ended by a gap, timeout or restart.',
  },
  {
    name: 'peer_frames_dropped',
    kind: 'counter',
    help: 'Frames from other nodes that belonged to no current session.',
  },
  { name: 'dead_letters', kind: 'counter', help: 'Messages that could not be delivered.' },
] as const satisfies readonly CounterDefinition[];

declare module '../ports.ts' {
  interface CounterLists {
    kernel: typeof kernelCounters;
  }
}

const SLOT_BYTES = 8;
/** Rows are aligned to cache lines to avoid false sharing between shards. */
const SLOTS_PER_LINE = 8;

function slotsPerRow(names: number): number {
  return Math.ceil(Math.max(1, names) / SLOTS_PER_LINE) * SLOTS_PER_LINE;
}

/** All shards must use this memory with the same definitions. */
export function createCounterMemory(definitions: readonly CounterDefinition[], shards: number): SharedArrayBuffer {
  return new SharedArrayBuffer(slotsPerRow(definitions.length) * shards * SLOT_BYTES);
}

/** Writes one shard's row. */
export class ShardCounters implements Counters {
  readonly #slots = new Map<string, number>();
  readonly #row: Float64Array;

  /** Keeps the counter values of the shard's previous worker and resets its gauges. */
  constructor(definitions: readonly CounterDefinition[], memory: SharedArrayBuffer, shard: number) {
    const slots = slotsPerRow(definitions.length);
    this.#row = new Float64Array(memory, shard * slots * SLOT_BYTES, slots);
    definitions.forEach(({ name, kind }, slot) => {
      assert(!this.#slots.has(name), `two counters are named ${name}`);
      this.#slots.set(name, slot);
      if (kind === 'gauge') this.#row[slot] = 0;
    });
  }

  add(name: CounterName, by: number): void {
    const slot = this.#slot(name);
    this.#row[slot] = (this.#row[slot] as number) + by;
  }

  set(name: GaugeName, value: number): void {
    this.#row[this.#slot(name)] = value;
  }

  #slot(name: string): number {
    const slot = this.#slots.get(name);
    assert(slot !== undefined, `no counter is named ${name}`);
    return slot;
  }
}

/** Reads the rows of all shards. */
export class CounterBoard {
  readonly #definitions: readonly CounterDefinition[];
  readonly #slots: Float64Array;
  readonly #perRow: number;
  readonly #shards: number;

  constructor(definitions: readonly CounterDefinition[], memory: SharedArrayBuffer, shards: number) {
    this.#definitions = definitions;
    this.#slots = new Float64Array(memory);
    this.#perRow = slotsPerRow(definitions.length);
    this.#shards = shards;
  }

  /** Returns the counter's values, indexed by shard. */
  values(name: CounterName): number[] {
    const slot = this.#definitions.findIndex((definition) => definition.name === name);
    assert(slot >= 0, `no counter is named ${name}`);
    return this.#valuesAt(slot);
  }

  total(name: CounterName): number {
    return this.values(name).reduce((sum, value) => sum + value, 0);
  }

  /** Returns each definition with its values. */
  all(): (CounterDefinition & { readonly values: number[] })[] {
    return this.#definitions.map((definition, slot) => ({ ...definition, values: this.#valuesAt(slot) }));
  }

  #valuesAt(slot: number): number[] {
    return Array.from({ length: this.#shards }, (_, shard) => this.#slots[shard * this.#perRow + slot] as number);
  }
}
