/** A slow device below a page cache. It counts what reaches it, and its operations overlap, as on a network volume. */
import type { Device } from '../../../runtime/simulated/disk.ts';
import type { SimulatedFile } from '../../../runtime/simulated/file.ts';
import type { Inode } from '../../../runtime/simulated/inode.ts';
import { BLOCK_BYTES } from '../../../src/model/limits.ts';

export class SlowDevice implements Device {
  delayMs = 0;
  operations = 0;
  bytes = 0;
  /** The cached blocks of each file. An fsync evicts them. */
  readonly #dirty = new WeakMap<Inode, Set<number>>();

  write({ direct, durable, inode }: SimulatedFile, position: number, length: number): number {
    if (direct || durable) return this.#operate(length);
    const dirty = this.#dirty.get(inode) ?? new Set();
    this.#dirty.set(inode, dirty);
    let ms = 0;
    for (let block = position - (position % BLOCK_BYTES); block < position + length; block += BLOCK_BYTES) {
      const isPartial = block < position || block + BLOCK_BYTES > position + length;
      // The kernel has to read the rest of the block first.
      if (isPartial && !dirty.has(block) && block < inode.live.length) ms += this.#operate(0);
      dirty.add(block);
    }
    return ms;
  }

  sync(file: SimulatedFile | null): number {
    if (file === null) return this.#operate(BLOCK_BYTES);
    const blocks = this.#dirty.get(file.inode)?.size ?? 0;
    this.#dirty.delete(file.inode);
    return this.#operate(blocks * BLOCK_BYTES);
  }

  #operate(bytes: number): number {
    this.operations++;
    this.bytes += bytes;
    return this.delayMs;
  }
}
