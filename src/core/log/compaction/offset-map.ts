/**
 * Compaction's map from key to latest offset: a fixed-size, insert-only hash table in caller-supplied memory, used by
 * one thread at a time. Keys are represented by 128 bits of a collision-resistant hash.
 *
 * ```
 * slot: hash 16 bytes | offset + 1 i64 (0: free)
 * ```
 */
import { readInt64, writeInt64 } from '../../../base/bytes.ts';

export const HASH_BYTES = 16;
const SLOT_BYTES = 24;
/** Maximum load factor. Above it, probe sequences get long. */
const FILL_MAX = 0.75;

/** A collision-resistant hash of at least {@link HASH_BYTES} bytes. */
export type HashKey = (key: Uint8Array) => Uint8Array;

/** Capacity of a map of the given size. */
export const keysMax = (bytes: number): number => Math.floor(Math.floor(bytes / SLOT_BYTES) * FILL_MAX);

/** Size of a map for so many keys. */
export const bytesForKeys = (keys: number): number => Math.ceil(keys / FILL_MAX) * SLOT_BYTES;

export class OffsetMap {
  readonly #bytes: Uint8Array;
  readonly #slots: number;

  /** @param bytes zeroed memory, or an existing map. */
  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#slots = Math.floor(bytes.length / SLOT_BYTES);
  }

  /** Records an offset for a key and returns whether the key is new. The caller must enforce {@link keysMax}. */
  set(hash: Uint8Array, offset: number): boolean {
    const at = this.#find(hash);
    const known = readInt64(this.#bytes, at + HASH_BYTES);
    if (known === 0) this.#bytes.set(hash.subarray(0, HASH_BYTES), at);
    if (offset + 1 > known) writeInt64(this.#bytes, at + HASH_BYTES, offset + 1);
    return known === 0;
  }

  /** Returns the key's latest offset, or -1 if it is absent. */
  newest(hash: Uint8Array): number {
    return readInt64(this.#bytes, this.#find(hash) + HASH_BYTES) - 1;
  }

  /** Returns the position of the key's slot, or of the free slot where it belongs. */
  #find(hash: Uint8Array): number {
    const start = (((hash[0] ?? 0) << 24) | ((hash[1] ?? 0) << 16) | ((hash[2] ?? 0) << 8) | (hash[3] ?? 0)) >>> 0;
    for (let slot = start % this.#slots; ; slot = (slot + 1) % this.#slots) {
      const at = slot * SLOT_BYTES;
      if (readInt64(this.#bytes, at + HASH_BYTES) === 0 || this.#isAt(at, hash)) return at;
    }
  }

  #isAt(at: number, hash: Uint8Array): boolean {
    for (let index = 0; index < HASH_BYTES; index++) if (this.#bytes[at + index] !== hash[index]) return false;
    return true;
  }
}
