/** Decides when messages move between a queue's window and the shelves of deferred.ts. */

import { laneOf } from './backlog.ts';
import { type DeferredEntry, numberOfShelf, returningShelf, timedShelf } from './deferred.ts';
import { packEntries } from './index/block.ts';
import { Page } from './index/page.ts';
import type { QueueIndex } from './index/queue-index.ts';
import { creditOf, type Queue, type QueueEnvironment } from './queue.ts';
import type { TimedShelves } from './shelves.ts';
import { byPosition, type Slot } from './window.ts';

/** More messages than this leave the window if they wait for a retry, or for a worker that knows their name. */
const RETRYING_MAX = 250;
const PASSED_MAX = 100;
/** Jobs of further names stay in the window. Each priority of a name counts. */
export const NAME_SHELVES_MAX = 1_000;
/** What one turn defers, and what it takes from one shelf. Error texts make entries large. */
const SLOTS_PER_TURN = 500;
const SLOTS_PER_RECORD = 100;
const RELEASED_PER_TURN = 2_000;
/** A date that only a pending step back delays is checked this often, because the clock may return. */
const PENDING_STEP_POLL_MS = 250;
const NEVER = Number.POSITIVE_INFINITY;

/** Releases the messages whose wait has ended. Returns when to call again, in Unix ms. */
export function releaseDue(queue: Queue, environment: QueueEnvironment): number {
  const { window } = queue;
  const { shelves } = window;
  if (shelves === null || queue.remains !== undefined) return NEVER;
  const now = environment.now - window.shiftMs;
  const release = (shelf: QueueIndex, time = now): void => unshelve(queue, shelf, RELEASED_PER_TURN, environment, time);
  for (const [name, shelf] of shelves.following.length > 0 ? [...shelves.following.byName] : []) {
    const leader = window.get(numberOfShelf(name));
    if (leader?.state === 'leased') continue;
    if (leader !== undefined) queue.supersede(leader);
    release(shelf);
  }
  const advance = (kind: keyof TimedShelves, time: number): number => {
    // This does not wait for the spiller, which would spill the loaded pages again. It only moves entries that are in memory.
    for (const [start, shelf] of shelves.timed[kind]) {
      if (start > time) break;
      release(shelf, time);
    }
    // A shelf that is still due waits for a page, which wakes the queue.
    return shelves.timed[kind].find(([start]) => start > time)?.[0] ?? NEVER;
  };
  const nextDelayAt = advance('delays', now) + window.shiftMs;
  if (shelves.timed.dates.length === 0) return nextDelayAt;
  const nextDate = advance('dates', environment.now - environment.dateLagMs);
  return Math.min(nextDelayAt, nextDate > environment.now ? nextDate : environment.now + PENDING_STEP_POLL_MS);
}

/** @param now is given for the shelves whose messages do not return to the window. */
export function unshelve(
  queue: Queue,
  shelf: QueueIndex,
  count: number,
  environment: QueueEnvironment,
  now?: number,
): void {
  const head = shelf.peek();
  if (head instanceof Page) environment.loadHead(queue, head);
  else {
    const time = now !== undefined && { now };
    environment.change(queue, { type: 'unshelved', shelf: shelf.shelf as string, count, ...time });
    queue.wake();
  }
}

/**
 * Makes room in the window. In an ordered queue, a message stays there to hold back its key.
 * @param passed the ready jobs that a worker has left, because it does not know their names.
 */
export function deferWaiting(queue: Queue, passed: ReadonlySet<Slot> | null, environment: QueueEnvironment): void {
  const { window } = queue;
  if (window.counts.delayed === 0 && passed === null) return;
  if (queue.extension !== undefined || queue.settings.ordered !== 'none') return;
  const room = environment.isFullFor(queue) ? 0 : Math.floor(queue.windowMax / 4);
  const moves: [Slot, string][] = [];
  const now = environment.now - window.shiftMs;
  if (window.counts.delayed > Math.min(RETRYING_MAX, room))
    for (const slot of window.slots) {
      const shelf = slot.state === 'delayed' ? timedShelf('retrying', slot.until - window.shiftMs, now) : undefined;
      if (shelf !== undefined && moves.push([slot, shelf]) === SLOTS_PER_TURN) break;
    }
  // A length limit drops the head of the backlog, and would spare shelved jobs at the expense of the others.
  if (passed !== null && passed.size > Math.min(PASSED_MAX, room) && !queue.dropsExcess) {
    const names = new Set(window.shelves?.returning.byName.keys());
    const takers = queue.activeConsumers().filter((consumer) => creditOf(consumer) > 0);
    for (const slot of [...passed].sort(byPosition)) {
      // It would only be fetched back, and its worker's turn might never come.
      if (takers.some((consumer) => consumer.names?.has(slot.name as string) !== false)) continue;
      const shelf = returningShelf(laneOf(slot.entry.position), slot.name);
      if (window.get(slot.entry.position) !== slot || slot.state !== 'ready') continue;
      // A job that has returned from its shelf would go behind the later ones there.
      const head = window.shelves?.get(shelf)?.peek();
      if (!(head instanceof Page) && slot.entry.position < (head?.past?.home ?? 0) && window.size < 2 * room) continue;
      if (!names.has(shelf) && names.size >= NAME_SHELVES_MAX) continue;
      names.add(shelf);
      if (moves.push([slot, shelf]) >= 3 * SLOTS_PER_TURN) break;
    }
  }
  if (moves.length === 0) return;
  queue.extend();
  if (environment.mayShelve(queue)) move(queue, moves, environment);
}

function move(queue: Queue, moves: readonly (readonly [Slot, string])[], environment: QueueEnvironment): void {
  const { window } = queue;
  const byShelf = new Map<string, Slot[]>();
  for (const [slot, shelf] of moves) if (byShelf.get(shelf)?.push(slot) === undefined) byShelf.set(shelf, [slot]);
  for (const [shelf, slots] of byShelf)
    while (slots.length > 0) {
      const entries = slots
        .splice(0, SLOTS_PER_RECORD)
        .map((slot, index): DeferredEntry => ({ ...window.withPast(slot), position: window.deferredEnd + index }));
      environment.change(queue, { type: 'shelved', shelf, entries: packEntries(entries) });
    }
  queue.wake();
}
