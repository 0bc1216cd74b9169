/** The delivery window of a queue, and the records that store it. */

import { assert } from '../../base/assert.ts';
import { chunks } from '../../base/collections.ts';
import type { RecordOrigin } from '../../model/components/plugins.ts';
import { type DeadLetterReason, type QueueSettings, RELOCATION_LOG } from '../../model/queues/queue.ts';
import { type Backlog, type EntrySink, LANE_POSITIONS, laneOf, type PartitionBacklog } from './backlog.ts';
import {
  DEFERRED_START,
  type DeferredEntry,
  deferredKindOf,
  isDatedShelf,
  returningShelf,
  timedShelf,
  withoutPast,
} from './deferred.ts';
import { Block, packEntries, unpackEntries } from './index/block.ts';
import { addUsage, type IndexEntry, isInRange, type LogRange, type LogUsage, type Rewrite } from './index/entry.ts';
import { Page } from './index/page.ts';
import type { QueueIndex, Splice } from './index/queue-index.ts';
import { KeyLimit } from './key-limit.ts';
import { mergeByPosition, popPosition, pushPosition } from './position-heap.ts';
import type { Range } from './range-set.ts';
import {
  firstOf,
  isDeadShelf,
  isKeptShelf,
  type KeptOrigin,
  keyShelf,
  originOfKept,
  Shelves,
  subjectOf,
} from './shelves.ts';

/** `blocked`: behind an earlier message with the same key. `dead`: waiting to be moved to the dead-letter topic. */
export type SlotState = 'ready' | 'blocked' | 'leased' | 'delayed' | 'parked' | 'dead';

/** Why a message is copied to another topic. Only job queues copy the last two. */
export type Ending = DeadLetterReason | 'completed' | 'cancelled';

export interface Slot {
  entry: IndexEntry;
  state: SlotState;
  deliveries: number;
  leaseId: number;
  /** The end of a timed lease or retry delay, in Unix ms; otherwise 0. */
  until: number;
  owner: string;
  /** The client behind the owner. Not logged. */
  holder: RecordOrigin | undefined;
  /** Why it is dead, or parked as a refused dead letter. A leased message that is `cancelled` only waits for its lease to end. */
  reason: Ending | '';
  error: string;
  /** See attempt-history.ts. */
  history: string;
  /** Of a dead job. */
  report: Uint8Array | null;
  /** The ordering key, once it is known. */
  key: string | null;
  /** The leases that have ended unsettled, unless no handler had begun. The first `stallsMax` do not count as deliveries. */
  stalls: number;
  /** Of a leased message: how many such leases its worker allows, or {@link NOT_BEGUN}. */
  stallsMax: number;
  /** The digest of a job's name, once a worker with certain names has needed it. */
  name?: string;
}

/** See suspects.ts. */
export interface LeasedSuspect {
  readonly slot: Slot;
  readonly quietMs: number;
  /** The end of its quiet time, in Unix ms. */
  readonly until: number;
}

/** By slot: the lease that a RocketMQ consumer has renewed in order to retry the message later, so it does not work on it. */
export const postponedLeases = new WeakMap<Slot, number>();

/** The worker reports when a handler begins, and has not done so for this lease. */
export const NOT_BEGUN = -1;

type LoggedState = [
  state: SlotState,
  deliveries: number,
  leaseId: number,
  until: number,
  owner: string,
  reason: Slot['reason'],
  error: string,
  history?: string,
  report?: Uint8Array | null,
  stalls?: number,
  stallsMax?: number,
];

/** Part of the storage format. The fields are applied in this order. */
export interface WindowChange {
  /** Packed entries for the backlog and, in snapshots, for the window. */
  readonly added?: Uint8Array;
  readonly slots?: Uint8Array;
  /** Packed entries for the shelves of deferred.ts. The name is part of the storage format. */
  readonly aside?: readonly (readonly [shelf: string, entries: Uint8Array])[];
  /** In snapshots: the next position of each lane. */
  readonly ends?: readonly number[];
  /** Finished offsets of a partition queue, which the window has not reached. */
  readonly holes?: readonly number[];
  /** Offsets of a partition queue that are unfinished again, and the offset up to which its window had reached then. */
  readonly returned?: readonly [next: number, ranges: readonly Range[]];
  /** Offsets of a partition queue that return if their hidden records do. */
  readonly hidden?: readonly Range[];
  readonly finished?: readonly Range[];
  readonly states?: readonly [...Range, LoggedState][];
}

/** Part of the storage format. These are logged when they happen, after a checkpoint. */
export type IndexChange =
  | ({ readonly type: 'spliced' } & Splice)
  /** Packed entries of the window go before or after those of a shelf. */
  | { readonly type: 'shelved'; readonly shelf: string; readonly entries: Uint8Array }
  /** The first entries of a shelf return, as far as they are in memory. With `now`, they go on by their due times. */
  | {
      readonly type: 'unshelved';
      readonly shelf: string;
      readonly count: number;
      readonly now?: number;
      /** For a kept topic's shelf: all its entries return to their positions, or those that return go to the lane's `end`. */
      readonly isInPlace?: true;
      readonly end?: number;
    };

/** For a planned move: an emptied lane, one of its pieces, or packed entries of the window. */
export type WindowNote = Pick<QueueIndex, 'end' | 'recoveredEnd'> | Splice | { readonly slots: Uint8Array };

/** Only the window itself blocks a message, in place of making it ready. */
function mayBecome(from: SlotState, to: SlotState): boolean {
  if (to === 'leased') return from === 'ready' || from === 'blocked' || from === 'leased';
  if (to === 'delayed') return from === 'leased' || from === 'delayed';
  if (to === 'parked') return from === 'leased' || from === 'dead';
  return to === 'ready' || (to === 'dead' && from !== 'dead');
}

