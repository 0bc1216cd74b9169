/**
 * While a shortened retention or an emptying can be undone, a partition only hides its first records. A queue then sets
 * their messages aside where they count nowhere, and takes them back if the records become readable again.
 *
 * An indexed queue uses shelves like those of kept-entries.ts, which also returns them. More records are hidden as time
 * passes, and in any order of partitions, but a shelf only grows at its end. So entries keep their positions for as long
 * as those ascend, and are numbered by their arrival from then on. A partition queue only notes the offsets.
 */
import { chunks, groupBy } from '../../base/collections.ts';
import type { PartitionId, TopicId } from '../../model/ids.ts';
import { RELOCATION_LOG } from '../../model/queues/queue.ts';
import { laneOf, type PartitionBacklog } from './backlog.ts';
import { DUE_SHELF, deferredKindOf } from './deferred.ts';
import { Block, shiftEntries } from './index/block.ts';
import { type Extent, type IndexEntry, overlapOf } from './index/entry.ts';
import { Page, type Piece } from './index/page.ts';
import type { QueueIndex } from './index/queue-index.ts';
import type { Queue, QueueEnvironment } from './queue.ts';
import type { Range } from './range-set.ts';
import { isHiddenShelf, type KeptOrigin, keptShelf, originOfKept, topicOfKept } from './shelves.ts';
import {
  byPosition,
  type DeliveryWindow,
  hiddenChanges,
  type IndexChange,
  rangeChanges,
  type WindowChange,
} from './window.ts';

/** The first readable offset of some partitions of a topic. */
export type Starts = ReadonlyMap<PartitionId, number>;

const SLOTS_PER_BLOCK = 100;

export const hiddenShelvesOf = ({ shelves }: DeliveryWindow, topic?: TopicId): QueueIndex[] =>
  shelves?.kept.shelves.filter(
    ({ shelf = '' }) => isHiddenShelf(shelf) && (topic ?? topicOfKept(shelf)) === topicOfKept(shelf),
  ) ?? [];

/** The extents of a piece's messages. Those of a page also cover the page's own record. */
const extentsOf = (piece: Piece): readonly Extent[] =>
  piece instanceof Page ? piece.extents.filter(({ log }) => log !== RELOCATION_LOG) : piece.extents;

/** Whether a hidden shelf has a message that can be read. */
export const hasReadable = ({ pieces }: QueueIndex, starts: Starts): boolean =>
  pieces.some((piece) =>
    extentsOf(piece).some(({ log, highest }) => log === RELOCATION_LOG || highest >= (starts.get(log) ?? Infinity)),
  );

export function hidesReadable(window: DeliveryWindow, starts: Starts): boolean {
  const { backlog } = window;
  if (backlog.indexed) return hiddenShelvesOf(window).some((shelf) => hasReadable(shelf, starts));
  return (backlog.hidden?.ranges.at(-1)?.[1] ?? -1) >= (starts.get(backlog.log) ?? Infinity);
}

export function hidesBefore(window: DeliveryWindow, log: PartitionId, before: number): boolean {
  const { backlog } = window;
  if (!backlog.indexed) return backlog.log === log && (backlog.hidden?.ranges[0]?.[0] ?? before) < before;
  return hiddenShelvesOf(window).some(({ pieces }) =>
    pieces.some(({ extents }) => overlapOf(extents, { log, before })),
  );
}

/** Puts a piece behind the entries that are already hidden. */
function appending(window: DeliveryWindow, topic: TopicId, origin: KeptOrigin, piece: Piece): IndexChange {
  const placed = keptShelf(topic, { ...origin, hidden: 'placed' });
  const numbered = keptShelf(topic, { ...origin, hidden: 'numbered' });
  const end = window.shelves?.get(numbered)?.end;
  const ascends = 'lane' in origin && end === undefined && piece.position >= (window.shelves?.get(placed)?.end ?? 0);
  const shift = end === undefined ? 0 : end - piece.position;
  return {
    type: 'spliced',
    shelf: ascends && origin.hidden === undefined ? placed : numbered,
    first: piece.position + shift,
    last: piece.last + shift,
    pieces: [piece instanceof Page ? piece.moved(shift).stored() : shiftEntries(piece.stored(), shift)],
  };
}

/** Gives the hidden entries of a deleted queue to the queue that takes its place. Apply each change as it is generated. */
export function* inheritHidden(kept: Queue, queue: Queue): Generator<IndexChange> {
  for (const { shelf = '', pieces } of hiddenShelvesOf(kept.window)) {
    if (kept.isExtended) queue.extend();
    for (const piece of pieces) yield appending(queue.window, topicOfKept(shelf), originOfKept(shelf), piece);
  }
}

