/**
 * Decides when messages move between a queue's window and its shelves. See also deferring.ts.
 *
 * Each key whose messages are held up has a shelf. If more dead letters wait for the mover than the window may hold, the
 * rest go to shelves too, one for each combination of a priority and a reason. A queue that is far over a length limit
 * removes whole pieces of its index without reading them. It drops those pieces, or shelves them if their messages are to
 * become dead letters.
 */
import { RELOCATION_LOG } from '../../model/queues/queue.ts';
import { laneOf } from './backlog.ts';
import { unshelve } from './deferring.ts';
import type { DispatchSource, Stalled } from './dispatch.ts';
import { packEntries } from './index/block.ts';
import { Page } from './index/page.ts';
import type { QueueIndex } from './index/queue-index.ts';
import type { KeyLimit } from './key-limit.ts';
import type { Queue, QueueEnvironment } from './queue.ts';
import { deadShelf, firstOf, keyShelf, type Shelves, stalledShelf, subjectOf } from './shelves.ts';
import { byPosition, type Slot } from './window.ts';

/** The size of a window from which stuck keys leave it. */
const CROWDED_SLOTS = 1_000;
/** How many messages of a key return at once. */
const KEY_RUN_MAX = 100;
const PIECES_PER_TURN = 200;

type Topics = Pick<DispatchSource, 'topicOf'>;

export function tendShelves(queue: Queue, environment: QueueEnvironment): void {
  const { window } = queue;
  if (window.counts.dead > 0 || window.shelves?.dead.length) tendDead(queue, environment);
  if (queue.settings.ordered === 'key') shelveStuckKeys(queue, environment);
  // Keys are read again after a recovery. Until then, it is not known whose turn has come.
  if (window.hasUnkeyed) return;
  if (window.keyLimit !== null) tendLimitedKeys(queue, window.keyLimit, environment);
  else if (window.shelves !== null) returnKeys(queue, window.shelves, environment);
}

/**
 * The first of a topic's messages that wait for the remote store stays in the window, where each dispatch tries it.
 * @param stalled the messages that a dispatch has passed, in their order, by the names of their shelves.
 */
export function shelveStalled(queue: Queue, stalled: Stalled, environment: QueueEnvironment & Topics): void {
  const { window } = queue;
  // An MQTT client may still acknowledge a message that it got before a recovery.
  const { sentBelow = 0 } = queue.traits;
  const mayLeave = (slot: Slot): boolean =>
    slot.entry.position >= sentBelow && window.get(slot.entry.position) === slot;
  for (const [name, slots] of stalled)
    if (!shelve(queue, [...slots].slice(1).filter(mayLeave), () => name, environment)) return;
  // An extension's pieces may have transient entries, which must not reach a shelf.
  if (queue.extension === undefined)
    for (const lane of window.backlog.lanes) shelvePieces(queue, lane, stalled, environment);
}

/** Moves the pieces at the head of a lane that have only one stalled topic, without reading them. */
function shelvePieces(queue: Queue, lane: QueueIndex, stalled: Stalled, environment: QueueEnvironment & Topics): void {
  for (const piece of lane.pieces.slice(0, PIECES_PER_TURN)) {
    const logs = piece.extents.filter(({ log }) => !(piece instanceof Page && log === RELOCATION_LOG));
    const [shelf = '', other] = new Set(logs.map(({ log }) => stalledShelf(piece.position, environment.topicOf(log))));
    if (other !== undefined || !stalled.has(shelf) || !environment.mayShelve(queue)) return;
    environment.change(queue, { type: 'spliced', ...lane.spliceOf(piece, [piece.stored()]), shelf });
    environment.change(queue, { type: 'spliced', ...lane.spliceOf(piece, []) });
    queue.wake();
  }
}

function tendLimitedKeys(queue: Queue, limit: KeyLimit<Slot>, environment: QueueEnvironment): void {
  const { shelves } = queue.window;
  for (const name of shelves?.due ?? []) limit.due.add(subjectOf(name));
  for (const key of limit.due) if (fillRoom(queue, limit, key, environment)) limit.due.delete(key);
  shelves?.due.clear();
  if (queue.window.size < Math.min(queue.windowMax / 2, CROWDED_SLOTS)) return;
  for (const load of limit.stuck) {
    const blocked = load.waiting.filter(({ state }) => state === 'blocked');
    const nameOf = ({ entry }: Slot): string => keyShelf(load.key, laneOf(entry.position));
    if (!shelve(queue, blocked, nameOf, environment, queue.isExtended)) return;
    limit.stuck.delete(load);
  }
}