const SLOT_BYTES = 410;
const HOLE_BYTES = 50;
const RANGE_BYTES = 90;
/** What a slot adds in an ordered queue. */
const KEY_BYTES = 150;
/** What a slot adds with a limit per key, if no other has its key, and the heap of an empty {@link KeyLimit}. */
const KEY_LOAD_BYTES = 300;
const KEY_LIMIT_BYTES = 1_000;
/** What a slot adds to the index by offset, and the size of a window below which a walk is as cheap. */
const OFFSET_BYTES = 110;
const INDEXED_SIZE_MIN = 256;
/** Heap of the empty collections for slots, for keys and for shelves. */
const SLOTS_BYTES = 330;
const ORDER_BYTES = 460;
const SHELVES_BYTES = 1_900;
/** Heap of a lane or shelf without its pieces. */
const INDEX_BYTES = 200;
const SLOTS_PER_RECORD = 1_000;
const RANGES_PER_RECORD = 100_000;
const NO_SLOTS: readonly Slot[] = [];
export const byPosition = (a: Slot, b: Slot): number => a.entry.position - b.entry.position;

/**
 * Stores where each unfinished message of a queue is: in the backlog, in a slot of the window, or on a shelf. A
 * position that is in none of them is finished, so one stuck message ahead of millions of acked ones costs one slot.
 * The window keeps the counts, the order of keys and the changes to log. The policy is elsewhere: `Queue` decides on
 * acks, retries and expiry, `Dispatch` on leases, and shelving.ts and deferring.ts on shelves.
 *
 * `add` appends a message to the backlog. `reach` takes the backlog up to a position into the window, as `ready` slots.
 * `transition` changes a slot's state, as far as `mayBecome` allows, and `finish` removes the slot. In an ordered
 * queue, the window itself makes a slot `blocked` in place of `ready` while an earlier message of its key is
 * unfinished.
 *
 * These changes take effect at once, and `takeChanges` collects them for the next checkpoint. A snapshot may be taken
 * in between, so `apply`, which replays them, is idempotent. Keys, blocking and leases without a timeout are not
 * logged, so such slots are `ready` after a replay. An {@link IndexChange}, such as a move to a shelf, is a record of
 * its own, which `applyToIndex` applies both live and in a replay.
 *
 * Invariants:
 * - A message with a slot has left the backlog. Slots normally precede the backlog of their lane, but one that was kept
 *   for undo can lie behind entries that were spilled.
 * - `counts`, `readyBytes`, `reportBytes` and `dead` agree with the slots. A slot's state therefore changes only in
 *   `#setState`, and its error and report only in `setError` and `setReport`.
 * - `firstReady` finds every ready slot, except for those that the present round of dispatch has passed.
 * - Only leased and delayed slots have a deadline (`until`), and every delayed slot has one.
 * - Only a keyed queue has blocked slots. In an ordered queue, a key's slots are sorted by position, and only the first
 *   can be ready. The first is blocked only until the key's earlier messages have returned from their shelf.
 * - A finished slot never changes again, and its state is not logged.
 */
