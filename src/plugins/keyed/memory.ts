/** Estimates the heap that the actors of a process take, so that a partition stops before the process dies. */
import { MIB } from '../../model/limits.ts';
import type { StoredValues } from '../worker/store.ts';

/** The headers of two strings, a slot of a map and an entry of the alarm index. */
const ACTOR_BYTES = 112;
/** The heap is half of `plugin.memory`. The garbage collector, the code and the running batches need a part of it. */
const HEAP_SHARE = 0.45;
const RESERVED_BYTES = 48 * MIB;
/** Concurrent batches can together pass the limit a little, and what was committed must load again. */
const LOAD_MARGIN_BYTES = 16 * MIB;

const textBytes = (text: string): number => (/[\u0100-\uffff]/.test(text) ? 2 : 1) * text.length;

export const actorBytes = (key: string, text: string | null | undefined): number =>
  text === null || text === undefined ? 0 : ACTOR_BYTES + textBytes(key) + textBytes(text);

/** A partition's store, which knows its size. */
export class MeteredValues extends Map<string, string> {
  bytes = 0;

  override set(key: string, text: string): this {
    const before = this.get(key);
    this.bytes += before === undefined ? actorBytes(key, text) : textBytes(text) - textBytes(before);
    return super.set(key, text);
  }

  override delete(key: string): boolean {
    this.bytes -= actorBytes(key, this.get(key));
    return super.delete(key);
  }
}

export class ActorMemory {
  readonly #memoryBytes: number;
  readonly #stores: () => readonly StoredValues[];

  constructor(memoryBytes: number, stores: () => readonly StoredValues[]) {
    this.#memoryBytes = memoryBytes;
    this.#stores = stores;
  }

  get bytes(): number {
    return this.#stores().reduce((sum, store) => sum + (store as MeteredValues).bytes, 0);
  }

  get bytesMax(): number {
    return Math.floor(HEAP_SHARE * this.#memoryBytes - RESERVED_BYTES);
  }

  /** Waiting messages are copied into the actors' records only while there is plenty of room. */
  get hasRoomForCopies(): boolean {
    return !(this.bytes > this.bytesMax / 2);
  }

  /** @throws if a batch would take the stores over the limit. */
  checkGrowth(bytes: number): void {
    if (bytes > 0) this.#check(this.bytes + bytes);
  }

  /** @throws if the store that is being loaded does not fit. */
  checkLoad(): void {
    this.#check(this.bytes - LOAD_MARGIN_BYTES);
  }

  #check(bytes: number): void {
    if (bytes > this.bytesMax)
      throw new RangeError(
        `the actors on this node need more than the ${Math.floor(this.bytesMax / MIB)} MiB that a plugin.memory of ${Math.floor(this.#memoryBytes / MIB)} MiB leaves for them; their messages wait until you raise plugin.memory`,
      );
  }
}
