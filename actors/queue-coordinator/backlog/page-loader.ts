/**
 * Brings spilled pages back into their indexes. The pieces of a page go into the state log when they return, so a replay
 * has every entry that later records refer to, and never reads a page.
 */
import { Page, type PageRecord, type StoredPiece } from '../../../src/core/delivery/index/page.ts';
import type { QueueIndex } from '../../../src/core/delivery/index/queue-index.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { RELOCATION_LOG } from '../../../src/model/queues/queue.ts';
import { BATCH_HEADER_BYTES, batchesIn } from '../../../src/records/batch.ts';
import { Records } from '../../../src/records/record.ts';
import { type PartitionReply, RETRY_MS } from '../../delivery/broker-client.ts';
import type { Waiter } from '../../delivery/record-reader.ts';
import { type Task, wait } from '../../messaging/task.ts';
import type { StateCodec } from '../../state/record.ts';
import { type BacklogOwner, hasReplicas } from './owner.ts';

type Owner = BacklogOwner & {
  readonly spiller: { readonly lags: boolean; readonly isFailing: boolean };
  readonly kept: { shelve(queue: Queue): void };
};

/** Where a request reads a queue. The piece at that position is not spilled. */
export interface Cursor {
  position: number;
}

interface Load {
  readonly queue: Queue;
  readonly page: Page;
  readonly waiters: Waiter[];
  /** The queue waits for the first entry of the index. */
  isHead: boolean;
  /** That of the page's record, or of its copy. */
  offset: number;
  retryMs: number;
}

const READS_MAX = 4;
const RETRY_MS_MAX = 5_000;

/** Null if the batches do not have the page's record at this offset. */
export function piecesIn(
  bytes: Uint8Array,
  offset: number,
  queue: number,
  page: Page,
  codec: StateCodec,
): readonly StoredPiece[] | null {
  for (const batch of batchesIn(bytes)) {
    const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
    while (!records.control && records.next()) {
      // A relocated message has a header. One can have this offset only if all replicas have lost the page.
      if (records.offset !== offset || records.value === null || records.sharedHeaders.length > 0) continue;
      const pieces = page.piecesIn(codec.decode(new Uint8Array(records.value)) as PageRecord, queue);
      if (pieces !== null) return pieces;
    }
  }
  return null;
}

export class PageLoader {
  readonly #owner: Owner;
  readonly #loads = new Map<Page, Load>();
  /** Loads that a client waits for, and then those of trimming, expiry and retention. */
  readonly #queued = [new Set<Load>(), new Set<Load>()] as const;
  readonly #cursors = new Map<Queue, Set<Cursor>>();
  /** The queues that may have stale pages. */
  readonly #stale = new Set<Queue>();
  #reading = 0;

  constructor(owner: Owner) {
    this.#owner = owner;
  }

  isWanted(page: Page): boolean {
    return this.#loads.has(page);
  }

  cursorsOf(queue: Queue): number[] {
    return [...(this.#cursors.get(queue) ?? [])].map(({ position }) => position);
  }

  /** Runs `attempt` now, and again after each page or record that it waits for, until it returns true. */
  browse(queue: Queue, position: number, attempt: (waiter: Waiter, cursor: Cursor) => boolean): void {
    const cursor = { position };
    const cursors = this.#cursors.get(queue) ?? new Set();
    this.#cursors.set(queue, cursors.add(cursor));
    this.#owner.reader.until((waiter) => {
      if (!attempt(waiter, cursor)) return false;
      if (cursors.delete(cursor) && cursors.size === 0) this.#cursors.delete(queue);
      return true;
    });
  }

  /** Wakes the waiter once the page or its queue is gone. What replaces the page may include further pages. */
  load(queue: Queue, page: Page, waiter: Waiter): void {
    this.#loadOf(queue, page).waiters.push(waiter);
  }

  /** Wakes the queue once the first entry of the page's index is in memory. */
  loadHead(queue: Queue, page: Page): void {
    this.#loadOf(queue, page).isHead = true;
  }

  /**
   * Reads a page and leaves it on disk. Returns null if that has failed.
   * @param top the page in the queue's index that has this one. Once that is replaced, retention may delete both.
   */
  *read(queue: Queue, top: Page, page: Page): Task<readonly StoredPiece[] | null> {
    const { client } = this.#owner;
    const source = { queue, page, offset: page.offset };
    for (let offset = -1; offset !== source.offset; ) {
      offset = source.offset;
      const response = yield* wait<PartitionReply<'records'>>((then) => client.readBatch(RELOCATION_LOG, offset, then));
      const isGone = response.type === 'refused' && this.#indexOf({ queue, page: top }) === undefined;
      const pieces = isGone ? null : this.#piecesIn(response, source);
      if (response.type === 'records') response.arenaRef?.release();
      if (pieces !== null) return pieces;
    }
    return null;
  }

