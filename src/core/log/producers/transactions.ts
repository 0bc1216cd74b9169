/**
 * Tracks one partition's open and aborted transactions and its last stable offset. It is updated and rolled back
 * together with the producer state.
 */
import { partitionPoint } from '../../../base/collections.ts';
import type { Offset } from '../../../model/ids.ts';

/** An aborted transaction, as listed in a fetch response. It extends to the producer's next marker. */
export type Aborted = readonly [producerId: number, first: number];

/** Serialized transaction state. Part of the storage format. */
export interface TransactionsSnapshot {
  readonly open: readonly (readonly [producerId: number, epoch: number, first: number])[];
  readonly aborted: readonly AbortedEntry[];
  readonly unresolved?: readonly Unresolved[];
}
/** The offsets [first, end) of a transaction whose marker may have been among the damaged batches from `lostAt` on. */
export type Unresolved = readonly [first: number, end: number, lostAt: number];
/** `stable` is the last stable offset after the marker: no transaction that ends later starts below it. */
type AbortedEntry = readonly [producerId: number, first: number, marker: number, stable: number];

interface Open {
  readonly producerId: number;
  readonly epoch: number;
  readonly first: number;
  /** Offset of the transaction's marker, or -1. */
  marker: number;
  commits: boolean;
}

const ALL_RESOLVED: readonly Unresolved[] = [];
const NONE: readonly Aborted[] = [];

export class PartitionTransactions {
  /** A transaction has ended since the log was opened, so not every offset is a message. */
  hasMarkers = false;
  /** Transactions without a marker below the high watermark, in start order. */
  readonly #open = new Set<Open>();
  /** Transactions without any marker. */
  readonly #byProducer = new Map<number, Open>();
  /** Transactions whose marker is above the high watermark, in marker order. */
  #deciding: Open[] = [];
  /** Completed transactions, kept because a snapshot at an earlier offset must list them as open. */
  #ended: Open[] = [];
  /** Sorted by marker offset. */
  #aborted: AbortedEntry[] = [];
  /** Sorted by first offset. */
  #unresolved = ALL_RESOLVED;

  /** Number of transactions tracked. */
  get size(): number {
    return this.#open.size + this.#ended.length + this.#aborted.length + this.#unresolved.length;
  }

  /** The transactions that have no marker yet. */
  get undecided(): Iterable<{ readonly producerId: number; readonly epoch: number }> {
    return this.#byProducer.values();
  }

  /** Epoch of the transaction that a producer has open here; -1: none. */
  epochOf(producerId: number): number {
    return this.#byProducer.get(producerId)?.epoch ?? -1;
  }

  /** First offset of the transaction that a producer has open here; -1: none. */
  firstOf(producerId: number): number {
    return this.#byProducer.get(producerId)?.first ?? -1;
  }

