/**
 * A page is a run of an index's pieces that has been spilled to a record of the relocation log. Its pieces are blocks or
 * other pages, so an index is a tree of which only the top is in memory.
 */
import { id, type PartitionId } from '../../../model/ids.ts';
import { KIB } from '../../../model/limits.ts';
import { RELOCATION_LOG } from '../../../model/queues/queue.ts';
import { Block, shiftEntries, unpackEntries } from './block.ts';
import { type Extent, extend, type IndexEntry, type LogRange, RECORD_OVERHEAD_BYTES } from './entry.ts';

export type Piece = Block | Page;

/** Part of the storage format. Each extent is four numbers: the log, its lowest and highest offset, and the bytes. */
type StoredPage = readonly [
  offset: number,
  position: number,
  last: number,
  length: number,
  bytes: number,
  expiresAt: number,
  /** 1 if it is stale, plus twice the distance to the copy of its record, plus {@link MOVED}. */
  flags: number,
  ...extents: number[],
];
export type StoredPiece = Uint8Array | StoredPage;
/** The value of a page's record. Part of the storage format. */
export type PageRecord = readonly [queue: number, position: number, pieces: readonly StoredPiece[]];

const FLAGS = 6;
/** An undo has given the page other positions, or another queue, than its record names. */
const MOVED = 2 ** 48;
const EXTENTS = 7;
const NUMBER_BYTES = 8;
const OBJECT_BYTES = 100;
/** Reading any entry of a page brings all of its pieces into memory. */
const PAGE_BYTES = 8 * KIB;
const PIECES_MIN = 3;
/** A page goes into another only with at least half as many other entries, which keeps the tree's depth logarithmic. */
const CHILD_SHARE_MAX = 2 / 3;

const flatten = (extents: Iterable<Extent>): number[] =>
  [...extents].flatMap(({ log, lowest, highest, bytes }) => [log, lowest, highest, bytes]);

export const sumOf = (pieces: readonly Piece[], field: 'length' | 'bytes' | 'memoryBytes'): number =>
  pieces.reduce((sum, piece) => sum + piece[field], 0);

export const headOf = (piece: Piece): IndexEntry | Page => (piece instanceof Page ? piece : piece.head);

/** What is known of a page without reading it. */
export class Page {
  /** The index that it belongs to, unless that is a lane of the backlog. */
  readonly shelf: string | undefined;
  readonly #stored: StoredPage;

  constructor(stored: StoredPage, shelf?: string) {
    // The copy has no spare capacity.
    this.#stored = stored.slice() as unknown as StoredPage;
    this.shelf = shelf;
  }

  /** Describes a run that was written at `offset`, and perhaps again at a later one. */
  static of(run: readonly Piece[], offset: number, recordBytes: number, copyOffset = offset): Page {
    const extents = new Map<PartitionId, Extent>();
    extend(extents, {
      log: RELOCATION_LOG,
      lowest: offset,
      highest: copyOffset,
      bytes: (copyOffset === offset ? 1 : 2) * (recordBytes + RECORD_OVERHEAD_BYTES),
    });
    for (const piece of run) for (const extent of piece.extents) extend(extents, extent);
    const { position, expiresAt } = headOf(run[0] as Piece);
    const { last } = run.at(-1) as Piece;
    const isStale = Number(run.some((piece) => piece instanceof Page && piece.isStale));
    return new Page([
      offset,
      position,
      last,
      sumOf(run, 'length'),
      sumOf(run, 'bytes'),
      expiresAt,
      isStale + 2 * (copyOffset - offset),
      ...flatten(extents.values()),
    ]);
  }

  /** In the relocation log. */
  get offset(): number {
    return this.#stored[0];
  }

