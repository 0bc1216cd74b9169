/**
 * Estimates the heap that the actors of a process take, so that they stop growing before the process dies.
 *
 * There are three thresholds. At the limit, a handler that would create an actor has to wait. Existing actors may grow a little
 * further, so that they can finish their work and delete themselves. A waiting key takes memory too, so at the third
 * threshold the partitions stop reading.
 */
import { isStateless } from '../../model/components/keyed-actors.ts';
import { KIB, MIB } from '../../model/limits.ts';
import type { StoredValues } from '../worker/store.ts';

/** The headers of two strings, a slot of a map and an entry of the alarm index. */
export const ACTOR_BYTES = 112;
/** The heap is half of `plugin.memory`. The garbage collector, the code and the running batches need a part of it. */
const HEAP_SHARE = 0.45;
const RESERVED_BYTES = 48 * MIB;
export const EXISTING_MARGIN_BYTES = 4 * MIB;
const WAITING_MARGIN_BYTES = 12 * MIB;
/** The estimate of uncommitted changes can be a little too low, and what was committed must load again. */
const LOAD_MARGIN_BYTES = 20 * MIB;

/** Such a key takes up to a tenth of this. */
const BYTES_PER_FAILED_KEY = 16 * KIB;

export const NO_MEMORY = 'the actors on this node are out of memory; raise plugin.memory';

const textBytes = (text: string): number => (/[\u0100-\uffff]/.test(text) ? 2 : 1) * text.length;

const actorBytes = (key: string, text: string | undefined): number =>
  text === undefined ? 0 : ACTOR_BYTES + textBytes(key) + textBytes(text);

/** A partition's store, which knows its size. */
export class MeteredValues extends Map<string, string> {
  bytes = 0;
  /** The part of keys that have only waiting messages or a failure. */
  statelessBytes = 0;

  override set(key: string, text: string): this {
    const before = this.get(key);
    this.bytes += before === undefined ? actorBytes(key, text) : textBytes(text) - textBytes(before);
    this.#countStateless(key, before, -1);
    this.#countStateless(key, text, 1);
    return super.set(key, text);
  }

  override delete(key: string): boolean {
    this.bytes -= actorBytes(key, this.get(key));
    this.#countStateless(key, this.get(key), -1);
    return super.delete(key);
  }

  #countStateless(key: string, text: string | undefined, sign: 1 | -1): void {
    if (text !== undefined && isStateless(text)) this.statelessBytes += sign * actorBytes(key, text);
  }
}

export class ActorMemory {
  readonly bytesMax: number;
  /** As of the last {@link measure}. */
  bytes = 0;
  /** The growth that the partitions have accepted and not yet committed. */
  reservedBytes = 0;
  #statelessBytes = 0;
  readonly #memoryBytes: number;
  readonly #stores: () => readonly StoredValues[];

  constructor(memoryBytes: number, stores: () => readonly StoredValues[]) {
    this.bytesMax = Math.floor(HEAP_SHARE * memoryBytes - RESERVED_BYTES);
    this.#memoryBytes = memoryBytes;
    this.#stores = stores;
  }

  /** Negative beyond the limit. */
  get freeBytes(): number {
    return this.bytesMax - this.bytes - this.reservedBytes;
  }

  /** Waiting messages are copied into the actors' records only while there is plenty of room. */
  get hasRoomForCopies(): boolean {
    return this.bytes <= this.bytesMax / 2;
  }

  /** Whether the partitions must stop reading. Waiting keys must leave room for states, or none of them could ever go on. */
  get isExhausted(): boolean {
    return this.freeBytes < -WAITING_MARGIN_BYTES || this.#statelessBytes + this.reservedBytes > this.bytesMax / 2;
  }

  /** How many keys without a state may keep their last failure. */
  get failedKeysMax(): number {
    return this.bytesMax / BYTES_PER_FAILED_KEY;
  }

  measure(): void {
    const stores = this.#stores() as readonly MeteredValues[];
    this.bytes = stores.reduce((sum, store) => sum + store.bytes, 0);
    this.#statelessBytes = stores.reduce((sum, store) => sum + store.statelessBytes, 0);
  }

  /** @throws if the store that is being loaded does not fit. */
  checkLoad(): void {
    this.measure();
    if (this.bytes - LOAD_MARGIN_BYTES > this.bytesMax)
      throw new RangeError(
        `the actors on this node need more than the ${Math.floor(this.bytesMax / MIB)} MiB that a plugin.memory of ${Math.floor(this.#memoryBytes / MIB)} MiB leaves for them; their messages wait until you raise plugin.memory`,
      );
  }
}
