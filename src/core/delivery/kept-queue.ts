/**
 * A kept queue has no name, is never served, and holds what an operator has removed from another queue. The functions here
 * describe its messages as ordinary changes of a window, first for the kept queue and later for the queue that gets them back.
 * Only the top of an index is copied, so the two share their spilled pages.
 *
 * Returned entries take new positions at the end of their lane, and the lane's backlog moves behind them. That keeps the
 * window's rule that every slot precedes the backlog. Messages are added before any are removed, so a series of changes that
 * is too large to be written atomically can repeat messages, but not lose them.
 */
import type { PartitionId } from '../../model/ids.ts';
import { RELOCATION_LOG } from '../../model/queues/queue.ts';
import { laneOf, type PartitionBacklog } from './backlog.ts';
import { DEFERRED_START, DUE_SHELF, deferredKindOf, followerShelf, numberOfShelf } from './deferred.ts';
import { packEntries, shiftEntries } from './index/block.ts';
import type { IndexEntry } from './index/entry.ts';
import { Page } from './index/page.ts';
import type { QueueIndex } from './index/queue-index.ts';
import type { Kept, Queue } from './queue.ts';
import type { Range } from './range-set.ts';
import { firstOf, isDeadShelf } from './shelves.ts';
import {
  type DeliveryWindow,
  type IndexChange,
  rangeChanges,
  type Slot,
  slotChanges,
  type WindowChange,
} from './window.ts';

export type ContentChange =
  | WindowChange
  | IndexChange
  | { readonly type: 'extended'; readonly isSoleOwner: boolean; readonly shiftMs: number; readonly asideEnd: number };

const atPosition = (slot: Slot, position: number): Slot => ({ ...slot, entry: { ...slot.entry, position } });

/** A worker that loses its lease to an operator has not failed. */
const unleased = (slot: Slot): Slot =>
  slot.state === 'leased' ? { ...slot, state: 'ready', until: 0, deliveries: slot.deliveries - 1 } : slot;

function* splices(index: QueueIndex, shift: number, shelf = index.shelf): Generator<IndexChange> {
  for (const piece of [...index.pieces]) {
    const stored = piece instanceof Page ? piece.moved(shift).stored() : shiftEntries(piece.stored(), shift);
    const range = { first: piece.position + shift, last: piece.last + shift };
    yield { type: 'spliced', ...range, pieces: [stored], ...(shelf !== undefined && { shelf }) };
  }
}

const extension = ({ isSoleOwner }: Queue, shiftMs: number, deferredEnd: number) =>
  ({ type: 'extended', isSoleOwner, shiftMs, asideEnd: deferredEnd }) as const;

/** A partition queue's offsets below this one include all its holes. */
export const endOfProgress = ({ next, holes }: PartitionBacklog): number =>
  [...(holes ?? [])].reduce((end, hole) => Math.max(end, hole + 1), next);

/** The messages that a purge drops, or with `isWhole` those of a deletion. */
export function* keepAll(queue: Queue, { isWhole, end = 0 }: Kept): Generator<ContentChange> {
  const { window } = queue;
  const { backlog } = window;
  const isKept = ({ state, reason }: Slot): boolean =>
    state !== 'dead' && reason !== 'cancelled' && (state !== 'leased' || isWhole === true);
  if (queue.isExtended) yield extension(queue, window.shiftMs, window.deferredEnd);
  yield* slotChanges([...window.slots].filter(isKept).map(unleased));
  const isDropped = (shelf = ''): boolean =>
    isDeadShelf(shelf) ? queue.parkedOnShelves > 0 : isWhole === true || deferredKindOf(shelf) !== 'delayed';
  for (const index of isWhole ? window.storedIndexes : window.indexes)
    if (isDropped(index.shelf)) yield* splices(index, 0);
  if (backlog.indexed) yield { ends: backlog.lanes.map((lane) => lane.end) };
  else yield* rangeChanges(0, [...((isWhole && backlog.hidden?.ranges) || []), ...backlog.rangesUpTo(end)]);
}

/** The changes that add one message of the queue to a kept queue. */
export function* keepOne(
  queue: Queue,
  kept: Queue,
  entry: IndexEntry,
  shelf: string | undefined,
): Generator<ContentChange> {
  const { window } = queue;
  const { backlog, deferredEnd } = kept.window;
  const slot = window.get(entry.position);
  const isDeferred = deferredKindOf(shelf) !== undefined;
  const position = backlog.indexed && !isDeferred ? backlog.lane(laneOf(entry.position)).end : entry.position;
  if (isDeferred) {
    if (!kept.isExtended) yield extension(queue, window.shiftMs, deferredEnd);
    yield { aside: [[shelf as string, packEntries([{ ...entry, position: deferredEnd }])]] };
  } else if (slot !== undefined && (slot.state === 'delayed' || slot.state === 'parked')) {
    yield* slotChanges([atPosition(slot, position)]);
    if (backlog.indexed) yield { ends: [position + 1] };
  } else if (backlog.indexed)
    yield { added: packEntries([{ ...(slot?.leaseId ? window.withPast(slot) : entry), position }]) };
  else yield* rangeChanges(0, [[position, position]]);
}

