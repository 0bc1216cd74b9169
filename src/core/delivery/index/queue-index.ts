/**
 * A list of references to records, in the order of their positions. Where entries have been spilled, it returns their
 * {@link Page}; the caller has that loaded and asks again.
 */
import { KIB } from '../../../model/limits.ts';
import { Block, unpackEntries } from './block.ts';
import {
  addUsage,
  type IndexEntry,
  isInRange,
  type LogRange,
  type LogUsage,
  overlapOf,
  type Rewrite,
} from './entry.ts';
import { headOf, Page, type Piece, type StoredPiece } from './page.ts';

/** Sums over several indexes. `bytes` are those of the values. */
export interface IndexTotals {
  length: number;
  bytes: number;
  memoryBytes: number;
}

/** Part of the storage format: the entries from position `first` to `last` are replaced. No page is split. */
export interface Splice {
  readonly first: number;
  readonly last: number;
  readonly pieces: readonly StoredPiece[];
  readonly shelf?: string;
}

const BLOCK_BYTES = 2 * KIB;

const blocksOf = (entries: readonly IndexEntry[]): Block[] => (entries.length === 0 ? [] : [Block.of(entries)]);

export class QueueIndex {
  /** The position of the next entry. */
  end: number;
  /** Transient entries below this position are older than the latest recovery, and may have been delivered. */
  recoveredEnd = 0;
  readonly shelf: string | undefined;
  readonly #totals: IndexTotals;
  /** None is empty. */
  #pieces: Piece[] = [];

  constructor(start: number, totals: IndexTotals, shelf?: string) {
    this.end = start;
    this.#totals = totals;
    this.shelf = shelf;
  }

  get pieces(): readonly Piece[] {
    return this.#pieces;
  }

  get isEmpty(): boolean {
    return this.#pieces.length === 0;
  }

  push(entry: IndexEntry): void {
    const totals = this.#totals;
    let tail = this.#pieces.at(-1);
    if (tail instanceof Block && !tail.isSealed && tail.storedBytes <= BLOCK_BYTES)
      totals.memoryBytes -= tail.memoryBytes;
    else {
      tail = new Block();
      // A new array has no spare capacity, and most indexes have few pieces.
      this.#pieces = this.isEmpty ? [tail] : this.#pieces.concat(tail);
    }
    tail.push(entry);
    totals.length++;
    totals.bytes += entry.size;
    totals.memoryBytes += tail.memoryBytes;
    this.end = entry.position + 1;
  }

  peek(): IndexEntry | Page | undefined {
    return this.isEmpty ? undefined : headOf(this.#pieces[0] as Piece);
  }

  /** Removes the entry or page that {@link peek} returned. */
  shift(): void {
    const piece = this.#pieces[0] as Piece;
    if (piece instanceof Page || piece.length === 1) this.#count(this.#pieces.shift() as Piece, -1);
    else {
      this.#totals.length--;
      this.#totals.bytes -= piece.head.size;
      piece.shift();
    }
  }

  clear(): void {
    this.#replace(0, this.#pieces.length, []);
  }

  /** The number of pieces that end before a position. */
  placeOf(position: number): number {
    let low = 0;
    for (let high = this.#pieces.length; low < high; ) {
      const middle = (low + high) >> 1;
      if ((this.#pieces[middle] as Piece).last < position) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Whether these pieces are still in the index, one after the other. */
  has(run: readonly Piece[]): boolean {
    const at = this.placeOf((run[0] as Piece).position);
    return run.every((piece, index) => this.#pieces[at + index] === piece);
  }

  /** @param range leaves out the entries that refer to other records. */
  *from(position: number, range?: LogRange): Generator<IndexEntry | Page, undefined> {
    for (let at = this.placeOf(position); at < this.#pieces.length; at++) {
      const piece = this.#pieces[at] as Piece;
      if (range && !overlapOf(piece.extents, range)) continue;
      if (piece instanceof Page) yield piece;
      else yield* piece.entries().filter((entry) => entry.position >= position && (!range || isInRange(entry, range)));
    }
  }

  /** A page that reaches into the range counts whole. */
  measure(range: LogRange, total: LogUsage): void {
    for (const piece of this.#pieces) {
      const extent = overlapOf(piece.extents, range);
      if (extent === undefined) continue;
      if (piece instanceof Page || extent.highest < range.before) {
        total.lowest = Math.min(total.lowest, extent.lowest);
        total.bytes += extent.bytes;
      } else for (const entry of piece.entries()) if (isInRange(entry, range)) addUsage(total, entry);
    }
  }

  /** @param change applies only to the entries in memory. Null removes all entries of the range. */
  rewrite(range: LogRange, change: Rewrite | null): void {
    for (let at = this.#pieces.length - 1; at >= 0; at--) {
      const piece = this.#pieces[at] as Piece;
      if (!overlapOf(piece.extents, range)) continue;
      if (piece instanceof Page) this.#replace(at, 1, [change === null ? piece.without(range) : piece]);
      else {
        const entries = piece.entries().map((entry) => (isInRange(entry, range) ? change?.(entry) : entry));
        this.#replace(at, 1, blocksOf(entries.filter((entry) => entry !== undefined)));
      }
    }
  }

  /** A replay cuts the entries into other blocks, so the range may end within one. */
  splice({ first, last, pieces }: Splice): void {
    const at = this.placeOf(first);
    let end = at;
    while ((this.#pieces[end]?.position ?? Number.POSITIVE_INFINITY) <= last) end++;
    const [head, tail] = end === at ? [] : [this.#pieces[at], this.#pieces[end - 1]];
    const before = head instanceof Block && head.position < first ? head.entries() : [];
    const isCut = tail instanceof Block && tail.last > last;
    const after = !isCut ? [] : tail === head && before.length > 0 ? before : tail.entries();
    const survives = ({ transient, position }: IndexEntry): boolean => !transient || position >= this.recoveredEnd;
    const keptBefore = before.filter(({ position }) => position < first);
    const keptAfter = after.filter(({ position }) => position > last);
    // Removals would otherwise cut the index into ever smaller blocks, all of which a search has to decode.
    if (pieces.length === 0 && head === tail) this.#replace(at, end - at, blocksOf([...keptBefore, ...keptAfter]));
    else
      this.#replace(at, end - at, [
        ...blocksOf(keptBefore),
        ...pieces.flatMap((piece): Piece[] =>
          piece instanceof Uint8Array ? blocksOf(unpackEntries(piece).filter(survives)) : [new Page(piece, this.shelf)],
        ),
        ...blocksOf(keptAfter),
      ]);
    this.end = Math.max(this.end, last + 1);
  }

  /** Describes the replacement of a range, for the state log. */
  spliceOf({ position, last }: Pick<Piece, 'position' | 'last'>, pieces: readonly StoredPiece[]): Splice {
    return { first: position, last, pieces, ...(this.shelf !== undefined && { shelf: this.shelf }) };
  }

  #replace(at: number, count: number, pieces: readonly Piece[]): void {
    for (const piece of this.#pieces.splice(at, count, ...pieces)) this.#count(piece, -1);
    for (const piece of pieces) this.#count(piece, 1);
  }

  #count({ length, bytes, memoryBytes }: Piece, sign: 1 | -1): void {
    this.#totals.length += sign * length;
    this.#totals.bytes += sign * bytes;
    this.#totals.memoryBytes += sign * memoryBytes;
  }
}