  /** Records a transactional batch, opening a transaction if the producer has none. */
  add(producerId: number, epoch: number, first: number): void {
    if (this.#byProducer.has(producerId)) return;
    const open: Open = { producerId, epoch, first, marker: -1, commits: false };
    this.#open.add(open);
    this.#byProducer.set(producerId, open);
  }

  /** Records a commit or abort marker at offset `marker`. */
  end(producerId: number, commits: boolean, marker: number): void {
    this.hasMarkers = true;
    const open = this.#byProducer.get(producerId);
    if (open === undefined) return;
    this.#byProducer.delete(producerId);
    open.marker = marker;
    open.commits = commits;
    this.#deciding.push(open);
    if (!commits) this.#aborted.push([producerId, open.first, marker, this.#firstWithoutMarker(marker + 1)]);
  }

  /**
   * Ends all undecided transactions with an unknown outcome, so that no later marker decides them.
   * @param endOf the end of a producer's last batch.
   */
  loseMarkers(lostAt: number, endOf: (producerId: number) => number): void {
    const lost = [...this.#open].filter(({ marker, first }) => marker < 0 && first < lostAt);
    // They are not listed as aborted, because a consumer would wait for their markers.
    for (const { producerId } of lost) this.end(producerId, true, lostAt);
    const ranges = lost.map(({ producerId, first }) => [first, endOf(producerId), lostAt] as const);
    this.#unresolved = [...this.#unresolved, ...ranges];
  }

  get unresolved(): readonly Unresolved[] {
    return this.#unresolved;
  }

  /** Extends the next unresolved range back to `offset`, over offsets that compaction has emptied. */
  widenUnresolved(offset: number): void {
    const next = this.unresolvedIn(offset, Number.POSITIVE_INFINITY);
    this.#unresolved = this.#unresolved.map((one) => (one === next ? [Math.min(offset, one[0]), one[1], one[2]] : one));
  }

  /** The first transaction of unknown outcome that overlaps [from, to). */
  unresolvedIn(from: number, to: number): Unresolved | undefined {
    return this.#unresolved.length === 0
      ? undefined
      : this.#unresolved.find(([first, end]) => first < to && from < end);
  }

  #firstWithoutMarker(otherwise: number): number {
    for (const { marker, first } of this.#open) if (marker < 0) return first;
    return otherwise;
  }

  /** Advances the high watermark. */
  commit(offset: number): void {
    let count = 0;
    for (let next = this.#deciding[0]; next !== undefined && next.marker < offset; next = this.#deciding[count]) {
      this.#open.delete(next);
      this.#ended.push(next);
      count++;
    }
    if (count > 0) this.#deciding = this.#deciding.slice(count);
  }

  /** Returns the last stable offset, given the high watermark. */
  stable(committed: Offset): Offset {
    if (this.#open.size === 0) return committed;
    for (const { first } of this.#open) return Math.min(first, committed) as Offset;
    return committed;
  }

  /** Returns the aborted transactions that overlap [from, to). */
  aborted(from: number, to: number): readonly Aborted[] {
    if (this.#aborted.length === 0) return NONE;
    return this.#abortedIn(from, to).map(([producerId, first]) => [producerId, first] as const);
  }

  /** Like {@link aborted}, with each marker's offset. */
  abortedRanges(from: number, to: number): readonly (readonly [producerId: number, first: number, marker: number])[] {
    return this.#abortedIn(from, to).map(([producerId, first, marker]) => [producerId, first, marker] as const);
  }

  #abortedIn(from: number, to: number): readonly AbortedEntry[] {
    const found: AbortedEntry[] = [];
    for (let index = this.#markedFrom(from); index < this.#aborted.length && from < to; index++) {
      const entry = this.#aborted[index] as AbortedEntry;
      if (entry[1] < to) found.push(entry);
      if (entry[3] >= to) break;
    }
    return found;
  }

  /** Index of the first aborted transaction whose marker is at or after `offset`. */
  #markedFrom(offset: number): number {
    return partitionPoint(this.#aborted.length, (at) => (this.#aborted[at]?.[2] ?? 0) < offset);
  }

  /** Rolls back to `offset`, which is at or above the high watermark. */
  truncate(offset: number): void {
    for (const open of [...this.#deciding, ...this.#byProducer.values()]) {
      if (open.first >= offset) {
        this.#open.delete(open);
        if (this.#byProducer.get(open.producerId) === open) this.#byProducer.delete(open.producerId);
      } else if (open.marker >= offset) {
        open.marker = -1;
        this.#byProducer.set(open.producerId, open);
      }
    }
    this.#deciding = this.#deciding.filter(({ first, marker }) => first < offset && marker >= 0 && marker < offset);
    while ((this.#aborted.at(-1)?.[2] ?? -1) >= offset) this.#aborted.pop();
    this.#unresolved = this.#unresolved.filter(([, , lostAt]) => lostAt < offset);
  }

  /**
   * Drops aborted transactions whose markers compaction is removing. A consumer told about one would wait for its
   * marker.
   */
  forget(markers: readonly number[]): void {
    const gone = new Set(markers);
    this.#aborted = this.#aborted.filter(([, , marker]) => !gone.has(marker));
  }

  /** Drops the transactions that ended before the log start offset. */
  trim(begin: number): void {
    if (this.#unresolved.length > 0) this.#unresolved = this.#unresolved.filter(([, end]) => end > begin);
    // An in-memory partition takes no snapshots, which would drop these.
    if ((this.#ended[0]?.marker ?? begin) < begin) this.#ended = this.#ended.filter(({ marker }) => marker >= begin);
    if ((this.#aborted[0]?.[2] ?? begin) >= begin) return;
    this.#aborted = this.#aborted.filter(([, , marker]) => marker >= begin);
  }

  /** Returns the state as of `upTo`, which must not exceed the high watermark or decrease between calls. */
  snapshot(upTo: number): TransactionsSnapshot {
    this.#ended = this.#ended.filter(({ marker }) => marker >= upTo);
    const open = [...this.#ended, ...this.#open].filter(({ first }) => first < upTo);
    open.sort((one, other) => one.first - other.first);
    const unresolved = this.#unresolved.filter(([, , lostAt]) => lostAt < upTo);
    return {
      open: open.map(({ producerId, epoch, first }) => [producerId, epoch, first]),
      aborted: this.#aborted.filter(([, , marker]) => marker < upTo),
      ...(unresolved.length > 0 && { unresolved }),
    };
  }

  /** Restores a snapshot read from disk, or returns null if it is malformed. */
  static restore(open: unknown, aborted: unknown, unresolved: unknown = ALL_RESOLVED): PartitionTransactions | null {
    if (!isTable(open, 3) || !isTable(aborted, 4) || !isTable(unresolved, 3)) return null;
    const restored = new PartitionTransactions();
    for (const [producerId, epoch, first] of open) restored.add(producerId as number, epoch as number, first as number);
    restored.#aborted = aborted as unknown as AbortedEntry[];
    restored.#unresolved = unresolved as readonly Unresolved[];
    return restored;
  }
}

export function isTable(value: unknown, width: number): value is readonly (readonly number[])[] {
  const isRow = (row: unknown): boolean =>
    Array.isArray(row) && row.length === width && row.every((one) => Number.isSafeInteger(one) && one >= 0);
  return Array.isArray(value) && value.every(isRow);
}
