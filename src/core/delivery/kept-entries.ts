/**
 * While a deleted topic is kept for undo, an indexed queue's entries for it wait on shelves that count nowhere. Each lane,
 * shelf and state of a slot has its own, so that whole pages move without being read, and every entry returns to where it
 * was. A page that also has entries of other topics is divided once it is loaded.
 */
import type { PartitionId, TopicId } from '../../model/ids.ts';
import { RELOCATION_LOG } from '../../model/queues/queue.ts';
import { LANE_POSITIONS, laneOf } from './backlog.ts';
import { deferredKindOf } from './deferred.ts';
import { Block, packEntries } from './index/block.ts';
import { Page, type Piece } from './index/page.ts';
import type { QueueIndex } from './index/queue-index.ts';
import type { Queue, QueueEnvironment } from './queue.ts';
import { firstOf, isHiddenShelf, keptShelf, originOfKept, topicOfKept } from './shelves.ts';
import { byPosition, type Slot } from './window.ts';

/** The kept topic of each of its partitions. */
export type KeptLogs = ReadonlyMap<PartitionId, TopicId>;
type Environment = Pick<QueueEnvironment, 'change' | 'loadHead'>;

const SLOTS_PER_RECORD = 100;
const RETURNED_PER_TURN = 20_000;

/** Takes the entries of kept topics out of a queue, which counts them as dropped. Returns a page that must be loaded for that. */
export function keepEntries(queue: Queue, logs: KeptLogs, environment: Environment): Page | undefined {
  const { window } = queue;
  const { length } = window;
  keepSlots(queue, logs, environment);
  let mixed: Page | undefined;
  for (const index of window.indexes)
    for (const piece of [...index.pieces]) {
      const topics = new Set(piece.extents.flatMap(({ log }) => (log === RELOCATION_LOG ? [] : [logs.get(log)])));
      if (![...topics].some((topic) => topic !== undefined)) continue;
      // A shelf only grows at its end, because a page of it may span any gap. Delivery cannot pass this page either.
      if (piece instanceof Page && topics.size > 1) {
        mixed ??= piece;
        break;
      }
      keepPiece(queue, index, piece, topics, logs, environment);
    }
  if (window.length < length) {
    queue.count('dropped', length - window.length);
    queue.wake();
  }
  return mixed;
}

/** A job that has ended only waits for its result to be written, and must not run again. */
function keepSlots(queue: Queue, logs: KeptLogs, environment: Environment): void {
  const { window } = queue;
  const byShelf = new Map<string, Slot[]>();
  for (const slot of [...window.slots]) {
    const topic = logs.get(slot.entry.log);
    if (topic === undefined || slot.reason === 'completed' || slot.reason === 'cancelled') continue;
    const state = slot.state === 'leased' || slot.state === 'blocked' ? 'ready' : slot.state;
    const shelf = keptShelf(topic, { state, reason: slot.reason });
    if (slot.entry.transient) window.finish(slot);
    else if (byShelf.get(shelf)?.push(slot) === undefined) byShelf.set(shelf, [slot]);
  }
  for (const [shelf, slots] of byShelf)
    for (slots.sort(byPosition); slots.length > 0; ) {
      const entries = slots.splice(0, SLOTS_PER_RECORD).map((slot) => {
        // A worker that has lost its lease to the deletion has not failed.
        const isLeased = slot.state === 'leased' && slot.until > 0;
        return window.withPast(isLeased ? { ...slot, deliveries: slot.deliveries - 1 } : slot);
      });
      environment.change(queue, { type: 'shelved', shelf, entries: packEntries(entries) });
    }
}