/** Makes as many of a key's first messages ready as may be leased. Returns false if the window is too full for that. */
function fillRoom(queue: Queue, limit: KeyLimit<Slot>, key: string, environment: QueueEnvironment): boolean {
  const { window } = queue;
  for (let place = 0; ; ) {
    const load = limit.loadOf(key);
    const room = limit.roomOf(load);
    const shelf = limit.shelfOf(key);
    for (; place < room; place++) {
      const slot = load.waiting[place];
      if (slot === undefined || slot.entry.position > firstOf(shelf)) break;
      if (slot.state === 'ready') continue;
      window.setWaiting(slot, 'ready');
      queue.wake();
    }
    if (place >= room || shelf === undefined) return true;
    // An idle key may exceed the window by one, since the window may be full of retries that wait behind its shelf.
    const isIdle = place + load.leased + load.failed === 0;
    const space = Math.max(Number(isIdle), queue.windowMax - window.size);
    if (space === 0) return false;
    unshelve(queue, shelf, Math.min(room - place, space), environment);
    // Loading a page makes its shelf due again.
    if (!window.hasUnkeyed) return true;
    for (const slot of window.unkeyed) window.assignKey(slot, key);
  }
}

function tendDead(queue: Queue, environment: QueueEnvironment): void {
  const { window, deadMax } = queue;
  let room = deadMax - queue.refused;
  if (window.counts.dead > room || window.shelves?.dead.length) {
    const nameOf = ({ entry, reason }: Slot): string => deadShelf(entry.position, reason);
    const later = [...window.dead].filter(
      (slot) => firstOf(window.shelves?.get(nameOf(slot))) < slot.entry.position || --room < 0,
    );
    shelve(queue, later, nameOf, environment);
  }
  const next = window.shelves?.dead.lowest;
  if (next !== undefined && room > 0 && window.counts.dead <= deadMax / 2) unshelve(queue, next, room, environment);
}

/** A key's first message stays in the window, and its end makes the shelf due. */
function shelveStuckKeys(queue: Queue, environment: QueueEnvironment): void {
  const { window } = queue;
  if (window.counts.blocked === 0 || window.size < Math.min(queue.windowMax, CROWDED_SLOTS)) return;
  for (const key of window.stuckKeys ?? []) {
    const behind = window.slotsOf(key).filter(({ state }, place) => place > 0 && state === 'blocked');
    if (!shelve(queue, behind, () => keyShelf(key), environment)) return;
    window.stuckKeys?.delete(key);
  }
}

function returnKeys(queue: Queue, shelves: Shelves, environment: QueueEnvironment): void {
  const { window, settings } = queue;
  const take = (shelf: QueueIndex, key: string, countMax: number): void => {
    unshelve(queue, shelf, Math.max(1, Math.min(countMax, queue.windowMax - window.size)), environment);
    for (const slot of window.unkeyed) window.assignKey(slot, key);
  };
  const isNext = (shelf: QueueIndex, key: string): boolean =>
    firstOf(shelf) < (window.slotsOf(key)[0]?.entry.position ?? Number.POSITIVE_INFINITY);
  for (const name of shelves.due) {
    shelves.due.delete(name);
    const key = settings.ordered === 'key' ? subjectOf(name) : '';
    const shelf = shelves.get(name);
    if (key !== '' && shelf !== undefined && isNext(shelf, key)) take(shelf, key, KEY_RUN_MAX);
    window.unblock(key);
  }
  // The queue is no longer ordered or limited by key.
  const lowest = settings.ordered === 'key' ? undefined : shelves.blocked.lowest;
  if (lowest === undefined) return;
  if (settings.ordered === 'all') {
    if (isNext(lowest, '')) take(lowest, '', 1);
  } else if (window.counts.ready < KEY_RUN_MAX && window.size < queue.windowMax) take(lowest, '', KEY_RUN_MAX);
}

/**
 * Returns false if shelves cannot grow now. The queue is then woken.
 * @param takesTried messages that have had a delivery go too.
 */
function shelve(
  queue: Queue,
  slots: readonly Slot[],
  nameOf: (slot: Slot) => string,
  environment: QueueEnvironment,
  takesTried = false,
): boolean {
  const byShelf = new Map<string, Slot[]>();
  for (const slot of slots) {
    const { position, transient } = slot.entry;
    const name = nameOf(slot);
    const shelf = queue.window.shelves?.get(name);
    const isAtAnEnd = position < firstOf(shelf) || position > (shelf?.pieces.at(-1)?.last ?? 0);
    if ((slot.leaseId > 0 && !takesTried) || transient || !isAtAnEnd) continue;
    if (byShelf.get(name)?.push(slot) === undefined) byShelf.set(name, [slot]);
  }
  if (byShelf.size > 0 && !environment.mayShelve(queue)) return false;
  for (const [shelf, moved] of byShelf) {
    const entries = packEntries(
      moved.sort(byPosition).map((slot) => (slot.leaseId > 0 ? queue.window.withPast(slot) : slot.entry)),
    );
    environment.change(queue, { type: 'shelved', shelf, entries });
    queue.wake();
  }
  return true;
}