  /** The same as `offset` if its record has no copy. */
  get copyOffset(): number {
    return this.offset + Math.floor((this.#stored[FLAGS] % MOVED) / 2);
  }

  /** Of its first entry, like `expiresAt`. */
  get position(): number {
    return this.#stored[1];
  }

  get last(): number {
    return this.#stored[2];
  }

  get length(): number {
    return this.#stored[3];
  }

  get bytes(): number {
    return this.#stored[4];
  }

  get expiresAt(): number {
    return this.#stored[5];
  }

  /** It may have entries outside its extents. Their records are gone, but they are counted until it is read. */
  get isStale(): boolean {
    return this.#stored[FLAGS] % 2 === 1;
  }

  get storedBytes(): number {
    return NUMBER_BYTES * this.#stored.length;
  }

  get memoryBytes(): number {
    return OBJECT_BYTES + this.storedBytes;
  }

  /** They cover the records of its entries, its own record, and those of the pages below it. */
  get extents(): Extent[] {
    const extents: Extent[] = [];
    for (let at = EXTENTS; at < this.#stored.length; at += 4) {
      const [log = 0, lowest = 0, highest = 0, bytes = 0] = this.#stored.slice(at, at + 4);
      extents.push({ log: id(log), lowest, highest, bytes });
    }
    return extents;
  }

  stored(): StoredPage {
    return this.#stored;
  }

  /** @param gone the beginning or the end of a log. */
  without({ log, from = 0, before }: LogRange): Page {
    const rest = from === 0 ? { lowest: before, highest: Number.POSITIVE_INFINITY } : { lowest: 0, highest: from - 1 };
    return this.#narrowed((extent) => (extent.log === log ? rest : extent));
  }

  moved(by: number): Page {
    const [offset, position, last, length, bytes, expiresAt, flags, ...extents] = this.#stored;
    return new Page([offset, position + by, last + by, length, bytes, expiresAt, MOVED + (flags % MOVED), ...extents]);
  }

  /** Its pieces, or null if the record is that of another page. */
  piecesIn([owner, position, pieces]: PageRecord, queue = owner): readonly StoredPiece[] | null {
    if (this.#stored[FLAGS] < MOVED) return owner === queue && position === this.position ? this.unfold(pieces) : null;
    const by = this.position - position;
    const moved = pieces.map((piece) =>
      piece instanceof Uint8Array ? shiftEntries(piece, by) : new Page(piece).moved(by).stored(),
    );
    const run = moved.map((piece) => (piece instanceof Uint8Array ? Block.of(unpackEntries(piece)) : new Page(piece)));
    return run.at(-1)?.last === this.last && sumOf(run, 'bytes') === this.bytes ? this.unfold(moved) : null;
  }

  /** The pieces of its record, without the entries whose records have gone since it was written. */
  unfold(pieces: readonly StoredPiece[]): readonly StoredPiece[] {
    if (!this.isStale) return pieces;
    const extents = new Map(this.extents.map((extent) => [extent.log, extent]));
    const exists = ({ log, logOffset }: IndexEntry): boolean => {
      const extent = extents.get(log);
      return extent !== undefined && logOffset >= extent.lowest && logOffset <= extent.highest;
    };
    return pieces.map((piece) =>
      piece instanceof Uint8Array
        ? Block.of(unpackEntries(piece).filter(exists)).stored()
        : new Page(piece).#narrowed(({ log }) => extents.get(log)).stored(),
    );
  }

  #narrowed(boundsOf: (extent: Extent) => Pick<Extent, 'lowest' | 'highest'> | undefined): Page {
    let isChanged = false;
    const extents = this.extents.flatMap((extent) => {
      const bounds = boundsOf(extent) ?? { lowest: 0, highest: -1 };
      const lowest = Math.max(extent.lowest, bounds.lowest);
      const highest = Math.min(extent.highest, bounds.highest);
      isChanged ||= lowest > extent.lowest || highest < extent.highest;
      return lowest <= highest ? { ...extent, lowest, highest } : [];
    });
    const { offset, position, last, length, bytes, expiresAt, shelf } = this;
    return isChanged
      ? new Page(
          [
            offset,
            position,
            last,
            length,
            bytes,
            expiresAt,
            this.#stored[FLAGS] + Number(!this.isStale),
            ...flatten(extents),
          ],
          shelf,
        )
      : this;
  }
}

/** The runs that are worth a page each, from the tail on, because that is needed last. */
export function* spillableRuns(
  pieces: readonly Piece[],
  isKept: (piece: Piece) => boolean,
): Generator<readonly Piece[]> {
  let end = pieces.length;
  let bytes = 0;
  for (let at = end - 1; at >= 0; at--) {
    const piece = pieces[at] as Piece;
    const stays = isKept(piece);
    bytes += piece.storedBytes;
    if (!stays && at > 0 && (bytes < PAGE_BYTES || end - at < PIECES_MIN)) continue;
    yield* balanced(pieces.slice(stays ? at + 1 : at, end));
    end = at;
    bytes = 0;
  }
}

function* balanced(run: readonly Piece[]): Generator<readonly Piece[]> {
  const lengthMax = CHILD_SHARE_MAX * sumOf(run, 'length');
  const heavy = run.findIndex((piece) => piece instanceof Page && piece.length > lengthMax);
  if (heavy >= 0) {
    yield* balanced(run.slice(heavy + 1));
    yield* balanced(run.slice(0, heavy));
  } else if (run.length >= PIECES_MIN || run.some((piece) => piece instanceof Block)) yield run;
}
