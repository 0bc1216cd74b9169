/**
 * Stops a node whose state does not fit its memory, and names the `memory` that it needs. The node notes the size of its
 * state in the data folder, so that a start with too little is refused before anything is loaded.
 */
import { rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { FolderError } from '../../runtime/disk/data-directory.ts';
import type { CounterName, Logger } from '../../runtime/ports.ts';
import { MIB } from '../model/limits.ts';
import { isClustered } from '../settings/cluster.ts';
import { memoryFor, minimumMemory, planMemory, ROOM_FACTOR, stateBytesOf } from '../settings/memory.ts';
import type { Settings } from '../settings/settings.ts';
import { readStateSizes, STATE_SIZE_FILE } from '../settings/state-size.ts';

const NOTE_MS = 1_000;
/** For this long after a start, a smaller size may only mean that the state is still loading. */
const LOADING_MS = 30_000;
/** A shard that runs out of heap twice within this time would go on doing so. */
const REPEAT_MS = 600_000;

export class MemoryGuard {
  readonly #settings: Settings;
  readonly #path: string;
  readonly #counter: (name: CounterName) => readonly number[];
  /** The state of each shard in MiB, as the file has it. */
  #noted: readonly number[] = [];
  readonly #ranOutAt = new Map<number, number>();

  /** @param counter returns the values of a counter, by shard. */
  constructor(settings: Settings, counter: (name: CounterName) => readonly number[]) {
    this.#settings = settings;
    this.#path = join(settings.data, STATE_SIZE_FILE);
    this.#counter = counter;
  }

  /** @throws FolderError if the state that the folder last held does not fit. */
  checkFolder(): void {
    const { shards, memory, data } = this.#settings;
    this.#noted = readStateSizes(data);
    const bytes = stateBytesOf(this.#noted, shards);
    if (bytes > this.#accountBytes(memory))
      throw new FolderError('UNUSABLE', `the data folder holds more state than fits. ${this.#advice(bytes)}`);
  }

  /** Keeps the file up to date, and returns the function that ends that. */
  follow(logger: Logger): () => Promise<void> {
    const loadedAt = performance.now() + LOADING_MS;
    let writing = Promise.resolve();
    const timer = setInterval(() => {
      writing = writing
        .then(() => this.#note(performance.now() > loadedAt))
        .catch((error: Error) => logger.debug({ error }, 'failed to note the size of the state; retrying'));
    }, NOTE_MS).unref();
    return () => {
      clearInterval(timer);
      return writing;
    };
  }

  /** Returns the error that ends the node, or null if a new shard may succeed. */
  ranOut(shard: number): Error | null {
    const read = (name: CounterName): number => this.#counter(name)[shard] ?? 0;
    const stored = read('heap_stored_bytes');
    const size = this.#accountBytes(this.#settings.memory);
    const isRepeated = performance.now() - (this.#ranOutAt.get(shard) ?? Number.NEGATIVE_INFINITY) < REPEAT_MS;
    this.#ranOutAt.set(shard, performance.now());
    if (stored <= ROOM_FACTOR * size && !isRepeated) return null;
    // The records that the shard has not replayed are taken to need as much as the others.
    const parts = Math.max(1, read('state_records_found') / Math.max(1, read('state_records_replayed')));
    return new Error(`shard ${shard} ran out of heap. ${this.#advice(2 * parts * Math.max(stored, size))}`);
  }

  async #note(isLoaded: boolean): Promise<void> {
    const { memory, shards } = this.#settings;
    // Reserves may overdraw the account, but the memory that the node runs with is never refused.
    const sizes = this.#counter('heap_stored_bytes').map((bytes) =>
      Math.floor(Math.min(bytes, this.#accountBytes(memory)) / MIB),
    );
    const total = (mibs: readonly number[]): number => mibs.reduce((sum, mib) => sum + mib, 0);
    const fitsAnyNode = Math.max(total(sizes), total(this.#noted)) * MIB <= this.#accountBytes(minimumMemory(shards));
    if (fitsAnyNode || sizes.join() === this.#noted.join() || (!isLoaded && total(sizes) < total(this.#noted))) return;
    await writeFile(`${this.#path}.new`, `${JSON.stringify({ shardMib: sizes })}\n`, { mode: 0o600 });
    await rename(`${this.#path}.new`, this.#path);
    this.#noted = sizes;
  }

  #accountBytes(memory: number): number {
    return planMemory(memory, this.#settings.shards, isClustered(this.#settings)).heap.accountBytes;
  }

  #advice(stateBytes: number): string {
    const { memory, shards } = this.#settings;
    const needed = memoryFor(ROOM_FACTOR * stateBytes, shards, isClustered(this.#settings));
    return `The memory setting is ${Math.round(memory / MIB)}MiB; start the node with --memory ${needed / MIB}MiB or more.`;
  }
}