/** The entries reach their shelves before they leave the index, so a successor can repeat an interrupted move. */
function keepPiece(
  queue: Queue,
  index: QueueIndex,
  piece: Piece,
  topics: ReadonlySet<TopicId | undefined>,
  logs: KeptLogs,
  environment: Environment,
): void {
  const origin = index.shelf === undefined ? { lane: laneOf(piece.position) } : { shelf: index.shelf };
  const entries = piece instanceof Page ? [] : piece.entries();
  const partOf = (topic: TopicId | undefined): Piece =>
    Block.of(entries.filter(({ log, transient }) => logs.get(log) === topic && !(transient && topic !== undefined)));
  for (const topic of topics) {
    if (topic === undefined) continue;
    const part = piece instanceof Page ? piece : partOf(topic);
    const { position: first, last } = part;
    if (part.length > 0)
      environment.change(queue, {
        type: 'spliced',
        first,
        last,
        pieces: [part.stored()],
        shelf: keptShelf(topic, origin),
      });
  }
  const rest = partOf(undefined);
  environment.change(queue, { type: 'spliced', ...index.spliceOf(piece, rest.length > 0 ? [rest.stored()] : []) });
}

/** Drops the entries of the topics that are no longer kept. */
export function dropKept(queue: Queue, isReleased: (topic: TopicId) => boolean, environment: Environment): void {
  for (const shelf of queue.window.shelves?.kept.shelves ?? [])
    if (isReleased(topicOfKept(shelf.shelf as string)))
      environment.change(queue, { type: 'spliced', ...shelf.spliceOf({ position: 0, last: shelf.end }, []) });
}

/** The shelves of the deleted topics. */
export const keptShelvesOf = ({ window }: Queue): QueueIndex[] =>
  window.shelves?.kept.shelves.filter(({ shelf }) => !isHiddenShelf(shelf as string)) ?? [];

/** Returns some entries of the shelves that are due. True if more are left, which may have to wait for a page. */
export function returnEntries(queue: Queue, due: () => QueueIndex[], environment: Environment): boolean {
  const { window } = queue;
  const shelves = due();
  if (shelves.length === 0) return false;
  const { length } = window;
  // Slots come first, and the shelves that have left a lane precede it.
  const rankOf = ({ shelf }: QueueIndex): number =>
    ['state', 'shelf', 'lane'].findIndex((kind) => kind in originOfKept(shelf as string));
  for (const index of shelves.sort((a, b) => rankOf(a) - rankOf(b))) {
    const shelf = index.shelf as string;
    const head = index.peek();
    if (fitsInPlace(queue, index)) environment.change(queue, { type: 'unshelved', shelf, count: 0, isInPlace: true });
    else if (head instanceof Page) environment.loadHead(queue, head);
    else {
      const number = laneOf(firstOf(index));
      const end = window.backlog.lanes.find((lane) => laneOf(lane.end) === number)?.end ?? number * LANE_POSITIONS;
      environment.change(queue, { type: 'unshelved', shelf, count: RETURNED_PER_TURN, end });
    }
    if (!index.isEmpty) break;
  }
  if (window.length > length) {
    queue.totals.dropped = Math.max(0, queue.totals.dropped - (window.length - length));
    queue.changed = true;
    queue.wake();
  }
  return due().length > 0;
}

/**
 * Whether the entries can keep their positions. No piece may be split, and nothing may have left a lane behind its head.
 * Otherwise they join the end of their lane or shelf.
 */
function fitsInPlace({ window }: Queue, kept: QueueIndex): boolean {
  const origin = originOfKept(kept.shelf as string);
  if ('state' in origin || origin.hidden === 'numbered') return false;
  const [first, last] = [firstOf(kept), (kept.pieces.at(-1) as Piece).last];
  const home = window.indexAt(origin);
  if ((home?.pieces[home.placeOf(first)]?.position ?? Number.POSITIVE_INFINITY) <= last) return false;
  if ('shelf' in origin) return true;
  const isLater = (position: number): boolean => laneOf(position) === origin.lane && position >= first;
  const isAhead = ({ shelf, pieces }: QueueIndex): boolean =>
    pieces.some((piece) => {
      if (deferredKindOf(shelf) === undefined) return isLater(piece.last);
      // Only these return to the positions that they had.
      if (deferredKindOf(shelf) !== 'returning') return false;
      return piece instanceof Page || piece.entries().some(({ past }) => isLater(past?.home ?? 0));
    });
  return ![...window.slots].some(({ entry }) => isLater(entry.position)) && !window.shelves?.all.some(isAhead);
}
