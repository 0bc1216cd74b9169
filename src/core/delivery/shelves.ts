/**
 * A shelf is an index of messages that have left the backlog, but would only fill the window: those behind a parked or
 * delayed message of their key or beyond its concurrency limit, those behind a message that waits for a failing remote
 * store, and dead letters that wait to be moved. Unlike slots, shelves can be spilled. deferred.ts has further kinds.
 */
import type { TopicId } from '../../model/ids.ts';
import { laneOf } from './backlog.ts';
import { deferredKindOf, isDatedShelf, numberOfShelf } from './deferred.ts';
import { type IndexTotals, QueueIndex } from './index/queue-index.ts';

/** The names are part of the storage format. Positions must ascend, so each lane has its own shelves. */
export const keyShelf = (key: string, lane = 0): string => `k${lane || ''}/${key}`;
export const deadShelf = (position: number, reason: string): string => `d${laneOf(position)}/${reason}`;
export const stalledShelf = (position: number, topic: TopicId | undefined): string => `s${laneOf(position)}/${topic}`;
export const isStalledShelf = (name: string): boolean => name.startsWith('s');
export const isDeadShelf = (name: string): boolean => name.startsWith('d');
/** The key or the reason. */
export const subjectOf = (name: string): string => name.slice(name.indexOf('/') + 1);

/** Where the entries of a kept topic were. See kept-entries.ts, and hidden-entries.ts for those that are `hidden`. */
export type KeptOrigin = (
  | { readonly lane: number }
  | { readonly shelf: string }
  | { readonly state: 'ready' | 'delayed' | 'parked' | 'dead'; readonly reason: string }
) & { readonly hidden?: 'placed' | 'numbered' };

export const keptShelf = (topic: TopicId, origin: KeptOrigin): string => `t${topic}/${JSON.stringify(origin)}`;
export const isKeptShelf = (name: string | undefined): boolean => name?.startsWith('t') === true;
export const topicOfKept = (name: string): TopicId => Number.parseInt(name.slice(1), 10) as TopicId;
export const originOfKept = (name: string): KeptOrigin => JSON.parse(subjectOf(name));
export const isHiddenShelf = (name: string): boolean => originOfKept(name).hidden !== undefined;

export const firstOf = (shelf: QueueIndex | undefined): number => shelf?.peek()?.position ?? Number.POSITIVE_INFINITY;

/** Each shelf comes with the start of its period, and the earliest is first. */
export type TimedShelves = Readonly<Record<'delays' | 'dates', readonly (readonly [number, QueueIndex])[]>>;

export class ShelfSet implements IndexTotals {
  length = 0;
  bytes = 0;
  memoryBytes = 0;
  readonly byName = new Map<string, QueueIndex>();

  get shelves(): QueueIndex[] {
    return [...this.byName.values()];
  }

  get lowest(): QueueIndex | undefined {
    let lowest: QueueIndex | undefined;
    for (const shelf of this.byName.values()) if (firstOf(shelf) < firstOf(lowest)) lowest = shelf;
    return lowest;
  }
}

export class Shelves {
  readonly blocked = new ShelfSet();
  readonly dead = new ShelfSet();
  readonly delayed = new ShelfSet();
  readonly retrying = new ShelfSet();
  readonly following = new ShelfSet();
  readonly returning = new ShelfSet();
  readonly stalled = new ShelfSet();
  /** The entries of deleted topics and hidden records that are kept for undo. They are in none of the sums and lists. */
  readonly kept = new ShelfSet();
  /** The shelves of keys whose turn may have come, or that have gone. */
  readonly due = new Set<string>();
  readonly #sets = [this.blocked, this.dead, this.delayed, this.retrying, this.following, this.returning, this.stalled];
  /** Null after a timed shelf has come or gone. */
  #timed: TimedShelves | null = null;

  get count(): number {
    return this.#sets.reduce((sum, { byName }) => sum + byName.size, this.kept.byName.size);
  }

  get all(): QueueIndex[] {
    return this.#sets.flatMap(({ shelves }) => shelves);
  }

  /** The sets whose messages count as ready. */
  get waiting(): readonly ShelfSet[] {
    return [this.blocked, this.following, this.returning, this.stalled];
  }

  sum(field: keyof IndexTotals, sets: readonly ShelfSet[] = this.#sets): number {
    return sets.reduce((sum, set) => sum + set[field], 0);
  }

  /** The shelves that wait for the end of a delay, and those that wait for a date. */
  get timed(): TimedShelves {
    if (this.#timed !== null) return this.#timed;
    const all = [...this.delayed.byName, ...this.retrying.byName]
      .map(([name, shelf]) => [numberOfShelf(name), shelf] as const)
      .sort(([one], [other]) => one - other);
    this.#timed = {
      delays: all.filter(([, { shelf }]) => !isDatedShelf(shelf)),
      dates: all.filter(([, { shelf }]) => isDatedShelf(shelf)),
    };
    return this.#timed;
  }

  get(name: string): QueueIndex | undefined {
    return this.#setOf(name).byName.get(name);
  }

  /** A shelf exists while it has entries. */
  change(name: string, change: (shelf: QueueIndex) => void): void {
    const set = this.#setOf(name);
    const shelf = set.byName.get(name) ?? new QueueIndex(0, set, name);
    const wasEmpty = shelf.isEmpty;
    change(shelf);
    if (wasEmpty !== shelf.isEmpty && (set === this.delayed || set === this.retrying)) this.#timed = null;
    if (shelf.isEmpty) set.byName.delete(name);
    else set.byName.set(name, shelf);
    if (set === this.blocked) this.due.add(name);
  }

  /** @param key is empty in a queue that has become fully ordered. */
  hasBefore(position: number, key: string): boolean {
    const { blocked } = this;
    return blocked.length > 0 && firstOf(key === '' ? blocked.lowest : blocked.byName.get(keyShelf(key))) < position;
  }

  #setOf(name: string): ShelfSet {
    if (isKeptShelf(name)) return this.kept;
    if (isStalledShelf(name)) return this.stalled;
    return this[deferredKindOf(name) ?? (isDeadShelf(name) ? 'dead' : 'blocked')];
  }
}
