/** Decides when messages move between a queue's window and its shelves. Only those that were never delivered do. */
import { packEntries } from './index/block.ts';
import { Page } from './index/page.ts';
import type { QueueIndex } from './index/queue-index.ts';
import type { Queue, QueueEnvironment } from './queue.ts';
import { deadShelf, firstOf, keyShelf, type Shelves, subjectOf } from './shelves.ts';
import { byPosition, type Slot } from './window.ts';

/** The size of a window from which stuck keys leave it. */
const CROWDED_SLOTS = 1_000;
/** How many messages of a key return at once. */
const KEY_RUN_MAX = 100;

export function tendShelves(queue: Queue, environment: QueueEnvironment): void {
  const { window } = queue;
  if (window.counts.dead > 0 || window.shelves?.dead.length) tendDead(queue, environment);
  if (queue.settings.ordered === 'key') shelveStuckKeys(queue, environment);
  // Keys are read again after a recovery. Until then, it is not known whose turn has come.
  if (window.shelves !== null && !window.hasUnkeyed) returnKeys(queue, window.shelves, environment);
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
  // The queue is no longer ordered by key.
  const lowest = settings.ordered === 'key' ? undefined : shelves.blocked.lowest;
  if (lowest === undefined) return;
  if (settings.ordered === 'all') {
    if (isNext(lowest, '')) take(lowest, '', 1);
  } else if (window.counts.ready < KEY_RUN_MAX && window.size < queue.windowMax) take(lowest, '', KEY_RUN_MAX);
}

/** Returns false if shelves cannot grow now. The queue is then woken. */
function shelve(
  queue: Queue,
  slots: readonly Slot[],
  nameOf: (slot: Slot) => string,
  environment: QueueEnvironment,
): boolean {
  const byShelf = new Map<string, Slot[]>();
  for (const slot of slots) {
    const { position, transient } = slot.entry;
    const name = nameOf(slot);
    const shelf = queue.window.shelves?.get(name);
    const isAtAnEnd = position < firstOf(shelf) || position > (shelf?.pieces.at(-1)?.last ?? 0);
    if (slot.leaseId > 0 || transient || !isAtAnEnd) continue;
    if (byShelf.get(name)?.push(slot) === undefined) byShelf.set(name, [slot]);
  }
  if (byShelf.size > 0 && !environment.mayShelve(queue)) return false;
  for (const [shelf, moved] of byShelf) {
    const entries = packEntries(moved.sort(byPosition).map(({ entry }) => entry));
    environment.change(queue, { type: 'shelved', shelf, entries });
    queue.wake();
  }
  return true;
}

function unshelve(queue: Queue, shelf: QueueIndex, count: number, environment: QueueEnvironment): void {
  const head = shelf.peek();
  if (head instanceof Page) environment.loadHead(queue, head);
  else {
    environment.change(queue, { type: 'unshelved', shelf: shelf.shelf as string, count });
    queue.wake();
  }
}