export class DeliveryWindow implements EntrySink {
  readonly backlog: Backlog;
  /** The number of slots in each state. */
  readonly counts: Record<SlotState, number> = { ready: 0, blocked: 0, leased: 0, delayed: 0, parked: 0, dead: 0 };
  /** Bytes of the ready and blocked slots. */
  readyBytes = 0;
  reportBytes = 0;
  /** When to call {@link takeDue}. No lease or delay ends earlier, except by up to 1 ms for each 1,000 slots. */
  nextDeadline = Number.POSITIVE_INFINITY;
  /** Collections are created on demand, because most queues are idle. */
  shelves: Shelves | null = null;
  /** The keys that may have slots behind a parked, delayed or shelved message. */
  stuckKeys: Set<string> | null = null;
  keyLimit: KeyLimit<Slot> | null = null;
  /** The position of the next deferred message. */
  deferredEnd = DEFERRED_START;
  /** How far steps of the clock have moved the due times of the deferred messages. */
  shiftMs = 0;
  /** The ready slots that {@link firstReady} leaves out until {@link endPassing}. */
  #passed: Set<number> | null = null;
  #slots: Map<number, Slot> | null = null;
  /** No slot has a lower position. */
  #first = 0;
  /** The slots by the offsets of their records, from the first search of a large window until it has shrunk. */
  #byOffset: Map<number, Slot[]> | null = null;
  #dead: Set<Slot> | null = null;
  /** The changes since the last checkpoint. */
  #unlogged: {
    added: Block;
    finished: Range[];
    changed: Set<Slot> | null;
    holes?: number[];
    deferred?: Map<string, Block>;
  } | null = null;
  /** A heap of the ready slots' positions. It may also hold positions that are no longer ready. */
  readonly #ready: number[] = [];
  /** Only in an ordered queue: the slots whose keys have yet to be read, and the slots of each key. */
  #order: { readonly unkeyed: Set<Slot>; readonly byKey: Map<string, Slot[]> } | null;
  readonly #logged: boolean;
  #errorChars = 0;
  /** Whether the queue has had entries that a replay leaves out, which {@link handOver} must then describe. */
  #hadTransient = false;

  constructor(backlog: Backlog, ordered: boolean, logged: boolean) {
    this.backlog = backlog;
    this.#order = ordered ? { unkeyed: new Set(), byKey: new Map() } : null;
    this.#logged = logged;
  }

  get size(): number {
    return this.#slots?.size ?? 0;
  }

  /** The unfinished messages, except for the backlog of a partition queue. */
  get length(): number {
    const { size, backlog, shelves } = this;
    return size + backlog.length + (shelves?.sum('length') ?? 0);
  }

  /** The memory that spilling does not free. */
  get memoryBytes(): number {
    const furtherIndexes = Math.max(0, this.backlog.lanes.length - 1) + (this.shelves?.count ?? 0);
    const slotBytes = SLOT_BYTES + (this.#byOffset === null ? 0 : OFFSET_BYTES);
    const slots = this.size === 0 ? 0 : SLOTS_BYTES + this.size * slotBytes + 2 * this.#errorChars + this.reportBytes;
    const { backlog } = this;
    const holes = backlog.indexed
      ? 0
      : HOLE_BYTES * (backlog.holes?.size ?? 0) +
        RANGE_BYTES * ((backlog.returned?.ranges.length ?? 0) + (backlog.hidden?.ranges.length ?? 0));
    const keys = this.#order === null ? 0 : ORDER_BYTES + this.size * KEY_BYTES;
    const loads = this.keyLimit === null ? 0 : KEY_LIMIT_BYTES + this.size * KEY_LOAD_BYTES;
    return slots + holes + keys + loads + (this.shelves === null ? 0 : SHELVES_BYTES) + furtherIndexes * INDEX_BYTES;
  }

  get indexBytes(): number {
    const { backlog, shelves } = this;
    return backlog.memoryBytes + (shelves === null ? 0 : shelves.sum('memoryBytes') + shelves.kept.memoryBytes);
  }

  /** The lanes, and then the shelves. */
  get indexes(): readonly QueueIndex[] {
    return this.shelves === null ? this.backlog.lanes : [...this.backlog.lanes, ...this.shelves.all];
  }

  /** Also those of deleted topics that are kept for undo. */
  get storedIndexes(): readonly QueueIndex[] {
    return this.shelves?.kept.length ? [...this.indexes, ...this.shelves.kept.shelves] : this.indexes;
  }

  indexAt(origin: Exclude<KeptOrigin, { readonly state: unknown }>): QueueIndex | undefined {
    return 'lane' in origin ? this.#laneAt(origin.lane * LANE_POSITIONS) : this.shelves?.get(origin.shelf);
  }

  indexOf({ shelf, position }: Page): QueueIndex | undefined {
    return shelf === undefined ? this.#laneAt(position) : this.shelves?.get(shelf);
  }

  #laneAt(position: number): QueueIndex | undefined {
    return this.backlog.indexed ? this.backlog.lane(laneOf(position)) : undefined;
  }

  get hasChanges(): boolean {
    return this.#unlogged !== null;
  }

  get slots(): Iterable<Slot> {
    return this.#slots?.values() ?? NO_SLOTS;
  }

  /** The lowest position of a slot. It is usually just behind the previous one. */
  get firstPosition(): number {
    const slots = this.#slots;
    if (!slots?.size) return Number.POSITIVE_INFINITY;
    for (let probes = slots.size; probes > 0; probes--, this.#first++) if (slots.has(this.#first)) return this.#first;
    this.#first = Number.POSITIVE_INFINITY;
    for (const position of slots.keys()) this.#first = Math.min(this.#first, position);
    return this.#first;
  }

  /** Includes the slots whose records have these distinct offsets, in any log. */
  slotsAt(offsets: readonly number[]): Iterable<Slot> {
    if (this.#byOffset === null) {
      if (this.size < INDEXED_SIZE_MIN) return this.slots;
      this.#byOffset = new Map();
      for (const slot of this.slots) this.#indexByOffset(slot);
    }
    return offsets.flatMap((offset) => this.#byOffset?.get(offset) ?? NO_SLOTS);
  }

  #indexByOffset(slot: Slot): void {
    const { logOffset } = slot.entry;
    this.#byOffset?.set(logOffset, this.#byOffset.get(logOffset)?.concat(slot) ?? [slot]);
  }

  #unindexByOffset(slot: Slot): void {
    const { logOffset } = slot.entry;
    const same = this.#byOffset?.get(logOffset);
    if (same === undefined) return;
    if (this.size < INDEXED_SIZE_MIN / 2) this.#byOffset = null;
    else if (same.length === 1) this.#byOffset?.delete(logOffset);
    else same.splice(same.indexOf(slot), 1);
  }

  /** In the order in which they died. */
  get dead(): Iterable<Slot> {
    return this.#dead ?? NO_SLOTS;
  }

  /** Whether the queue is ordered, or has a limit per key. */
  get isKeyed(): boolean {
    return this.#order !== null || this.keyLimit !== null;
  }

  /** A keyed queue must pass these to {@link assignKey} before it delivers anything. */
  get unkeyed(): Iterable<Slot> {
    return (this.#order ?? this.keyLimit)?.unkeyed ?? NO_SLOTS;
  }

  get hasUnkeyed(): boolean {
    return ((this.#order ?? this.keyLimit)?.unkeyed.size ?? 0) > 0;
  }

  /** In the order of their delivery. */
  slotsOf(key: string): readonly Slot[] {
    return this.#order?.byKey.get(key) ?? NO_SLOTS;
  }

  get(position: number): Slot | undefined {
    return this.#slots?.get(position);
  }

  /** Undefined if the message is finished. A page may have it. */
  find(position: number): { readonly entry: IndexEntry | Page; readonly index?: QueueIndex } | undefined {
    const { backlog } = this;
    const slot = this.get(position);
    if (slot !== undefined) return slot;
    if (!backlog.indexed && backlog.has(position)) return { entry: backlog.entryAt(position) };
    for (const index of this.indexes) {
      const [entry] = firstOf(index) <= position ? index.from(position) : [];
      if (entry !== undefined && entry.position <= position) return { entry, index };
    }
    return undefined;
  }

  firstReady(): Slot | undefined {
    for (; this.#ready.length > 0; popPosition(this.#ready)) {
      const slot = this.get(this.#ready[0] as number);
      if (slot?.state === 'ready' && !this.#passed?.has(slot.entry.position)) return slot;
    }
    return undefined;
  }

  /** Skips a ready slot that the present consumer cannot take. */
  pass({ entry }: Slot): void {
    this.#passed = (this.#passed ?? new Set<number>()).add(entry.position);
  }

  isPassed({ entry }: Slot): boolean {
    return this.#passed?.has(entry.position) === true;
  }

  endPassing(): void {
    for (const position of this.#passed ?? []) pushPosition(this.#ready, position);
    this.#passed = null;
  }

  /** The lowest offset that a partition queue has deferred. */
  get deferredFrom(): number {
    const { backlog, shelves } = this;
    const usage = { lowest: Number.POSITIVE_INFINITY, bytes: 0 };
    for (const shelf of shelves?.all ?? [])
      if (!backlog.indexed && deferredKindOf(shelf.shelf))
        shelf.measure({ log: backlog.log, before: Number.POSITIVE_INFINITY }, usage);
    return usage.lowest;
  }

  /** When the wait of an entry on a timed shelf ends, in Unix ms. */
  dueTimeOf({ past }: IndexEntry, shelf: string | undefined): number {
    return (past?.dueAt ?? 0) + (isDatedShelf(shelf) ? 0 : this.shiftMs);
  }

  /** The entry with which a slot can leave the window, and return as it is now. */
  withPast({ entry, until, deliveries, stalls, leaseId, error, history }: Slot): DeferredEntry {
    const dueAt = until === 0 ? 0 : Math.ceil(until - this.shiftMs);
    return { ...entry, past: { home: entry.position, dueAt, deliveries, stalls, leaseId, error, history } };
  }

  /**
   * The unfinished messages from a position on, in order. By default all but the delayed jobs.
   * @param includes null leaves out all slots.
   */
  from(
    position: number,
    includes: ((slot: Slot) => boolean) | null = () => true,
    indexes: readonly (Backlog | QueueIndex)[] = [
      this.backlog,
      ...(this.shelves?.all.filter(({ shelf }) => deferredKindOf(shelf) !== 'delayed') ?? []),
    ],
  ): Generator<IndexEntry | Page, undefined> {
    const rest = indexes.map((index) => index.from(position));
    return mergeByPosition<IndexEntry | Page>(includes ? [this.#slotsFrom(position, includes), ...rest] : rest);
  }

  /** Most slots have consecutive positions, so the window is sorted only after many positions have been tried in vain. */
  *#slotsFrom(position: number, includes: (slot: Slot) => boolean): Generator<IndexEntry, undefined> {
    let next = Math.max(position, this.firstPosition);
    for (let missesLeft = this.size >> 2; missesLeft > 0; next++) {
      const slot = this.get(next);
      if (slot !== undefined && includes(slot)) yield slot.entry;
      else missesLeft--;
    }
    const rest = [...this.slots].filter((slot) => slot.entry.position >= next && includes(slot));
    for (const { entry } of rest.sort(byPosition)) yield entry;
  }

  checkInvariants(): void {
    const counts = { ready: 0, blocked: 0, leased: 0, delayed: 0, parked: 0, dead: 0 };
    const sums = { readyBytes: 0, reportBytes: 0, errorChars: 0 };
    const heap = new Set(this.#ready);
    for (const [position, slot] of this.#slots ?? []) {
      const { entry, state, until } = slot;
      counts[state]++;
      if (state === 'ready' || state === 'blocked') sums.readyBytes += entry.size;
      sums.reportBytes += slot.report?.length ?? 0;
      sums.errorChars += slot.error.length + slot.history.length;
      assert(position === entry.position && position >= this.#first, 'a slot must be found by its position');
      assert(!this.#isInBacklog(position), 'a message with a slot must have left the backlog');
      assert(state !== 'ready' || heap.has(position), 'every ready slot must be in the heap');
      assert(state !== 'dead' || this.#dead?.has(slot), 'every dead slot must be listed');
      assert(state !== 'blocked' || slot.key !== null || this.keyLimit !== null, 'only a key can block a message');
      assert(state === 'leased' || until > 0 === (state === 'delayed'), 'only leases and delays have a deadline');
      assert(until === 0 || Number.isFinite(this.nextDeadline), 'a deadline must be awaited');
    }
    for (const state of Object.keys(counts) as SlotState[])
      assert(counts[state] === this.counts[state], 'the counts must agree with the slots');
    assert(counts.dead === (this.#dead?.size ?? 0), 'only dead slots may be listed as dead');
    assert(sums.readyBytes === this.readyBytes, 'the ready bytes must agree with the slots');
    assert(sums.reportBytes === this.reportBytes, 'the bytes of the reports must agree with the slots');
    assert(sums.errorChars === this.#errorChars, 'the length of the errors must agree with the slots');
    assert(this.#passed === null, 'slots are passed only during a round of dispatch');
    for (const slot of this.#unlogged?.changed ?? [])
      assert(this.get(slot.entry.position) === slot, 'the state of a finished slot must not be logged');
    for (const [key, sameKey] of this.#order?.byKey ?? []) this.#checkOrder(key, sameKey);
  }

  /** It does not look into pages. */
  #isInBacklog(position: number): boolean {
    const { backlog } = this;
    if (!backlog.indexed) return backlog.has(position);
    const lane = backlog.find(laneOf(position));
    const [entry] = lane !== undefined && firstOf(lane) <= position ? lane.from(position) : [];
    return !(entry instanceof Page) && entry?.position === position;
  }

  #checkOrder(key: string, sameKey: readonly Slot[]): void {
    for (const [index, slot] of sameKey.entries()) {
      const previous = sameKey[index - 1];
      assert(slot.key === key && this.get(slot.entry.position) === slot, 'a key must list only its own slots');
      if (previous !== undefined) {
        assert(previous.entry.position < slot.entry.position, "a key's slots must be sorted by position");
        assert(slot.state !== 'ready', "only a key's first slot may be ready");
      } else if (slot.state === 'blocked')
        assert(this.#isBehindShelf(slot) || this.shelves?.due.size, "only a shelf may block a key's first slot");
    }
  }

  // ---- changes

  /** Appends a new message to its lane of the backlog. */
  add(entry: IndexEntry): void {
    const isAdded = this.#push(entry);
    assert(isAdded, 'a new message must follow the last one of its lane');
    if (entry.transient) this.#hadTransient = true;
    else this.#changes?.added.push(entry);
  }

  addDeferred(shelf: string, entry: DeferredEntry): void {
    const placed = this.#pushDeferred(shelf, entry);
    const changes = this.#changes;
    if (changes === null) return;
    changes.deferred ??= new Map();
    if (!changes.deferred.has(shelf)) changes.deferred.set(shelf, new Block());
    changes.deferred.get(shelf)?.push(placed);
  }

  /** Makes a message ready that the caller has taken off a shelf of deferred.ts. */
  release(entry: DeferredEntry): void {
    if (this.backlog.indexed) this.add(this.#atEndOfLane(entry));
    else this.addDeferred(returningShelf(0), entry);
  }

  /** Extends the window to a position. Returns undefined if that message is finished. */
  reach(position: number): Slot | undefined {
    this.backlog.cut(position + 1, position, this);
    return this.get(position);
  }

  /**
   * Changes a slot's state. The next checkpoint logs all its fields, unless the new state is a lease without a timeout.
   * @param until the end of a timed lease or of a retry delay, in Unix ms.
   */
  transition(slot: Slot, state: SlotState, until = 0): void {
    assert(this.get(slot.entry.position) === slot, 'a finished message cannot change its state');
    assert(mayBecome(slot.state, state), 'a message cannot enter this state from its present one');
    assert(state !== 'delayed' || until > 0, 'a retry delay has no end');
    this.#setState(slot, state, until);
    const changes = state !== 'leased' || until > 0 ? this.#changes : null;
    if (changes !== null) changes.changed = (changes.changed ?? new Set<Slot>()).add(slot);
  }

  setError(slot: Slot, error: string, history: string): void {
    this.#errorChars += error.length + history.length - slot.error.length - slot.history.length;
    slot.error = error;
    slot.history = history;
  }

  /** Logged with the slot's latest transition, if that was in this turn. */
  setReport(slot: Slot, report: Uint8Array | null): void {
    this.reportBytes += (report?.length ?? 0) - (slot.report?.length ?? 0);
    slot.report = report;
  }

  finish(slot: Slot): void {
    assert(this.get(slot.entry.position) === slot, 'a message is finished twice');
    assert(this.counts[slot.state] > 0, 'the window has not counted a message');
    this.#close(slot);
    if (!slot.entry.transient) this.#logFinished(slot.entry.position, slot.entry.position);
  }

  /** Finishes positions at the head of the backlog. */
  skip(first: number, last: number): void {
    this.backlog.cut(first, last, this);
    this.#logFinished(first, last);
  }

  /** Finishes a partition queue's backlog below an offset. */
  skipBefore(backlog: PartitionBacklog, offset: number): void {
    for (const [first, last] of backlog.rangesUpTo(0)) if (first < offset) this.skip(first, Math.min(last, offset - 1));
    if (offset > backlog.next) this.skip(backlog.next, offset - 1);
  }

  /** Finishes a message anywhere in a partition queue's backlog. */
  punch(backlog: PartitionBacklog, offset: number): void {
    backlog.punch(offset);
    const changes = this.#changes;
    if (changes !== null && changes.holes?.push(offset) === undefined) changes.holes = [offset];
  }

  clearIndex(): void {
    for (const lane of this.backlog.lanes) {
      const head = lane.peek();
      if (head !== undefined) this.#logFinished(head.position, lane.end - 1);
      lane.clear();
    }
  }

  /**
   * Notes the key that was read from a slot's record, and blocks the slot if an earlier message has the same key.
   * @param key null if the message is unordered.
   */
  assignKey(slot: Slot, key: string | null): void {
    this.keyLimit?.assign(slot, key);
    this.#order?.unkeyed.delete(slot);
    if (key === null || this.#order === null) return;
    slot.key = key;
    const sameKey = this.#order.byKey.get(key);
    if (sameKey === undefined) this.#order.byKey.set(key, [slot]);
    else {
      // A message that returns from a shelf precedes those that have left the backlog since, even one that was delivered
      // while the queue was unordered. Shelving relies on a key's first slot being its earliest.
      const place = sameKey.findLastIndex(({ entry }) => entry.position < slot.entry.position) + 1;
      sameKey.splice(place, 0, slot);
      if (place === 0 && sameKey[1]?.state === 'ready') this.#setState(sameKey[1], 'blocked', 0);
    }
    if (slot.state === 'ready' && (sameKey !== undefined || this.shelves !== null)) this.#setState(slot, 'ready', 0);
  }

  /** Makes a key's first slot ready, unless a shelf has earlier messages. */
  unblock(key: string): void {
    const first = this.slotsOf(key)[0];
    if (first?.state === 'blocked') this.#setState(first, 'ready', 0);
  }

  /** The message with the same key that comes next, if it waits for its turn. */
  blockedBehind(slot: Slot): Slot | undefined {
    const sameKey = slot.key === null ? undefined : this.#order?.byKey.get(slot.key);
    const next = sameKey?.[sameKey.indexOf(slot) + 1];
    return next?.state === 'blocked' && !this.#isBehindShelf(next) ? next : undefined;
  }

  /** Forgets all keys, because the queue's `ordered` setting has changed. */
  reorder(ordered: boolean): void {
    const slots = [...this.slots].sort(byPosition);
    this.#order = ordered ? { unkeyed: new Set(slots), byKey: new Map() } : null;
    this.stuckKeys = null;
    for (const name of this.shelves?.blocked.byName.keys() ?? []) this.shelves?.due.add(name);
    for (const slot of slots) {
      slot.key = null;
      if (slot.state === 'blocked') this.#setState(slot, 'ready', 0);
    }
  }

  /** Applies new settings to the limit per key. The keys are then read again. */
  limitKeys(settings: QueueSettings): void {
    if (this.keyLimit === null && settings.keyConcurrencyMax < 0) return;
    this.keyLimit = null;
    this.reorder(false);
    if (settings.keyConcurrencyMax > 0) this.keyLimit = new KeyLimit<Slot>(this, settings);
  }

  /** For the limit per key. Not logged. */
  setWaiting(slot: Slot, state: 'ready' | 'blocked'): void {
    this.#setState(slot, state, 0);
  }

  /** Returns the slots whose lease or delay has ended. The caller must change their state. */
  takeDue(now: number): readonly Slot[] {
    if (now < this.nextDeadline) return NO_SLOTS;
    const due: Slot[] = [];
    let next = Number.POSITIVE_INFINITY;
    for (const slot of this.slots) {
      if (slot.until > now) next = Math.min(next, slot.until);
      else if (slot.until > 0) due.push(slot);
    }
    // Large windows are scanned less often: at most once per ms for each 1,000 slots.
    this.nextDeadline = Math.max(next, now + Math.floor(this.size / 1_000));
    return due;
  }

  /** Frees the collections of an empty window. */
  shrink(): void {
    if (this.#slots?.size !== 0) return;
    this.#slots = null;
    this.#dead = null;
    this.#ready.length = 0;
    if (this.shelves?.count === 0) this.shelves = null;
  }

  // ---- retention

  measure(range: LogRange, usage: LogUsage): void {
    for (const { entry } of this.slots) if (isInRange(entry, range)) addUsage(usage, entry);
    for (const index of range.log === RELOCATION_LOG ? this.storedIndexes : this.indexes) index.measure(range, usage);
    if (!this.backlog.indexed && this.backlog.log === range.log)
      usage.lowest = Math.min(usage.lowest, this.backlog.peek().position);
  }

  /** Not collected for a checkpoint: the caller applies a record of its own. Null removes the entries. */
  rewrite(range: LogRange, change: Rewrite | null): void {
    this.#byOffset = null;
    for (const slot of this.slots) {
      if (!isInRange(slot.entry, range)) continue;
      if (change === null) this.#close(slot);
      else slot.entry = change(slot.entry);
    }
    for (const lane of this.backlog.lanes) lane.rewrite(range, change);
    for (const { shelf } of this.shelves === null ? [] : [...this.shelves.all, ...this.shelves.kept.shelves])
      this.#changeShelf(shelf as string, (index) => index.rewrite(range, change));
  }

  // ---- persistence

  /** Returns the changes since the last call, in pieces that each fit a record. */
  *takeChanges(): Generator<WindowChange> {
    if (this.#unlogged === null) return;
    const { added, finished, changed, holes, deferred } = this.#unlogged;
    this.#unlogged = null;
    if (deferred !== undefined) yield { aside: [...deferred].map(([shelf, block]) => [shelf, block.stored()]) };
    if (holes !== undefined) yield { holes };
    if (finished.length === 0 && changed === null) return yield { added: added.stored() };
    const states = statesOf([...(changed ?? [])].sort(byPosition));
    finished.sort((a, b) => a[0] - b[0]);
    const ranges = finished.splice(0, RANGES_PER_RECORD);
    yield {
      added: added.stored(),
      finished: ranges,
      states: finished.length > 0 ? [] : states.splice(0, SLOTS_PER_RECORD),
    };
    while (finished.length > 0) yield { finished: finished.splice(0, RANGES_PER_RECORD) };
    while (states.length > 0) yield { states: states.splice(0, SLOTS_PER_RECORD) };
  }

  *snapshot(): Generator<WindowChange | IndexChange> {
    yield* slotChanges([...this.slots]);
    if (!this.backlog.indexed) yield* rangeChanges(0, this.backlog.rangesUpTo(0));
    if (!this.backlog.indexed) yield* hiddenChanges(this.backlog.hidden?.ranges ?? []);
    const holes = this.backlog.indexed ? [] : [...(this.backlog.holes ?? [])];
    while (holes.length > 0) yield { holes: holes.splice(0, RANGES_PER_RECORD) };
    for (const index of this.storedIndexes)
      for (const piece of index.pieces) {
        if (piece instanceof Block && index.shelf === undefined) yield { added: piece.stored() };
        else yield { type: 'spliced', ...index.spliceOf(piece, [piece.stored()]) };
      }
    if (this.backlog.lanes.length > 0) yield { ends: this.backlog.lanes.map(({ end }) => end) };
  }

  /** A replay leaves out transient entries. These notes put them back between the others. */
  *handOver(): Generator<WindowNote> {
    if (!this.#hadTransient || this.length === 0) return;
    for (const lane of this.backlog.lanes) {
      yield { end: lane.end, recoveredEnd: lane.recoveredEnd };
      for (const piece of lane.pieces) yield lane.spliceOf(piece, [piece.stored()]);
    }
    const entries = [...this.slots].sort(byPosition).map(({ entry }) => entry);
    while (entries.length > 0) yield { slots: packEntries(entries.splice(0, SLOTS_PER_RECORD)) };
  }

  takeOver(note: WindowNote): void {
    this.#hadTransient = true;
    if ('end' in note) Object.assign(this.#laneAt(note.end) as QueueIndex, note).clear();
    else if ('pieces' in note) this.#laneAt(note.first)?.splice(note);
    else for (const entry of unpackEntries(note.slots)) if (this.get(entry.position) === undefined) this.open(entry);
  }

  applyToIndex(change: IndexChange, isReplay: boolean): void {
    if (change.type === 'shelved' && deferredKindOf(change.shelf)) this.#deferPacked(change.shelf, change.entries);
    else if (change.type === 'shelved') this.#changeShelf(change.shelf, (shelf) => this.#shelve(shelf, change.entries));
    else if (change.type === 'unshelved' && isKeptShelf(change.shelf))
      this.#changeShelf(change.shelf, (shelf) => this.#returnKept(shelf, change));
    else if (change.type === 'unshelved' && change.now !== undefined) this.#advance(change, change.now);
    else if (change.type === 'unshelved') this.#changeShelf(change.shelf, (shelf) => this.#unshelve(shelf, change));
    else if (change.shelf !== undefined) this.#changeShelf(change.shelf, (shelf) => shelf.splice(change));
    else {
      const lane = this.#laneAt(change.first) as QueueIndex;
      if (isReplay) lane.recoveredEnd = Math.max(lane.recoveredEnd, change.last + 1);
      lane.splice(change);
    }
  }

  #changeShelf(name: string, change: (shelf: QueueIndex) => void): void {
    this.shelves ??= new Shelves();
    this.shelves.change(name, change);
  }

  #pushDeferred(name: string, entry: IndexEntry, position = this.deferredEnd): IndexEntry {
    const placed = { ...entry, position };
    this.#changeShelf(name, (shelf) => shelf.push(placed));
    this.deferredEnd = Math.max(this.deferredEnd, position + 1);
    return placed;
  }

  #deferPacked(shelf: string, packed: Uint8Array): void {
    for (const entry of unpackEntries(packed) as DeferredEntry[]) {
      const slot = this.reach(entry.past.home);
      if (slot !== undefined) this.#close(slot);
      this.#pushDeferred(shelf, entry, entry.position);
    }
  }

  /** A partition queue has no lanes, so its due messages wait on another shelf for their return. */
  #advance({ shelf: name, count }: IndexChange & { type: 'unshelved' }, now: number): void {
    const entries: DeferredEntry[] = [];
    this.#changeShelf(name, (shelf) => {
      for (let head = shelf.peek(); head && !(head instanceof Page) && entries.length < count; head = shelf.peek()) {
        entries.push(head as DeferredEntry);
        shelf.shift();
      }
    });
    const wheel = isDatedShelf(name) ? 'dated' : deferredKindOf(name) === 'retrying' ? 'retrying' : 'delayed';
    for (const entry of entries.sort((one, other) => one.past.dueAt - other.past.dueAt)) {
      const shelf = timedShelf(wheel, entry.past.dueAt, now);
      if (shelf === undefined && this.backlog.indexed) this.#push(this.#atEndOfLane(entry));
      else this.#pushDeferred(shelf ?? returningShelf(0), entry);
    }
  }

  #returnKept(kept: QueueIndex, { shelf: name, count, isInPlace, end = 0 }: IndexChange & { type: 'unshelved' }): void {
    const origin = originOfKept(name);
    if (isInPlace && !('state' in origin)) {
      for (const piece of kept.pieces) {
        const splice = { first: piece.position, last: piece.last, pieces: [piece.stored()] };
        if ('lane' in origin) this.indexAt(origin)?.splice(splice);
        else this.#changeShelf(origin.shelf, (shelf) => shelf.splice(splice));
      }
      kept.clear();
      return;
    }
    for (let taken = 0, entry = kept.peek(); taken < count && entry && !(entry instanceof Page); entry = kept.peek()) {
      kept.shift();
      if ('state' in origin) this.#reopen(entry, origin);
      else if ('shelf' in origin && deferredKindOf(origin.shelf)) this.#pushDeferred(origin.shelf, entry);
      else this.#push({ ...entry, position: end + taken });
      taken++;
    }
  }

  #reopen(entry: IndexEntry, { state, reason }: Extract<KeptOrigin, { readonly state: unknown }>): void {
    const slot = this.open(entry);
    slot.reason = reason as Slot['reason'];
    if (state === 'dead') this.#order?.unkeyed.delete(slot);
    if (state !== 'ready') this.#setState(slot, state, state === 'delayed' ? this.dueTimeOf(entry, undefined) : 0);
  }

  #atEndOfLane(entry: DeferredEntry): IndexEntry {
    const position = (this.#laneAt(entry.past.home) as QueueIndex).end;
    return entry.past.leaseId === 0 ? withoutPast(entry, position) : { ...entry, position };
  }

  #shelve(shelf: QueueIndex, packed: Uint8Array): void {
    const entries = unpackEntries(packed);
    for (const { position } of entries.toReversed()) {
      const slot = this.reach(position);
      if (slot !== undefined) this.#close(slot);
    }
    const front = Block.of(shelf.isEmpty ? [] : entries.filter(({ position }) => position < firstOf(shelf)));
    if (front.length > 0) shelf.splice(shelf.spliceOf(front, [front.stored()]));
    for (const entry of entries.slice(front.length)) shelf.push(entry);
  }

  #unshelve(shelf: QueueIndex, { shelf: name, count }: IndexChange & { type: 'unshelved' }): void {
    for (let left = count; left > 0; left--) {
      const entry = shelf.peek();
      if (entry === undefined || entry instanceof Page) return;
      shelf.shift();
      const slot = this.open(deferredKindOf(name) ? { ...entry, position: (entry as DeferredEntry).past.home } : entry);
      if (!isDeadShelf(name)) continue;
      this.#order?.unkeyed.delete(slot);
      slot.reason = subjectOf(name) as Slot['reason'];
      this.#setState(slot, 'dead', 0);
    }
  }

  apply(change: WindowChange): void {
    const { added, slots, aside = [], ends = [], holes = [], returned, hidden, finished = [], states = [] } = change;
    const { deferredEnd } = this;
    for (const [shelf, packed] of aside)
      for (const entry of unpackEntries(packed))
        if (entry.position >= deferredEnd) this.#pushDeferred(shelf, entry, entry.position);
    for (const entry of added ? unpackEntries(added) : []) if (!entry.transient) this.#push(entry);
    for (const entry of slots ? unpackEntries(slots) : []) if (!entry.transient) this.open(entry);
    if (this.backlog.indexed) for (const end of ends) this.backlog.lane(laneOf(end)).end = end;
    else for (const offset of holes) this.backlog.punch(offset);
    if (returned !== undefined && !this.backlog.indexed) this.#reopenOffsets(this.backlog, ...returned);
    if (hidden !== undefined && !this.backlog.indexed) for (const range of hidden) this.backlog.hide(...range);
    for (const [first, last] of finished) {
      for (const slot of this.#between(first, last)) this.#close(slot);
      this.backlog.cut(first, last, this);
    }
    for (const [first, last, logged] of states) {
      const [state, deliveries, leaseId, until, owner, reason, error, history, report, stalls = 0, stallsMax = 0] =
        logged;
      this.reach(last);
      for (const slot of this.#between(first, last)) {
        Object.assign(slot, { deliveries, leaseId, owner, reason, stalls, stallsMax });
        this.setError(slot, error, history ?? '');
        this.setReport(slot, report ? new Uint8Array(report) : null);
        this.#setState(slot, state, until);
      }
    }
    // Discards stale heap entries, which would otherwise pile up during a replay.
    this.firstReady();
  }

  /** A replay has not opened the slots whose deliveries are not logged, so it first reaches as far as the writer had. */
  #reopenOffsets(backlog: PartitionBacklog, next: number, ranges: readonly Range[]): void {
    if (next > backlog.next) this.reach(next - 1);
    for (const [first, last] of ranges) {
      backlog.reopen(first, last);
      for (const { entry } of this.#between(first, last)) backlog.returned?.remove(entry.position, entry.position);
    }
  }

  #between(first: number, last: number): Slot[] {
    if (last - first >= this.size)
      return [...this.slots].filter(({ entry }) => entry.position >= first && entry.position <= last);
    return Array.from({ length: last - first + 1 }, (_, index) => this.get(first + index)).filter(
      (slot) => slot !== undefined,
    );
  }

  get #changes() {
    if (this.#logged) this.#unlogged ??= { added: new Block(), finished: [], changed: null };
    return this.#unlogged;
  }

  #logFinished(first: number, last: number): void {
    const finished = this.#changes?.finished;
    const previous = finished?.at(-1);
    if (previous?.[1] === first - 1) previous[1] = last;
    else finished?.push([first, last]);
  }

  /** Returns false if the lane is past the entry, as in a replay after a snapshot. */
  #push(entry: IndexEntry): boolean {
    const lane = this.#laneAt(entry.position);
    if (lane === undefined || entry.position < lane.end) return false;
    lane.push(entry);
    return true;
  }

  /** Takes an entry that has left the backlog. */
  open(entry: IndexEntry): Slot {
    const { past } = entry;
    // An undo can return an offset that is also on a shelf.
    const known = this.#slots?.get(entry.position);
    if (known !== undefined) return known;
    const slot: Slot = {
      entry: past === undefined ? entry : withoutPast(entry, entry.position),
      state: 'ready',
      deliveries: past?.deliveries ?? 0,
      leaseId: past?.leaseId ?? 0,
      until: 0,
      owner: '',
      holder: undefined,
      reason: '',
      error: '',
      history: '',
      report: null,
      key: null,
      stalls: past?.stalls ?? 0,
      stallsMax: 0,
    };
    if (past !== undefined) this.setError(slot, past.error, past.history);
    this.#slots ??= new Map();
    this.#slots.set(entry.position, slot);
    if (entry.position < this.#first) this.#first = entry.position;
    this.#indexByOffset(slot);
    this.#order?.unkeyed.add(slot);
    this.#count(slot, 1);
    pushPosition(this.#ready, entry.position);
    return slot;
  }

  #close(slot: Slot): void {
    if (this.#slots?.delete(slot.entry.position)) this.#unindexByOffset(slot);
    this.#unlogged?.changed?.delete(slot);
    this.#count(slot, -1);
    this.setError(slot, '', '');
    this.setReport(slot, null);
    this.keyLimit?.forget(slot);
    if (this.#order === null) return;
    this.#order.unkeyed.delete(slot);
    if (slot.key === null) return;
    const sameKey = this.#order.byKey.get(slot.key) as Slot[];
    if (sameKey.at(-1) === slot) sameKey.pop();
    else sameKey.splice(sameKey.indexOf(slot), 1);
    if (this.shelves?.blocked.length) this.shelves.due.add(keyShelf(slot.key));
    if (sameKey.length > 0) this.unblock(slot.key);
    else {
      this.#order.byKey.delete(slot.key);
      this.stuckKeys?.delete(slot.key);
    }
  }

  #isBehindShelf({ key, entry }: Slot): boolean {
    return key !== null && this.shelves?.hasBefore(entry.position, key) === true;
  }

  #setState(slot: Slot, wanted: SlotState, until: number): void {
    // Several messages of a key may have been leased together. Only the first of them can be delivered next.
    const first = slot.key === null ? slot : this.slotsOf(slot.key)[0];
    const isBehind = wanted === 'ready' && (first !== slot || this.#isBehindShelf(slot));
    const state = isBehind ? 'blocked' : wanted;
    this.#count(slot, -1);
    slot.state = state;
    slot.until = until;
    this.#count(slot, 1);
    if (state === 'ready') pushPosition(this.#ready, slot.entry.position);
    if (until > 0 && until < this.nextDeadline) this.nextDeadline = until;
    if (slot.key !== null && (first?.state === 'parked' || first?.state === 'delayed' || this.#isBehindShelf(slot)))
      this.stuckKeys = (this.stuckKeys ?? new Set<string>()).add(slot.key);
  }

  #count(slot: Slot, sign: 1 | -1): void {
    this.counts[slot.state] += sign;
    this.keyLimit?.count(slot, sign);
    if (slot.state === 'ready' || slot.state === 'blocked') this.readyBytes += sign * slot.entry.size;
    if (slot.state !== 'dead') return;
    this.#dead ??= new Set();
    if (sign > 0) this.#dead.add(slot);
    else this.#dead.delete(slot);
  }
}

/** The changes that add slots to a window. */
export function* slotChanges(slots: Slot[]): Generator<WindowChange> {
  for (slots.sort(byPosition); slots.length > 0; ) {
    const part = slots.splice(0, SLOTS_PER_RECORD);
    yield { slots: packEntries(part.map(({ entry }) => entry)), states: statesOf(part) };
  }
}

export function* rangeChanges(next: number, ranges: Range[]): Generator<WindowChange> {
  while (ranges.length > 0) yield { returned: [next, ranges.splice(0, RANGES_PER_RECORD)] };
}

export const hiddenChanges = (ranges: readonly Range[]): WindowChange[] =>
  chunks(ranges, RANGES_PER_RECORD).map((hidden) => ({ hidden }));

function loggedState(slot: Slot): LoggedState {
  const { state, deliveries, leaseId, until, owner, reason, error, history, report, stalls } = slot;
  const stallsMax = state === 'leased' ? slot.stallsMax : 0;
  const logged: LoggedState =
    state === 'leased' && until === 0
      ? ['ready', deliveries - 1, leaseId, 0, '', reason, error]
      : [
          state === 'blocked' ? 'ready' : state,
          deliveries,
          leaseId,
          until,
          state === 'leased' ? owner : '',
          reason,
          error,
        ];
  if (stalls > 0 || stallsMax !== 0) logged.push(history, report, stalls, stallsMax);
  else if (history !== '' || report !== null) logged.push(history, report);
  return logged;
}

const isSame = (a: LoggedState, b: LoggedState): boolean =>
  a.length === b.length && a.every((value, index) => value === b[index]);

/** Merges sorted slots into ranges of equal state. */
function statesOf(slots: readonly Slot[]): [...Range, LoggedState][] {
  const ranges: [...Range, LoggedState][] = [];
  for (const slot of slots) {
    const { position } = slot.entry;
    const state = loggedState(slot);
    const previous = ranges.at(-1);
    if (previous?.[1] === position - 1 && isSame(state, previous[2])) previous[1] = position;
    else ranges.push([position, position, state]);
  }
  return ranges;
}
