/** Downloads runs of adjacent blocks into the ring, one request per run, and verifies each block before its first use. */
import type { Loan } from '../../model/topics/remote.ts';
import type { ObjectStore } from '../../object-stores/store.ts';
import { type DownloadRing, type Extent, returnLoan } from './download-ring.ts';
import { type Block, unframe } from './format.ts';

interface Entry {
  readonly extent: Extent;
  /** The bytes of the whole run, and this block's position in them. */
  readonly run: Promise<Buffer>;
  readonly at: number;
  verified?: Buffer;
}

const nameOf = (key: string, { range }: Block): string => `${key}@${range[0]}`;

export class BlockCache {
  readonly #store: ObjectStore;
  readonly #ring: DownloadRing;
  readonly #entries = new Map<string, Entry>();

  constructor(store: ObjectStore, ring: DownloadRing) {
    this.#store = store;
    this.#ring = ring;
  }

  /** Also true while the block is being downloaded. */
  has(key: string, block: Block): boolean {
    return this.#entries.has(nameOf(key, block));
  }

  /** Starts the download of adjacent blocks of one object. Returns false if the ring has no room. */
  download(key: string, blocks: readonly Block[]): boolean {
    const position = blocks[0]?.range[0] ?? 0;
    const length = blocks.reduce((sum, { range }) => sum + range[1], 0);
    const forget = (): void => {
      for (const block of blocks) this.#forget(nameOf(key, block), extent);
    };
    const extent: Extent | null = this.#ring.take(length, forget);
    if (extent === null) return false;
    const run = this.#store.get(key, [position, length], extent.bytes).finally(() => extent.filled());
    // The error is reported by the reads that wait for one of the blocks.
    run.catch(forget);
    for (const block of blocks) this.#entries.set(nameOf(key, block), { extent, run, at: block.range[0] - position });
    return true;
  }

  /** The block must be in the cache. Its content stays valid until the loan is returned. */
  async borrow(key: string, block: Block): Promise<{ content: Buffer; loan: Loan }> {
    const [position, length] = block.range;
    const entry = this.#entries.get(nameOf(key, block)) as Entry;
    const loan = entry.extent.lend();
    try {
      const run = await entry.run;
      entry.verified ??= unframe(key, position, run.subarray(entry.at, entry.at + length));
      return { content: entry.verified, loan };
    } catch (error) {
      this.#forget(nameOf(key, block), entry.extent);
      returnLoan(loan);
      throw error;
    }
  }

  #forget(name: string, extent: Extent | null): void {
    if (this.#entries.get(name)?.extent === extent) this.#entries.delete(name);
  }
}
