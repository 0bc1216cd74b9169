/** Reads remote logs through a cache of verified blocks and index objects. */

import { id } from '../model/ids.ts';
import { KIB } from '../model/limits.ts';
import type { RemoteHead, RemoteRecords, RemoteResults } from '../model/remote.ts';
import { TransferBudget } from './budget.ts';
import { type DataObject, decodeBlock, type Index, messagesIn, type Span, type Summary, unframe } from './format.ts';
import { type ByteRange, type ObjectStore, StoreError } from './stores/store.ts';

const PREFETCH_BLOCKS = 3;
/** What the cache charges for a parsed index object, and at least for a block. */
const INDEX_BYTES = 128 * KIB;
const ENTRY_BYTES_MIN = 16 * KIB;

export class RemoteReader {
  readonly #store: ObjectStore;
  readonly #downloads: TransferBudget;
  /** Least recently used first. */
  readonly #cache = new Map<string, { readonly bytes: number; readonly value: Promise<unknown> }>();
  #freeBytes: number;

  constructor(store: ObjectStore, cacheBytes: number) {
    this.#store = store;
    this.#freeBytes = cacheBytes;
    this.#downloads = new TransferBudget(cacheBytes / 2);
  }

  async index({ folder }: RemoteHead, name: string | null): Promise<Index> {
    if (name === null) return { pages: [], objects: [] };
    const key = `${folder}/${name}`;
    return this.#cached(key, INDEX_BYTES, async () =>
      JSON.parse(unframe(key, 0, await this.#store.get(key)).toString()),
    );
  }

  frame({ folder }: RemoteHead, { name }: DataObject, range: ByteRange): Promise<Buffer> {
    const key = `${folder}/${name}`;
    const [position, length] = range;
    return this.#cached(`${key}@${position}`, Math.max(length, ENTRY_BYTES_MIN), async () =>
      unframe(key, position, await this.#store.get(key, range)),
    );
  }

  /** Yields the matching data objects in order, and loads only the pages that match. */
  async *objects(head: RemoteHead, matches: (summary: Summary) => boolean): AsyncGenerator<DataObject> {
    const { pages, objects } = await this.index(head, head.root);
    for (const page of pages) if (matches(page)) yield* (await this.index(head, page.name)).objects.filter(matches);
    yield* objects.filter(matches);
  }

  async read(head: RemoteHead, offset: number, bytesMax: number): Promise<RemoteRecords> {
    const blocks = this.#blocks(head, ({ end }) => end > offset);
    const first = await blocks.next();
    if (first.done) throw new StoreError('missing', `no object holds offset ${offset}`);
    const block = this.frame(head, ...first.value);
    // A failed prefetch is reported by the read that needs the block.
    void Promise.allSettled([this.#prefetch(head, blocks)]);
    return decodeBlock(await block, offset, bytesMax);
  }

  /** Like a local lookup, this also finds records of aborted transactions. */
  async findTime(head: RemoteHead, time: number): Promise<RemoteResults['find']> {
    for await (const location of this.#blocks(
      head,
      ({ end, maxTimestamp }) => end > head.begin && maxTimestamp >= time,
    )) {
      const records = decodeBlock(await this.frame(head, ...location), head.begin);
      for (const { offset, timestamp } of messagesIn(head, { ...records, aborted: [] }, head.begin))
        if (timestamp >= time) return { offset: id(offset), timestamp };
    }
    return null;
  }

  async *#blocks(head: RemoteHead, matches: (span: Span) => boolean): AsyncGenerator<[DataObject, ByteRange]> {
    for await (const object of this.objects(head, matches))
      for (const { range } of object.blocks.filter(matches)) yield [object, range];
  }

  async #prefetch(head: RemoteHead, blocks: AsyncGenerator<[DataObject, ByteRange]>): Promise<void> {
    let count = 0;
    for await (const location of blocks) {
      if (count++ === PREFETCH_BLOCKS || this.#downloads.isFull) return;
      void this.frame(head, ...location);
    }
  }

  #cached<T>(key: string, bytes: number, load: () => Promise<T>): Promise<T> {
    let entry = this.#cache.get(key);
    if (entry === undefined) {
      entry = { bytes, value: this.#downloads.run(bytes, load) };
      entry.value.catch(() => this.#evict(key));
    }
    this.#evict(key);
    for (const oldest of this.#cache.keys()) {
      if (this.#freeBytes >= bytes) break;
      this.#evict(oldest);
    }
    this.#cache.set(key, entry);
    this.#freeBytes -= bytes;
    return entry.value as Promise<T>;
  }

  #evict(key: string): void {
    this.#freeBytes += this.#cache.get(key)?.bytes ?? 0;
    this.#cache.delete(key);
  }
}
