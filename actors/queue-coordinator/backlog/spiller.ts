/**
 * Keeps the indexes of a shard's queues within their memory, by writing pages to the relocation log. A page replaces its
 * pieces only once it is committed, so a crash in between leaves no more than an unreferenced record.
 *
 * Neither the head of a queue that has consumers nor a piece that a request is reading is spilled, because it would be
 * loaded again at once. While the memory for indexes is full, a coordinator that has more than its share of it pauses
 * whatever adds entries: routing, loading pages and filling shelves.
 *
 * - Many messages depend on a page, so a damaged one is repaired from the other replicas. If the relocation log is not
 *   replicated, each page is written twice.
 * - Retention needs to know which records a spilled index refers to, so a page's summary has the range of offsets that
 *   it needs in each log, including the offsets of the pages inside it. To relocate records, the coordinator loads the
 *   page.
 * - If a log without fsync loses records and uses their offsets again, a page would refer to the wrong records. The
 *   ranges in the summaries are therefore narrowed at once. When the page is loaded, the entries outside its ranges are
 *   dropped.
 * - If spilling fails, for example on a full disk, routing pauses once the memory for indexes is full. Requests then no
 *   longer wait for routing, and act on the messages that have been routed, so that clients can still consume, purge
 *   and delete queues.
 */

import { assert } from '../../../src/base/assert.ts';
import { deferredKindOf } from '../../../src/core/delivery/deferred.ts';
import { Block } from '../../../src/core/delivery/index/block.ts';
import { type LogRange, overlapOf } from '../../../src/core/delivery/index/entry.ts';
import { Page, type PageRecord, type Piece, spillableRuns } from '../../../src/core/delivery/index/page.ts';
import type { QueueIndex } from '../../../src/core/delivery/index/queue-index.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { isStalledShelf, subjectOf } from '../../../src/core/delivery/shelves.ts';
import { KIB } from '../../../src/model/limits.ts';
import { QUEUE_PARTITIONS, RELOCATION_LOG } from '../../../src/model/queues/queue.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { RETRY_MS } from '../../delivery/broker-client.ts';
import { FirstDeadline } from '../../messaging/first-deadline.ts';
import { type BacklogOwner, hasReplicas } from './owner.ts';
import type { PageLoader } from './page-loader.ts';

type Owner = BacklogOwner & { readonly pages: PageLoader };

interface Draft {
  readonly queue: Queue;
  readonly index: QueueIndex;
  readonly run: readonly Piece[];
  readonly position: number;
  readonly value: Uint8Array;
}

/** Spilling starts when this much of the index memory is used. */
const SPILL_FROM = 0.75;
/** A coordinator may always keep this much of it. They add up to less than {@link SPILL_FROM}. */
const OWN_SHARE = 0.5 / QUEUE_PARTITIONS;
/** The most that one coordinator keeps, which bounds the pause for its snapshot. */
const OWN_BYTES_MAX = 8_192 * KIB;
/** Added for each queue. With less, thousands of queues would write a page for every few entries. */
const BYTES_PER_QUEUE = 2 * KIB;
/** Reading a page reads its batch. */
const BATCH_BYTES = 24 * KIB;
const BATCHES_PER_ROUND = 8;
/** How often a coordinator with more than its share looks whether the others need the memory. */
const POLL_MS = 1_000;

export class Spiller {
  /** The latest write has failed. */
  isFailing = false;
  /** Entries in this range stay in memory, because their records are being relocated. */
  relocating: LogRange | null = null;
  readonly #owner: Owner;
  readonly #timer: FirstDeadline;
  #writing = 0;
  /** No page that is being written has a lower offset. */
  #roundFrom = 0;
  #lastOffset = 0;
  /** The index memory at which nothing could be spilled. */
  #irreducible = 0;