/** Only a timed shelf still means the same when its entries return. */
function originOf({ shelf }: QueueIndex, { position }: Piece): KeptOrigin {
  const kind = deferredKindOf(shelf);
  if (kind === undefined) return { lane: laneOf(position) };
  return { shelf: kind === 'delayed' || kind === 'retrying' ? (shelf as string) : DUE_SHELF };
}

/**
 * Takes the hidden messages out of an indexed queue, which counts them as dropped. A leased message stays, because its
 * consumer may still finish it. Returns a page that must be loaded to continue.
 * @param topic null if the messages are not to return.
 */
export function hideEntries(
  queue: Queue,
  topic: TopicId | null,
  starts: Starts,
  environment: Pick<QueueEnvironment, 'change'>,
): Page | undefined {
  const { window } = queue;
  const { length } = window;
  const isHidden = ({ log, logOffset }: IndexEntry): boolean => logOffset < (starts.get(log) ?? 0);
  const shelve = (origin: KeptOrigin, piece: Piece): void => {
    if (topic !== null && piece.length > 0) environment.change(queue, appending(window, topic, origin, piece));
  };

  const slots = [...window.slots].filter(
    ({ entry, state, reason }) =>
      isHidden(entry) && state !== 'leased' && reason !== 'completed' && reason !== 'cancelled',
  );
  for (const [lane, all] of groupBy(slots.sort(byPosition), ({ entry }) => laneOf(entry.position)))
    for (const some of chunks(all, SLOTS_PER_BLOCK)) {
      const entries = some.map((slot) => (slot.leaseId > 0 ? window.withPast(slot) : slot.entry));
      shelve({ lane }, Block.of(entries.filter(({ transient }) => !transient)));
      for (const slot of some) window.finish(slot);
      queue.wake();
    }

  let mixed: Page | undefined;
  // The shelves have the earlier messages.
  for (const index of [...(window.shelves?.all ?? []), ...window.backlog.lanes])
    for (const piece of [...index.pieces]) {
      const extents = extentsOf(piece);
      if (!extents.some(({ log, lowest }) => lowest < (starts.get(log) ?? 0))) continue;
      if (piece instanceof Page && extents.some(({ log, highest }) => highest >= (starts.get(log) ?? 0))) {
        mixed ??= piece;
        break;
      }
      const entries = piece instanceof Page ? [] : piece.entries();
      const hidden = piece instanceof Page ? piece : Block.of(entries.filter((one) => isHidden(one) && !one.transient));
      const rest = Block.of(entries.filter((entry) => !isHidden(entry)));
      shelve(originOf(index, piece), hidden);
      environment.change(queue, { type: 'spliced', ...index.spliceOf(piece, rest.length > 0 ? [rest.stored()] : []) });
    }
  if (window.length < length) {
    queue.count('dropped', length - window.length);
    queue.wake();
  }
  return mixed;
}

type Apply = (changes: Iterable<WindowChange>) => void;

/** Like {@link hideEntries}, for a partition queue. A delayed or parked message stays until it is ready. */
export function hideOffsets(queue: Queue, backlog: PartitionBacklog, begin: number, apply: Apply): void {
  const { window } = queue;
  const slots = [...window.slots].filter(
    ({ entry, state }) => entry.position < begin && (state === 'ready' || state === 'blocked' || state === 'dead'),
  );
  const ranges = slots.map(({ entry }): Range => [entry.position, entry.position]);
  for (const [first, last] of backlog.rangesUpTo(begin))
    if (first < begin) ranges.push([first, Math.min(last, begin - 1)]);
  if (ranges.length === 0) return;
  queue.count('dropped', slots.length + backlog.lengthBefore(begin));
  apply(hiddenChanges(ranges));
  for (const slot of slots) window.finish(slot);
  window.skipBefore(backlog, begin);
  queue.wake();
}

export function returnHiddenOffsets(queue: Queue, backlog: PartitionBacklog, begin: number, apply: Apply): void {
  const { ranges = [], size = 0 } = backlog.hidden ?? {};
  const readable = ranges.flatMap(([first, last]): Range[] => (last >= begin ? [[Math.max(first, begin), last]] : []));
  if (readable.length === 0) return;
  apply(rangeChanges(backlog.next, readable));
  queue.totals.dropped = Math.max(0, queue.totals.dropped - size + (backlog.hidden?.size ?? 0));
  queue.changed = true;
  queue.wake();
}
