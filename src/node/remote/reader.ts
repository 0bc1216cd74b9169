/**
 * Reads remote logs. The blocks that consumers read go through the download ring. Index objects, the blocks that
 * searches read, and those for which the ring has no room go through a cache on the heap.
 */

import { LRUCache } from 'lru-cache';
import { id } from '../../model/ids.ts';
import { KIB } from '../../model/limits.ts';
import type { RemoteHead, RemoteResults } from '../../model/topics/remote.ts';
import { type ByteRange, type ObjectStore, StoreError } from '../../object-stores/store.ts';
import { BlockCache } from './block-cache.ts';
import { TransferBudget } from './budget.ts';
import { DownloadRing } from './download-ring.ts';
import {
  type Block,
  type DataObject,
  decodeBlock,
  type Index,
  messagesIn,
  type Span,
  type Summary,
  unframe,
} from './format.ts';
import { ReadAhead, type Stream, weightOf } from './read-ahead.ts';

type Blocks = AsyncGenerator<[DataObject, Block]>;

/** What the cache charges for a parsed index object, and at least for a block. */
const INDEX_BYTES = 128 * KIB;
const ENTRY_BYTES_MIN = 16 * KIB;

/** Groups the blocks that are adjacent in one object. */
function runsOf(located: readonly [key: string, block: Block][]): { key: string; blocks: Block[] }[] {
  const runs: { key: string; blocks: Block[] }[] = [];
  for (const [key, block] of located) {
    const run = runs.at(-1);
    const [position = 0, length = 0] = run?.blocks.at(-1)?.range ?? [];
    if (run?.key === key && position + length === block.range[0]) run.blocks.push(block);
    else runs.push({ key, blocks: [block] });
  }
  return runs;
}

export class RemoteReader {
  readonly #store: ObjectStore;
  readonly #downloads: TransferBudget;
  readonly #downloaded: BlockCache;
  readonly #readAhead: ReadAhead;
  readonly #cache: LRUCache<string, Promise<unknown>>;

  /** @param ringBytes the cache on the heap gets half as much again. */
  constructor(store: ObjectStore, ringBytes: number, now = () => performance.now()) {
    this.#store = store;
    this.#cache = new LRUCache({ maxSize: Math.max(1, Math.floor(ringBytes / 2)) });
    this.#downloads = new TransferBudget(ringBytes / 4);
    this.#downloaded = new BlockCache(store, new DownloadRing(ringBytes, now));
    this.#readAhead = new ReadAhead(ringBytes / 2, now);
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

  /** The caller must return the loan, if there is one. */
  async read(head: RemoteHead, offset: number, bytesMax: number): Promise<RemoteResults['read']> {
    const following = this.#blocks(head, ({ end }) => end > offset);
    const first = await following.next();
    if (first.done) throw new StoreError('missing', `no object holds offset ${offset}`);
    const [object, block] = first.value;
    const key = `${head.folder}/${object.name}`;
    const isCached = this.#downloaded.has(key, block);
    const stream = this.#readAhead.advance(head.folder, block, isCached);
    const isOnHeap = this.#cache.has(`${key}@${block.range[0]}`);
    if (!isCached && (isOnHeap || !this.#downloaded.download(key, [block])))
      return decodeBlock(await this.frame(head, object, block.range), offset, bytesMax);
    const borrowed = this.#downloaded.borrow(key, block);
    // A page of the index that fails to load is reported by the read that needs it.
    if (stream !== null) this.#downloadAhead(head, stream, following).catch(() => undefined);
    const { content, loan } = await borrowed;
    return { ...decodeBlock(content, offset, bytesMax), loan };
  }

  /** Like a local lookup, this also finds records of aborted transactions. */
  async findTime(head: RemoteHead, time: number): Promise<RemoteResults['find']> {
    for await (const [object, { range }] of this.#blocks(
      head,
      ({ end, maxTimestamp }) => end > head.begin && maxTimestamp >= time,
    )) {
      const records = decodeBlock(await this.frame(head, object, range), head.begin);
      for (const { offset, timestamp } of messagesIn(head, { ...records, aborted: [] }, head.begin))
        if (timestamp >= time) return { offset: id(offset), timestamp };
    }
    return null;
  }

  async *#blocks(head: RemoteHead, matches: (span: Span) => boolean): Blocks {
    for await (const object of this.objects(head, matches))
      for (const block of object.blocks.filter(matches)) yield [object, block];
  }

  /** Waits until half of the window has been read, so that the requests are large. */
  async #downloadAhead({ folder }: RemoteHead, stream: Stream, following: Blocks): Promise<void> {
    const missing: [key: string, block: Block][] = [];
    let distance = 0;
    for await (const [{ name }, block] of following) {
      const key = `${folder}/${name}`;
      distance += weightOf(block);
      if (distance > stream.window) break;
      if (!this.#downloaded.has(key, block)) missing.push([key, block]);
      else if (missing.length === 0 && distance > stream.window / 2) return;
    }
    // Another read may have started some of the downloads while a page of the index was loaded.
    for (const { key, blocks } of runsOf(missing.filter(([key, block]) => !this.#downloaded.has(key, block)))) {
      if (!this.#downloaded.download(key, blocks)) return;
      stream.requestedTo = blocks.at(-1)?.end ?? 0;
    }
  }

  #cached<T>(key: string, bytes: number, load: () => Promise<T>): Promise<T> {
    const cached = this.#cache.get(key);
    if (cached !== undefined) return cached as Promise<T>;
    const value = this.#downloads.run(bytes, load);
    value.catch(() => this.#cache.delete(key));
    // An entry that exceeds the whole cache displaces all others.
    this.#cache.set(key, value, { size: Math.min(bytes, this.#cache.maxSize) });
    return value;
  }
}
