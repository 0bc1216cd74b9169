/**
 * Finds entries anywhere in a queue. It reads pages without loading them into their index. A page never changes, so what
 * was found under one holds for as long as the index has that page.
 */

import { partitionPoint } from '../../../src/base/collections.ts';
import { Block, unpackEntries } from '../../../src/core/delivery/index/block.ts';
import type { Extent, IndexEntry } from '../../../src/core/delivery/index/entry.ts';
import { Page } from '../../../src/core/delivery/index/page.ts';
import type { QueueIndex } from '../../../src/core/delivery/index/queue-index.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { RELOCATION_LOG } from '../../../src/model/queues/queue.ts';
import { RETRY_MS } from '../../delivery/broker-client.ts';
import { type Task, wait } from '../../messaging/task.ts';
import type { Reads } from '../roles.ts';

/** Without an index, the entry is that of a slot. */
export interface Found {
  readonly entry: IndexEntry;
  readonly index?: QueueIndex;
}

/** The offsets at which the wanted records may be, in any log. */
export class OffsetRanges {
  #ranges: [first: number, last: number][] = [];
  #isSorted = true;
  lowest = Number.POSITIVE_INFINITY;
  highest = Number.NEGATIVE_INFINITY;

  get isEmpty(): boolean {
    return this.#ranges.length === 0;
  }

  add(first: number, last = first): this {
    this.#ranges.push([first, last]);
    this.#isSorted = false;
    this.lowest = Math.min(this.lowest, first);
    this.highest = Math.max(this.highest, last);
    return this;
  }

  overlaps(first: number, last = first): boolean {
    if (last < this.lowest || first > this.highest) return false;
    if (!this.#isSorted) this.#merge();
    const at = partitionPoint(this.#ranges.length, (index) => (this.#ranges[index] as [number, number])[1] < first);
    return (this.#ranges[at]?.[0] ?? Number.POSITIVE_INFINITY) <= last;
  }

  /** Returns null if there are more than `countMax`. */
  list(countMax: number): number[] | null {
    if (!this.#isSorted) this.#merge();
    if (this.#ranges.reduce((sum, [first, last]) => sum + last - first + 1, 0) > countMax) return null;
    return this.#ranges.flatMap(([first, last]) => Array.from({ length: last - first + 1 }, (_, at) => first + at));
  }

  #merge(): void {
    const sorted = this.#ranges.sort(([one], [other]) => one - other);
    this.#ranges = [];
    this.#isSorted = true;
    for (const range of sorted) {
      const previous = this.#ranges.at(-1);
      if (previous === undefined || previous[1] < range[0]) this.#ranges.push(range);
      else previous[1] = Math.max(previous[1], range[1]);
    }
  }
}

/**
 * Visits the blocks under a page. Returns false if one could not be read.
 * @param top the page in the queue's index that this one belongs to.
 */
export function* readBlocks(
  engine: Reads,
  queue: Queue,
  top: Page,
  isWanted: (page: Page) => boolean,
  visit: (entries: readonly IndexEntry[]) => Task | undefined,
  page = top,
): Task<boolean> {
  const pieces = yield* engine.pages.read(queue, top, page);
  for (const piece of pieces ?? []) {
    if (piece instanceof Uint8Array) yield* visit(unpackEntries(piece)) ?? [];
    else if (isWanted(new Page(piece)) && !(yield* readBlocks(engine, queue, top, isWanted, visit, new Page(piece))))
      return false;
  }
  return pieces !== null;
}

export class IndexScan {
  readonly #engine: Reads;
  readonly #queue: Queue;
  readonly #ranges: OffsetRanges;
  readonly #matches: (entry: IndexEntry) => boolean;
  readonly #includes: (index: QueueIndex) => boolean;
  readonly #underPages = new Map<Page, readonly IndexEntry[]>();
  #unread: Page[] = [];

  constructor(
    engine: Reads,
    queue: Queue,
    ranges: OffsetRanges,
    matches: (entry: IndexEntry) => boolean,
    includes: (index: QueueIndex) => boolean = () => true,
  ) {
    this.#includes = includes;
    this.#engine = engine;
    this.#queue = queue;
    this.#ranges = ranges;
    this.#matches = (entry) => ranges.overlaps(entry.logOffset) && matches(entry);
  }

  /** Null while pages must be read. The result holds until the queue changes. */
  attempt(): Found[] | null {
    const { window } = this.#queue;
    const found: Found[] = [];
    this.#unread = [];
    if (this.#ranges.isEmpty) return found;
    const { lowest, highest } = this.#ranges;
    const offsets = this.#ranges.list(window.size >> 2);
    for (const { entry } of offsets ? window.slotsAt(offsets) : window.slots)
      if (this.#matches(entry)) found.push({ entry });
    for (const index of window.indexes.filter(this.#includes))
      for (const piece of index.pieces) {
        if (!this.#overlaps(piece)) continue;
        const entries =
          piece instanceof Block
            ? piece.entriesFor(lowest, highest).filter(this.#matches)
            : this.#underPages.get(piece);
        if (entries === undefined) this.#unread.push(piece as Page);
        else for (const entry of entries) found.push({ entry, index });
      }
    return this.#unread.length === 0 ? found : null;
  }

  /** Finds nothing once the queue is deleted. */
  *complete(): Task<Found[]> {
    const engine = this.#engine;
    while (engine.state.has(this.#queue)) {
      const found = this.attempt();
      if (found !== null) return found;
      for (const page of this.#unread) {
        const entries: IndexEntry[] = [];
        const keep = (all: readonly IndexEntry[]): undefined => void entries.push(...all.filter(this.#matches));
        if (!this.#queue.window.indexOf(page)?.has([page])) continue;
        if (yield* readBlocks(engine, this.#queue, page, this.#overlaps, keep)) this.#underPages.set(page, entries);
        else yield* wait((then) => void engine.client.after(RETRY_MS, () => then()));
      }
    }
    return [];
  }

  readonly #overlaps = ({ extents }: { readonly extents: readonly Extent[] }): boolean =>
    extents.some(
      ({ log, lowest, highest }) =>
        (log !== RELOCATION_LOG || !this.#queue.settings.jobs) && this.#ranges.overlaps(lowest, highest),
    );
}
