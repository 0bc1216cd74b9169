/** The messages of a queue that its delivery window has not reached. Each lane is delivered in the order of positions. */

import type { PartitionId } from '../../model/ids.ts';
import { DEFERRED_START } from './deferred.ts';
import type { IndexEntry } from './index/entry.ts';
import { Page } from './index/page.ts';
import { type IndexTotals, QueueIndex } from './index/queue-index.ts';
import { type Range, RangeSet } from './range-set.ts';

/** Each priority has its own range of positions, called a lane. Lane 0 has the highest priority. */
export const LANE_POSITIONS = 2 ** 44;
export const laneOf = (position: number): number => Math.floor(position / LANE_POSITIONS);

export type Backlog = PartitionBacklog | IndexedBacklog;

export interface EntrySink {
  open(entry: IndexEntry): void;
}

const NO_LANES: readonly QueueIndex[] = [];

/** The rest of a partition. It stores only an offset and its holes, and does not know where the partition ends. */
export class PartitionBacklog {
  readonly indexed = false;
  readonly length = 0;
  readonly bytes = 0;
  readonly memoryBytes = 0;
  readonly lanes = NO_LANES;
  readonly log: PartitionId;
  next: number;
  /** The finished offsets beyond `next`. */
  holes: Set<number> | null = null;
  /** The offsets below `next` that an undo has returned. The window reaches into each range by itself. */
  returned: RangeSet | null = null;
  /** The unfinished offsets that were skipped because their records are hidden. See hidden-entries.ts. */
  hidden: RangeSet | null = null;

  constructor(log: PartitionId, next: number) {
    this.log = log;
    this.next = next;
  }

  peek(): IndexEntry {
    return this.entryAt(this.returned?.ranges[0]?.[0] ?? this.next);
  }

  /** Removes the positions up to `last`, and passes those below `first` to the window. */
  cut(first: number, last: number, window: EntrySink): void {
    if (this.returned !== null) this.#cutReturned(this.returned, first, last, window);
    for (; this.next < first; this.next++) if (!this.holes?.delete(this.next)) window.open(this.entryAt(this.next));
    if (this.holes !== null && last >= this.next) this.#fillHoles(this.next, last + 1);
    this.next = Math.max(this.next, last + 1);
    while (this.holes?.delete(this.next)) this.next++;
  }

  #cutReturned(returned: RangeSet, first: number, last: number, window: EntrySink): void {
    const from = returned.at(Math.min(first, last))?.[0] ?? first;
    for (let offset = from; offset < first; offset++) window.open(this.entryAt(offset));
    returned.remove(from, last);
    if (returned.size === 0) this.returned = null;
  }

  /** Makes offsets unfinished again. The caller removes those that the window has. */
  reopen(first: number, last: number): void {
    this.#fillHoles(first, last + 1);
    this.hidden?.remove(first, last);
    if (first >= this.next) return;
    this.returned ??= new RangeSet();
    this.returned.add(first, Math.min(last, this.next - 1));
  }

  /** The unfinished offsets: those that were returned, and the others below `end`. */
  rangesUpTo(end: number): Range[] {
    const ranges = this.returned?.ranges.map((range): Range => [...range]) ?? [];
    let first = this.next;
    for (const hole of [...[...(this.holes ?? [])].filter((one) => one < end).sort((a, b) => a - b), end]) {
      if (hole > first) ranges.push([first, hole - 1]);
      first = hole + 1;
    }
    return ranges;
  }

  hide(first: number, last: number): void {
    this.hidden ??= new RangeSet();
    this.hidden.add(first, last);
  }

  punch(offset: number): void {
    this.returned?.remove(offset, offset);
    if (offset >= this.next) this.holes = (this.holes ?? new Set<number>()).add(offset);
    while (this.holes?.delete(this.next)) this.next++;
  }

  has(offset: number): boolean {
    if (offset < this.next) return this.returned?.at(offset) !== undefined;
    return offset < DEFERRED_START && !this.holes?.has(offset);
  }

  lengthUpTo(end: number): number {
    return Math.max(0, end - this.next - (this.holes?.size ?? 0)) + (this.returned?.size ?? 0);
  }

  /** How many unfinished offsets precede `offset`, which may lie below `next`. */
  lengthBefore(offset: number): number {
    return this.rangesUpTo(offset).reduce(
      (sum, [first, last]) => sum + Math.max(0, Math.min(last + 1, offset) - first),
      0,
    );
  }

  /** The log has lost its records from `end` on. */
  truncate(end: number): void {
    if (this.next < DEFERRED_START) this.next = Math.min(this.next, end);
    this.returned?.remove(end, DEFERRED_START);
    this.hidden?.remove(end, DEFERRED_START);
    this.#fillHoles(end, Number.POSITIVE_INFINITY);
  }

  #fillHoles(from: number, before: number): void {
    const { holes } = this;
    if (holes === null) return;
    if (before - from < holes.size) for (let offset = from; offset < before; offset++) holes.delete(offset);
    else for (const offset of holes) if (offset >= from && offset < before) holes.delete(offset);
  }

  /** How many entries precede a position in its lane, at most. */
  distanceTo(position: number): number {
    return position - (this.returned?.at(position)?.[0] ?? this.next);
  }

  *from(position: number): Generator<IndexEntry, undefined> {
    for (const offset of this.returned?.from(position) ?? []) yield this.entryAt(offset);
    for (let offset = Math.max(position, this.next); offset < DEFERRED_START; offset++)
      if (this.has(offset)) yield this.entryAt(offset);
  }

  entryAt(offset: number): IndexEntry {
    return { position: offset, log: this.log, logOffset: offset, size: 0, expiresAt: 0, tag: 0, transient: false };
  }
}