  /** Call when records are gone. Stale pages are then read in the background, which corrects the queues' lengths. */
  refreshStale(): void {
    for (const queue of this.#owner.state.queues.values()) if (queue.window.indexBytes > 0) this.#stale.add(queue);
  }

  run(): void {
    if (this.#stale.size > 0 && this.#queued[1].size === 0) this.#loadStale();
    if (this.#loads.size === 0) return;
    const { spiller } = this.#owner;
    for (const queued of this.#queued)
      for (const load of queued) {
        // Consumers free memory and disk space, so they go on while nothing can be spilled.
        const isExempt = spiller.isFailing && load.queue.consumers.length > 0;
        if (this.#reading >= READS_MAX || (spiller.lags && !spiller.isFailing)) return;
        if (spiller.lags && !isExempt) continue;
        queued.delete(load);
        this.#read(load);
      }
  }

  #loadStale(): void {
    for (const queue of this.#stale) {
      for (const { pieces } of this.#owner.state.has(queue) ? queue.window.storedIndexes : [])
        for (const piece of pieces) if (piece instanceof Page && piece.isStale) return void this.#loadOf(queue, piece);
      this.#stale.delete(queue);
    }
  }

  #loadOf(queue: Queue, page: Page): Load {
    const [awaited, background] = this.#queued;
    let load = this.#loads.get(page);
    if (load === undefined) {
      load = { queue, page, waiters: [], isHead: false, offset: page.offset, retryMs: RETRY_MS };
      this.#loads.set(page, load);
      background.add(load);
    }
    if ((queue.consumers.length > 0 || this.#cursors.has(queue)) && background.delete(load)) awaited.add(load);
    return load;
  }

  /** Undefined if the page has been purged or replaced. */
  #indexOf({ queue, page }: Pick<Load, 'queue' | 'page'>): QueueIndex | undefined {
    const index = queue.window.indexOf(page);
    return index?.has([page]) && this.#owner.state.has(queue) ? index : undefined;
  }

  #read(load: Load): void {
    this.#reading++;
    this.#owner.client.readBatch(RELOCATION_LOG, load.offset, (response) => {
      this.#reading--;
      const index = this.#indexOf(load);
      const pieces = index && this.#piecesIn(response, load);
      if (response.type === 'records') response.arenaRef?.release();
      if (pieces === null) return this.#retry(load);
      if (index && pieces) this.#insert(load, index, pieces);
      this.#finish(load);
    });
  }

  /** Null if another attempt may succeed. A damaged replica is repaired from the others, so it is never given up. */
  #piecesIn(
    response: PartitionReply<'records'>,
    load: Pick<Load, 'queue' | 'page' | 'offset'>,
  ): readonly StoredPiece[] | null {
    const { queue, page, offset } = load;
    const { client, init } = this.#owner;
    if (response.type === 'refused') {
      const { code } = response.fault;
      if (hasReplicas(this.#owner) || (code !== 'DATA_DAMAGED' && code !== 'OFFSET_OUT_OF_RANGE')) return null;
    } else {
      if (response.next <= offset) return null;
      const pieces = piecesIn(response.bytes, offset, queue.id, page, init.codec);
      if (pieces !== null) return pieces;
    }
    if (offset !== page.copyOffset) {
      client.context.log.warn({ queue: queue.ref, offset }, 'an index page is damaged; reading its copy');
      load.offset = page.copyOffset;
      return null;
    }
    client.context.log.error(
      { queue: queue.ref, messages: page.length, records: page.extents },
      'a queue skips the messages of a damaged index page',
    );
    return [];
  }

  #retry(load: Load): void {
    const { client } = this.#owner;
    const { queue, page, retryMs } = load;
    load.retryMs = Math.min(2 * retryMs, RETRY_MS_MAX);
    if (load.retryMs === RETRY_MS_MAX && retryMs < RETRY_MS_MAX)
      client.context.log.warn({ queue: queue.ref, offset: page.offset }, 'failed to read an index page; retrying');
    client.after(retryMs, () => this.#queued[0].add(load));
  }

  #insert({ queue, page }: Load, index: QueueIndex, pieces: readonly StoredPiece[]): void {
    const { length } = queue.window;
    this.#owner.change(queue, { type: 'spliced', ...index.spliceOf(page, pieces) });
    this.#owner.client.context.count('queue_pages.loaded', 1);
    queue.count('dropped', length - queue.window.length);
    if (pieces.length === 0) this.#owner.lose(queue, page, 'damage');
    this.#owner.kept.shelve(queue);
  }

  #finish({ queue, page, waiters, isHead }: Load): void {
    this.#loads.delete(page);
    const head = isHead && this.#owner.state.has(queue) ? queue.window.indexOf(page)?.peek() : undefined;
    if (head instanceof Page) this.loadHead(queue, head);
    // The remains of a deleted queue may be waiting for the same page.
    this.#owner.state.queues.get(queue.id)?.wake();
    for (const waiter of waiters) waiter.wake();
  }
}
