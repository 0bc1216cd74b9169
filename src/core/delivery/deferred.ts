/**
 * Messages that cannot be delivered for a while are deferred to shelves whose positions only number their arrivals. So
 * any message can join any of them, with its attempts so far. The names are part of the storage format.
 *
 * The shelves for due times form a hierarchical timing wheel. A message goes to a coarse shelf if its time is far away.
 * When the period of a shelf begins, its messages go to finer ones, and finally back to the queue.
 *
 * - `w/TIME` holds delayed jobs, and `b/TIME` messages that wait for a retry. `TIME` is the start of the shelf's
 *   period.
 * - `f/POSITION` holds the job that waits behind the running job at that position.
 * - `nLANE/NAME` holds jobs that wait for a worker that handles their name. `LANE` stands for their priority, and
 *   `NAME` is a digest of the name. A shelf without `NAME` holds messages whose wait has ended.
 */
import type { IndexEntry, Past } from './index/entry.ts';

/** Above the positions of all lanes. */
export const DEFERRED_START = 2 ** 52;

/** `following`: a job that waits for the end of a running one. `returning`: it waits for a worker, or for room. */
export type DeferredKind = 'delayed' | 'retrying' | 'following' | 'returning';

const KINDS: Readonly<Record<string, DeferredKind>> = { w: 'delayed', b: 'retrying', f: 'following', n: 'returning' };
const WHEELS = { delayed: 'w/', dated: 'w@', retrying: 'b/' } as const;

/** A message is released at most this much after its due time. */
const TICK_MS = 8;
/** The shelves on each level of the wheel. */
const SPOKES = 16;

export type DeferredEntry = IndexEntry & { readonly past: Past };

export const deferredKindOf = (shelf: string | undefined): DeferredKind | undefined => KINDS[shelf?.charAt(0) ?? ''];

/** @param name the digest of a job's name. Without one, any consumer takes the messages. */
export const returningShelf = (lane: number, name = ''): string => `n${lane}/${name}`;
/** Its period has passed, so its messages go to the end of their lanes at once. */
export const DUE_SHELF = `${WHEELS.delayed}0`;
export const followerShelf = (position: number): string => `f/${position}`;

/** The lane of a returning shelf. */
export const laneOfShelf = (shelf: string): number => Number.parseInt(shelf.slice(1), 10);
/** When the period of a timed shelf begins, or the position of the job that a follower waits for. */
export const numberOfShelf = (shelf: string): number => Number(shelf.slice(2));

/** Jobs that wait for a date have a wheel of their own, which steps of the clock do not shift. */
export const isDatedShelf = (shelf: string | undefined): boolean => shelf?.startsWith(WHEELS.dated) === true;

/** Undefined if the time has come. */
export function timedShelf(wheel: keyof typeof WHEELS, dueAt: number, now: number): string | undefined {
  if (dueAt <= now) return undefined;
  const due = Math.ceil(dueAt / TICK_MS);
  const present = Math.floor(now / TICK_MS);
  let width = 1;
  while (Math.floor(due / (width * SPOKES)) !== Math.floor(present / (width * SPOKES))) width *= SPOKES;
  return `${WHEELS[wheel]}${Math.floor(due / width) * width * TICK_MS}`;
}

/** The past of a message that has had no delivery. */
export const untried = (home: number, dueAt: number): Past => ({
  home,
  dueAt,
  deliveries: 0,
  stalls: 0,
  leaseId: 0,
  error: '',
  history: '',
});

export function withoutPast({ past: _, ...entry }: IndexEntry, position: number): IndexEntry {
  return { ...entry, position };
}