/** In a queue without priorities, ordinary messages are in lane 0. */
export const URGENT_LANE = 1;
const URGENT_RUN_MAX = 2;

export class IndexedBacklog implements IndexTotals {
  readonly indexed = true;
  length = 0;
  bytes = 0;
  memoryBytes = 0;
  /** The lanes that have been used, in order. */
  lanes = NO_LANES;
  /** As in RabbitMQ, every third turn is the ordinary lane's, whichever lanes have used the other two. */
  turn = 0;

  lane(number: number): QueueIndex {
    const known = this.find(number);
    if (known !== undefined) return known;
    const lane = new QueueIndex(number * LANE_POSITIONS, this);
    this.lanes = this.lanes.concat(lane).sort((a, b) => a.end - b.end);
    return lane;
  }

  peek(): IndexEntry | Page | undefined {
    for (const lane of this.lanes) if (!lane.isEmpty) return lane.peek();
    return undefined;
  }

  /** For a backlog with an ordinary and an urgent lane. An urgent entry never waits for a younger one. */
  peekWeighted(): IndexEntry | Page | undefined {
    const ordinary = this.lanes[0]?.peek();
    const urgent = this.lanes[URGENT_LANE]?.peek();
    if (ordinary === undefined || urgent === undefined) return ordinary ?? urgent;
    if (ordinary instanceof Page) return ordinary;
    if (urgent instanceof Page) return urgent;
    const isOlder = urgent.log === ordinary.log && urgent.logOffset < ordinary.logOffset;
    return isOlder || this.turn < URGENT_RUN_MAX ? urgent : ordinary;
  }

  /** Stops at a page, unless that is removed whole. */
  cut(first: number, last: number, window: EntrySink): void {
    const lane = this.find(laneOf(last));
    if (lane === undefined) return;
    for (let entry = lane.peek(); entry !== undefined && entry.position <= last; entry = lane.peek()) {
      if (entry instanceof Page && (entry.position < first || entry.last > last)) return;
      lane.shift();
      this.turn = (this.turn + 1) % (URGENT_RUN_MAX + 1);
      if (entry.position < first) window.open(entry as IndexEntry);
    }
  }

  distanceTo(position: number): number {
    return position - (this.find(laneOf(position))?.peek()?.position ?? position);
  }

  /** The first page that keeps the window from reaching a position. */
  pageUpTo(position: number): Page | undefined {
    const piece = this.find(laneOf(position))?.pieces.find((one) => one instanceof Page || one.position > position);
    return piece instanceof Page && piece.position <= position ? piece : undefined;
  }

  *from(position: number): Generator<IndexEntry | Page, undefined> {
    for (const lane of this.lanes) yield* lane.from(position);
  }

  /** Unlike {@link lane}, it opens none. */
  find(number: number): QueueIndex | undefined {
    for (const lane of this.lanes) if (laneOf(lane.end) === number) return lane;
    return undefined;
  }
}
