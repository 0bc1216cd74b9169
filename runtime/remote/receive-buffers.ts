/**
 * Reusable buffers for large incoming records. V8 answers a stream of new buffers with back-to-back full garbage
 * collections. Returning a buffer is optional: one that is not returned is collected as usual.
 */
import { KIB, MIB } from '../../src/model/limits.ts';

const POOLED_BYTES_MIN = 8 * KIB;
const POOLED_BYTES_MAX = 2 * MIB;
const FREE_BYTES_MAX = 8 * MIB;

export class ReceiveBuffers {
  /** By size, which is a power of two. */
  readonly #free = new Map<number, ArrayBufferLike[]>();
  readonly #lent = new WeakSet<ArrayBufferLike>();
  #freeBytes = 0;

  /** The contents are arbitrary. */
  take(length: number): Buffer {
    if (length < POOLED_BYTES_MIN || length > POOLED_BYTES_MAX) return Buffer.allocUnsafe(length);
    const size = 2 ** (32 - Math.clz32(length - 1));
    const reused = this.#free.get(size)?.pop();
    if (reused !== undefined) this.#freeBytes -= size;
    const buffer = reused ?? Buffer.allocUnsafeSlow(size).buffer;
    this.#lent.add(buffer);
    return Buffer.from(buffer, 0, length);
  }

  /** Takes back the buffer behind a view. Ignores memory that did not come from this pool. */
  recycle({ buffer }: Uint8Array): void {
    if (!this.#lent.delete(buffer)) return;
    const size = buffer.byteLength;
    // Starting afresh also drops the sizes that are no longer in use.
    if (this.#freeBytes + size > FREE_BYTES_MAX) {
      this.#free.clear();
      this.#freeBytes = 0;
    }
    const free = this.#free.get(size) ?? [];
    free.push(buffer);
    this.#free.set(size, free);
    this.#freeBytes += size;
  }
}
