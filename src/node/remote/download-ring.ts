/**
 * The memory that blocks are downloaded into. It is shared, so that shards copy records straight out of it, and it is
 * reused in a circle, so that a stream of downloads leaves no garbage.
 */
import type { Loan } from '../../model/topics/remote.ts';

/** A shard that has not copied its records by then has probably crashed. If not, it learns that they are invalid. */
const LOAN_MS_MAX = 5_000;
const EXTENTS_MAX = 2_048;

/** Returns false if the memory was taken back, in which case everything that was read from it must be discarded. */
export const returnLoan = (loan: Loan | undefined): boolean => loan === undefined || Atomics.sub(loan, 0, 1) > 0;

/** The part of the ring that one request fills. */
export class Extent {
  readonly bytes: Buffer;
  readonly end: number;
  /** Called before the memory is reused. */
  readonly evicted: () => void;
  readonly #loan: Loan = new Int32Array(new SharedArrayBuffer(4));
  readonly #now: () => number;
  #filling = true;
  #lentAt = 0;

  constructor(bytes: Buffer, end: number, evicted: () => void, now: () => number) {
    this.bytes = bytes;
    this.end = end;
    this.evicted = evicted;
    this.#now = now;
  }

  get start(): number {
    return this.bytes.byteOffset;
  }

  get inUse(): boolean {
    return this.#filling || (Atomics.load(this.#loan, 0) > 0 && this.#now() - this.#lentAt < LOAN_MS_MAX);
  }

  /** Call once the request has ended, with or without success. */
  filled(): void {
    this.#filling = false;
    this.#lentAt = this.#now();
  }

  lend(): Loan {
    Atomics.add(this.#loan, 0, 1);
    this.#lentAt = this.#now();
    return this.#loan;
  }

  revokeLoans(): void {
    Atomics.exchange(this.#loan, 0, 0);
  }
}

export class DownloadRing {
  readonly size: number;
  readonly #now: () => number;
  #memory: SharedArrayBuffer | undefined;
  /** In the order of their positions. */
  readonly #extents: Extent[] = [];
  #next = 0;

  constructor(size: number, now: () => number) {
    this.size = Math.floor(size);
    this.#now = now;
  }

  /** Evicts the oldest extents that are not in use. Returns null if that frees no span of this length. */
  take(length: number, evicted: () => void): Extent | null {
    const span = Math.max(length, Math.ceil(this.size / EXTENTS_MAX));
    const start = this.#findSpan(this.#next, span) ?? this.#findSpan(0, span);
    if (start === null) return null;
    this.#memory ??= new SharedArrayBuffer(this.size);
    this.#next = start + span;
    const extent = new Extent(Buffer.from(this.#memory, start, length), this.#next, evicted, this.#now);
    const first = this.#extents.findLastIndex(({ end }) => end <= start) + 1;
    const last = this.#extents.findLastIndex((other) => other.start < extent.end);
    for (const old of this.#extents.splice(first, last + 1 - first, extent)) {
      old.revokeLoans();
      old.evicted();
    }
    return extent;
  }

  #findSpan(from: number, span: number): number | null {
    let start = from;
    for (const extent of this.#extents) {
      if (extent.start >= start + span) break;
      if (extent.end > start && extent.inUse) start = extent.end;
    }
    return start + span <= this.size ? start : null;
  }
}