  constructor(owner: Owner) {
    this.#owner = owner;
    this.#timer = new FirstDeadline(owner.client.context, () => {
      this.#irreducible = 0;
    });
  }

  /** Whatever adds entries to memory should wait. The coordinator gets a turn when that ends. */
  get lags(): boolean {
    return this.#exceeds(1);
  }

  /** The lowest offset of a page that may be in the log, although nothing refers to it yet. */
  get unreferencedFrom(): number {
    return this.#writing > 0 ? this.#roundFrom : Number.POSITIVE_INFINITY;
  }

  run(): void {
    const owner = this.#owner;
    const { bytesMax, reserveBytes } = owner.init.indexBudget;
    if (owner.state.indexBytes <= OWN_SHARE * Math.min(bytesMax, reserveBytes || bytesMax)) return;
    this.#timer.within(POLL_MS);
    if (this.#writing > 0 || !this.#exceeds(SPILL_FROM)) return;
    this.#roundFrom = this.#lastOffset;
    const batches: Draft[][] = [];
    let bytes = 0;
    for (const draft of this.#drafts()) {
      if (bytes === 0) batches.push([]);
      batches.at(-1)?.push(draft);
      bytes += draft.value.length;
      if (bytes < BATCH_BYTES) continue;
      bytes = 0;
      if (batches.length === BATCHES_PER_ROUND) break;
    }
    this.#write(batches);
    this.#irreducible = this.#writing === 0 ? owner.state.indexBytes : 0;
  }

  #exceeds(share: number): boolean {
    const { bytes, limit } = this.#owner.init.indexBudget;
    const own = this.#owner.state.indexBytes - this.#irreducible;
    const ownMax = OWN_BYTES_MAX + BYTES_PER_QUEUE * this.#owner.state.queues.size;
    return own > OWN_SHARE * limit && (bytes > share * limit || own > share * ownMax);
  }

  /** The largest queues come first. */
  *#drafts(): Generator<Draft> {
    const { state, init } = this.#owner;
    const queues = [...state.queues.values()].filter(({ indexBytes }) => indexBytes > 0);
    for (const queue of queues.sort((a, b) => b.indexBytes - a.indexBytes))
      for (const index of queue.window.storedIndexes)
        for (const run of spillableRuns(index.pieces, this.#keeper(queue, index))) {
          for (const piece of run) if (piece instanceof Block) piece.isSealed = true;
          const { position } = run[0] as Piece;
          const record: PageRecord = [queue.id, position, run.map((piece) => piece.stored())];
          yield { queue, index, run, position, value: init.codec.encode(record) };
        }
  }

  /** Tells the pieces that are about to be used. Spilling them could keep their user waiting for ever. */
  #keeper(queue: Queue, index: QueueIndex): (piece: Piece) => boolean {
    const { pages } = this.#owner;
    const { shelf } = index;
    // A consumer compares the heads of the returning shelves that it takes from.
    const isServed =
      shelf === undefined || isStalledShelf(shelf)
        ? queue.consumers.length > 0 || queue.isTrimming
        : deferredKindOf(shelf) === 'returning' &&
          queue.consumers.some(({ names }) => names?.has(subjectOf(shelf)) !== false);
    const positions = [...(isServed ? [0] : []), ...pages.cursorsOf(queue)];
    const used = positions.map((position) => index.pieces[index.placeOf(position)]);
    const relocating = queue.window.backlog.indexed ? this.relocating : null;
    return (piece) =>
      used.includes(piece) ||
      (piece instanceof Page
        ? pages.isWanted(piece)
        : relocating !== null && overlapOf(piece.extents, relocating) !== undefined);
  }

  /**
   * A page may stand for any number of messages, so a log without replicas gets each twice. The copies follow all the
   * originals, which keeps the two apart on the disk.
   */
  #write(batches: readonly (readonly Draft[])[]): void {
    const copies = hasReplicas(this.#owner) ? 1 : 2;
    const writes = batches.map((drafts) => ({ drafts, offsets: [] as number[] }));
    for (let copy = 0; copy < copies; copy++)
      for (const { drafts, offsets } of writes)
        this.#append(drafts, (offset) => {
          if (offsets.push(offset) < copies) return;
          for (const [index, draft] of drafts.entries())
            this.#written(draft, Math.min(...offsets) + index, Math.max(...offsets) + index);
        });
  }

  #append(drafts: readonly Draft[], appended: (offset: number) => void): void {
    const { client, init, now } = this.#owner;
    const builder = new BatchBuilder();
    for (const { value } of drafts) builder.add(now, null, value);
    this.#writing++;
    client.append(RELOCATION_LOG, builder.finish(init.codec.crc32c), (response) => {
      if (response.type === 'appended') {
        this.#writing--;
        this.#lastOffset = response.baseOffset;
        appended(response.baseOffset);
      } else {
        if (!this.isFailing)
          client.context.log.warn({ fault: response.fault.code }, 'failed to spill queue indexes; retrying');
        client.after(RETRY_MS, () => this.#writing--);
      }
      this.isFailing = response.type === 'refused';
    });
  }

  #written({ queue, index, run, position, value }: Draft, offset: number, copyOffset: number): void {
    const owner = this.#owner;
    const isUnchanged = owner.state.has(queue) && run[0]?.position === position && index.has(run);
    if (!isUnchanged || run.some(this.#keeper(queue, index))) return;
    const page = Page.of(run, offset, value.length, copyOffset);
    const { length } = queue.window;
    owner.change(queue, { type: 'spliced', ...index.spliceOf(page, [page.stored()]) });
    assert(queue.window.length === length, 'a page must have exactly the entries that it replaces');
    owner.client.context.count('queue_pages.spilled', 1);
  }
}