/** The logs in which a kept queue has records. */
export function logsOf({ backlog, slots, indexes }: DeliveryWindow): Set<PartitionId> {
  if (!backlog.indexed) return new Set([backlog.log]);
  const logs = new Set([...slots].map(({ entry }) => entry.log));
  for (const { pieces } of indexes) for (const piece of pieces) for (const { log } of piece.extents) logs.add(log);
  logs.delete(RELOCATION_LOG);
  return logs;
}

/** The changes must be applied one by one, as they are generated. */
export function* returnEntries(kept: Queue, queue: Queue): Generator<ContentChange> {
  const from = kept.window;
  const { backlog } = queue.window;
  const shifts = new Map<number, number>();
  const shifted = (position: number): number => position + (shifts.get(laneOf(position)) ?? 0);
  const ranked = from.shelves?.all.filter(({ shelf }) => deferredKindOf(shelf) === undefined) ?? [];
  const positions = [
    ...[...from.slots].map(({ entry }) => entry.position),
    ...[...from.backlog.lanes, ...ranked].map(firstOf),
  ];
  for (const source of from.backlog.lanes) {
    const number = laneOf(source.end);
    const first = positions.reduce((least, one) => (laneOf(one) === number ? Math.min(least, one) : least), source.end);
    if (first === source.end || !backlog.indexed) continue;
    const lane = backlog.lane(number);
    const own = { first: firstOf(lane), last: lane.end - 1 };
    const shift = lane.end <= first ? 0 : Math.max(lane.end, source.end) - first;
    const behind = [...splices(lane, source.end + shift - own.first)];
    shifts.set(number, shift);
    yield* splices(source, shift);
    yield { ends: [source.end + shift] };
    yield* behind;
    if (behind.length > 0) yield { type: 'spliced', ...own, pieces: [] };
  }
  yield* slotChanges([...from.slots].map((slot) => atPosition(slot, shifted(slot.entry.position))));
  for (const shelf of ranked) yield* splices(shelf, shifted(firstOf(shelf)) - firstOf(shelf));
  // These two kinds of shelf refer to positions, which mean nothing in another queue.
  const isOrigin = queue.id === kept.kept?.origin;
  yield* returnDeferred(kept, queue, (shelf) => {
    const kind = deferredKindOf(shelf);
    if (kind === 'following' && from.get(numberOfShelf(shelf))) return followerShelf(shifted(numberOfShelf(shelf)));
    return isOrigin || (kind !== 'following' && kind !== 'returning') ? shelf : DUE_SHELF;
  });
}

function* returnDeferred(kept: Queue, queue: Queue, nameOf: (shelf: string) => string): Generator<ContentChange> {
  const { window } = queue;
  const hasTimers = window.shelves !== null && window.shelves.delayed.length + window.shelves.retrying.length > 0;
  const shiftMs = hasTimers ? window.shiftMs : kept.window.shiftMs;
  for (const shelf of kept.window.shelves?.all.filter((one) => deferredKindOf(one.shelf) !== undefined) ?? []) {
    const shift = window.deferredEnd - firstOf(shelf);
    yield extension(queue, shiftMs, shelf.end + shift);
    yield* splices(shelf, shift, nameOf(shelf.shelf as string));
  }
}

/**
 * Like {@link returnEntries}, for a partition queue.
 * @param before the offsets from the kept queue's end up to this one return too.
 */
export function* returnOffsets(kept: Queue, queue: Queue, before: number): Generator<ContentChange> {
  const { window } = queue;
  const backlog = window.backlog as PartitionBacklog;
  const { end = before } = kept.kept as Kept;
  const ranges: Range[] = [...(kept.window.backlog as PartitionBacklog).rangesUpTo(0), [end, before - 1]];
  const slots: Slot[] = [];
  for (const slot of kept.window.slots) {
    const { position } = slot.entry;
    if (position < backlog.next && window.find(position) === undefined) slots.push(slot);
    else ranges.push([position, position]);
  }
  const moved: QueueIndex[] = [];
  let isRewound = false;
  for (const shelf of kept.window.shelves?.all ?? []) {
    const extents = shelf.pieces.flatMap((piece) => piece.extents).filter(({ log }) => log === backlog.log);
    isRewound ||= extents.some(({ highest }) => highest >= backlog.next);
    const isDeferred = deferredKindOf(shelf.shelf) !== undefined;
    // A shelf that cannot return as it is loses its attempts, and repeats the finished offsets between its own.
    if (isRewound || (!isDeferred && firstOf(window.shelves?.get(shelf.shelf as string)) < shelf.end))
      for (const { lowest, highest } of extents) ranges.push([lowest, highest]);
    else if (!isDeferred) moved.push(shelf);
  }
  if (isRewound) ranges.push([kept.window.deferredFrom, backlog.next - 1]);
  yield* rangeChanges(
    backlog.next,
    ranges.filter(([first, last]) => first <= last && first < DEFERRED_START),
  );
  // This also makes a replay reach the offsets of the slots.
  yield { returned: [backlog.next, []] };
  yield* slotChanges(slots.filter(({ entry }) => !backlog.has(entry.position)));
  for (const shelf of moved) yield* splices(shelf, 0);
  if (!isRewound) yield* returnDeferred(kept, queue, (shelf) => shelf);
}
