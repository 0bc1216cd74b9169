/** Tracks large batches that bypass the journal until they are written and fsynced in their segment. */
import type { Offset } from '../../../model/ids.ts';
import { JOURNALED_BATCH_BYTES_MAX, KIB } from '../../../model/limits.ts';
import type { Segment } from './segment.ts';

/** A large batch is journaled anyway if the segment's unwritten backlog is this many times its size. */
const BACKLOG_FACTOR = 2;
/** Limits on the size and number of consecutive large batches that are journaled. */
const JOURNALED_BYTES_MAX = 256 * KIB;
const JOURNALED_IN_A_ROW_MAX = 8;

interface DirectBatch {
  readonly base: Offset;
  readonly segment: Segment;
  readonly endsAt: number;
}

export class DirectBatches {
  /** Both lists are in offset order, and all unsynced batches precede the unwritten ones. */
  #unwritten: DirectBatch[] = [];
  #unsynced: DirectBatch[] = [];
  #largeInARow = 0;
  /** Both lists are empty. Small batches then need not look at them. */
  isEmpty = true;
  /** A state log's next batch is to be acknowledged from the page cache, which only the journal does for such a log. */
  prefersJournal = false;

  /**
   * Decides whether the next batch bypasses the journal. A direct write must first write the segment's backlog. Clients
   * send larger batches after a disk stall, and making those wait for the backlog would prolong the stall.
   */
  wants(length: number, segment: Segment): boolean {
    if (length < (this.prefersJournal ? JOURNALED_BYTES_MAX : JOURNALED_BATCH_BYTES_MAX)) {
      this.#largeInARow = 0;
      return false;
    }
    this.#largeInARow++;
    if (length > JOURNALED_BYTES_MAX || this.#largeInARow > JOURNALED_IN_A_ROW_MAX || this.writtenTo !== null)
      return true;
    return segment.bytes - segment.written < BACKLOG_FACTOR * length;
  }

  /** @param endsAt the batch's end position in the segment. */
  add(base: Offset, segment: Segment, endsAt: number): void {
    this.#unwritten.push({ base, segment, endsAt });
    this.isEmpty = false;
  }

  /** The next segment that needs a write, or null. */
  get next(): Segment | null {
    return this.isEmpty ? null : (this.#unwritten[0]?.segment ?? null);
  }

  /** The next segment that needs an fsync, or null. */
  get nextToSync(): Segment | null {
    return this.#unsynced[0]?.segment ?? null;
  }

  /** Base offset of the first unwritten batch, or null. */
  get writtenTo(): Offset | null {
    return this.isEmpty ? null : (this.#unwritten[0]?.base ?? null);
  }

  /** Base offset of the first batch that is not fsynced, or null. */
  get syncedTo(): Offset | null {
    return this.isEmpty ? null : (this.#unsynced[0]?.base ?? this.writtenTo);
  }

  /** Updates the lists after a segment write or fsync. */
  settle(): void {
    let first = this.#unwritten[0];
    while (first !== undefined && first.segment.written >= first.endsAt) {
      this.#unwritten.shift();
      this.#unsynced.push(first);
      first = this.#unwritten[0];
    }
    first = this.#unsynced[0];
    while (first !== undefined && first.segment.synced >= first.endsAt) {
      this.#unsynced.shift();
      first = this.#unsynced[0];
    }
    this.#noteEmpty();
  }

  /** Marks all unsynced batches as unwritten. */
  restart(): void {
    this.#unwritten = [...this.#unsynced, ...this.#unwritten];
    this.#unsynced = [];
  }

  /** Drops the batches from `offset` on. */
  truncate(offset: Offset): void {
    this.#unwritten = this.#unwritten.filter(({ base }) => base < offset);
    this.#unsynced = this.#unsynced.filter(({ base }) => base < offset);
    this.#noteEmpty();
  }

  #noteEmpty(): void {
    this.isEmpty = this.#unwritten.length + this.#unsynced.length === 0;
  }
}
