/** One queue's rules for admitting, settling, retrying and expiring messages. dispatch.ts hands them to consumers. */

import { assert } from '../../base/assert.ts';
import type { Principal } from '../../model/access/access.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import type { TopicId } from '../../model/ids.ts';
import type { StoredMessage } from '../../model/message.ts';
import { LEASE_ENDED, withAttempt } from '../../model/queues/attempt-history.ts';
import { JOB, JOB_ATTEMPTS_MAX } from '../../model/queues/job.ts';
import type {
  DeadLetterReason,
  QueueRef,
  QueueReport,
  QueueSettings,
  QueueTotals,
  Settlement,
} from '../../model/queues/queue.ts';
import { retryDelayMs } from '../../model/queues/queue-settings.ts';
import { expiryDateOf, headerNumber, PROPERTY } from '../../records/properties.ts';
import { type Backlog, type IndexedBacklog, laneOf, URGENT_LANE } from './backlog.ts';
import type { Consumer, Enqueued, EnqueueOptions, QueueTraits } from './consumer.ts';
import { DEFERRED_START, type DeferredEntry, deferredKindOf, followerShelf, timedShelf, untried } from './deferred.ts';
import type { Duplicates } from './duplicates.ts';
import type { NamedBinding } from './following.ts';
import { type IndexEntry, isInRange, type LogRange } from './index/entry.ts';
import { headOf, Page, type Piece } from './index/page.ts';
import type { QueueIndex } from './index/queue-index.ts';
import { deliveriesLeft, NO_SLICES, nextDeliveryAt } from './rate-window.ts';
import { deadShelf, firstOf } from './shelves.ts';
import {
  DeliveryWindow,
  type IndexChange,
  type LeasedSuspect,
  NOT_BEGUN,
  postponedLeases,
  type Slot,
} from './window.ts';

export interface QueueEnvironment {
  /** Unix ms. It does not advance between the routing of a message and the first attempt to deliver it. */
  readonly now: number;
  /** Moves an expiry behind the clock's forward steps. The lifetime is negative if it is unknown. */
  restated(expiresAt: number, lifetimeMs: number, timestamp: number): number;
  /** Reads the record only if a step makes it matter for the expiry. After null, it wakes the queue. */
  recordForExpiry(queue: Queue, entry: IndexEntry): Enqueued | null | undefined;
  /** The size of a pending step back of the clock, by which expiry dates are reached later. */
  readonly dateLagMs: number;
  /** Spilling fails, as it does on a full disk. */
  readonly isSpillFailing: boolean;
  /** A queue's share of the dead letters that all windows together may hold. */
  readonly deadPerQueue: number;
  readonly replaying: boolean;
  /** The records being routed may have been confirmed and delivered before a recovery. */
  readonly rerouting: boolean;
  /** Adds to the sums over all queues, for metrics. */
  count(total: keyof QueueTotals, messages: number): void;
  /** A time to live or a length limit has discarded messages without a dead letter. */
  lose(queue: Queue, lost: IndexEntry | Piece, cause: 'expired' | 'overflow' | 'damage'): void;
  random(): number;
  /** Whether queue memory, or the share of the queue's user, is used up. */
  isFullFor(queue: Queue): boolean;
  /** After false, it wakes the queue. */
  mayShelve(queue: Queue): boolean;
  /** A lease has ended while its handler ran. Call before the message changes its state. */
  stalled(queue: Queue, slot: Slot): void;
  /** Applies and logs a change. Not allowed during routing. */
  change(queue: Queue, change: IndexChange): void;
  /** Wakes the queue once the first entry of the page's index is in memory. */
  loadHead(queue: Queue, page: Page): void;
  /** Whether the queue should stop growing, so that the others still have memory. */
  isCrowding(queue: Queue): boolean;
  /** Schedules the queue for dispatch and for the next checkpoint. */
  touch(queue: Queue): void;
  /** Cancels the dispatch that `touch` has scheduled. */
  untouch(queue: Queue): void;
  /** Dead-letters a message that never entered the queue. Returns false if it was discarded. */
  deadLetterRefused(queue: Queue, message: StoredMessage): boolean;
}

/** How many messages may still be trimmed in this turn. */
export interface Steps {
  left: number;
}

/** Part of the storage format: what a deleted queue needs to move its last dead letters. */
export interface Remains {
  /** Unix ms. No message expires later. */
  readonly deletedAt: number;
  readonly runAs?: Principal;
  /** For the queue's extension. */
  readonly terms?: unknown;
}

/** Part of the storage format: what a kept queue stands for. See kept-queue.ts. */
export interface Kept {
  /** The id of the entry. */
  readonly undo: string;
  /** The id of the queue that had the messages. */
  readonly origin: number;
  /** The queue was deleted or reset, so an undo also replaces the progress that a successor has made. */
  readonly isWhole?: true;
  /** Of a partition queue: its kept offsets are below this one. */
  readonly end?: number;
  /** Of a deleted indexed queue: its topics, each with the next offset to route in each partition. */
  readonly topics?: readonly (readonly [TopicId, offsets: readonly number[], binding?: NamedBinding])[];
}

/** Trimming a whole block or page counts as this many messages. */
const PIECE_STEPS = 64;
const STEPS_BEFORE_PURGE = 32;
/** A cancellation extends the window by at most this many messages. */
const CANCEL_REACH = 100;
const ERROR_CHARS_MAX = 1_000;
/** More dead letters than this wait on a shelf. */
const DEAD_MAX = 1_000;
const DEAD_MIN = 10;
/** Few enough to read cheaply around a returned message, and enough to fill a usual response. */
const RETURNED_READ_AHEAD = 64;
/** Nothing wakes a queue when the clock returns from a pending step. */
const PENDING_STEP_POLL_MS = 1_000;
const NEVER = Number.POSITIVE_INFINITY;
const NO_OPTIONS: EnqueueOptions = {};
const NO_TRAITS: QueueTraits = {};

const emptyTotals = (): QueueTotals => ({
  delivered: 0,
  acked: 0,
  retried: 0,
  expired: 0,
  deadLettered: 0,
  dropped: 0,
});

/** Parked poison messages have no reason yet. */
const isRefused = ({ state, reason }: Slot): boolean => state === 'parked' && reason !== '';

const isDroppedBefore = (position: number, other: number): boolean =>
  laneOf(position) === laneOf(other) ? position < other : position > other;

/** How many messages a consumer can take now. */
export function creditOf({ credit, sharedCredit = credit }: Consumer): number {
  return credit.bytes > 0 && sharedCredit.bytes > 0 ? Math.max(0, Math.min(credit.messages, sharedCredit.messages)) : 0;
}

/**
 * A native queue, an AMQP queue or the queue of an MQTT session. It holds references to records, never their contents.
 * An indexed queue gets an entry for each message from routing (`enqueue`). A partition queue takes every offset of one
 * partition. This class decides what happens to a message, and `DeliveryWindow` stores the result. It does no I/O: a
 * method changes memory at once and calls `wake`. The queue coordinator's `Dispatcher` serves the woken queue at the
 * end of the turn (`endDue`, a `Dispatch`, `trimHead`), and a later checkpoint of `QueueState` logs the changes.
 *
 * A message starts in the backlog. `Dispatch` takes it into the window, where it gets a slot, and leases it to a
 * consumer. The lease ends with `settle`, or in `#endLease` if it times out or its consumer is gone. The slot then
 * changes as follows:
 *
 *   ack                        finished; a job is `dead` until its result is on its way
 *   nack, or a lost lease      `ready`, or `delayed` for a nack's backoff (`#retry`)
 *   ...on the last delivery    discarded or `parked`, as the setting `poison` says
 *   a lost lease of a job      like a release, if its handler had not begun or it may still stall (`stallsMax`)
 *   release                    `ready` or `delayed`, and the delivery does not count
 *   reject                     discarded
 *
 * Messages that expire or exceed a length limit are discarded too (`trimHead`). `discard` finishes a message, or makes
 * it `dead` if the queue has a dead-letter topic. The dispatcher copies a dead message there and finishes it, or parks
 * it if the topic refuses it. shelving.ts and deferring.ts move messages that must wait long from the window to
 * shelves.
 *
 * Invariants:
 * - An unfinished message is in the backlog, in the window or on a shelf. A message that is in none of them is
 *   finished.
 * - A leased message has one holder and a lease id, and its `deliveries` include this lease. Each new lease of a
 *   message has a higher id, and only the present lease can settle it (`held`), so a late ack changes nothing.
 * - A dead message has a `reason`. A message that can still be delivered has none.
 * - A message that is cancelled under a timed lease stays leased until that lease ends, and is never delivered again.
 * - The window tracks keys exactly if the settings order the queue or limit its keys.
 * - A deleted or kept queue (`remains`) has no consumers and no leases. A transient queue logs nothing.
 *
 * The limits in the settings are not invariants, because an operator can lower them at any time. `enqueue` and
 * `trimHead` enforce those on the length, and `Dispatch` those on the window, on concurrency and on rates.
 */
export class Queue {
  readonly id: number;
  readonly ref: QueueRef;
  /** Nothing about the queue is logged, so it ends with its coordinator. */
  readonly transient: boolean;
  readonly window: DeliveryWindow;
  settings: QueueSettings;
  traits = NO_TRAITS;
  /** The user who declared the queue or last chose its dead-letter topic. Its memory counts against this user. */
  runAs: Principal | undefined;
  totals = emptyTotals();
  /** The offset at which a partition queue started. Earlier releases did not log it. */
  began: number | undefined;
  /** Of the queue of a topic's first partition: how many partitions the topic had when the queue started. */
  partitionsAtStart: number | undefined;
  /** When a native indexed queue was last bound to a topic, or loaded. Unix ms. */
  boundAt = 0;
  /** When a POP queue was found unused, in Unix ms. */
  idleSince: number | undefined;
  /** The consumer whose turn is next comes first. */
  consumers: readonly Consumer[] = [];
  /** The id of the latest lease. In an ordered queue, the ids ascend across all messages. */
  lastLeaseId = 0;
  /** Leases and acks have the durability of their messages: the shortest flush interval among them, and 0 for `fsync`. */
  flushIntervalMs = 0;
  /** Its consumer is part of the coordinator's state, so a recovery that routes the records again reaches the same result. */
  isDerived = false;
  /** The queue has had a consumer whose deliveries are not logged. */
  hadUnloggedConsumer = false;
  /** A change outside the window awaits a checkpoint. */
  changed = false;
  /** The totals or the last lease id have changed, which is logged only together with another change. */
  isSummaryStale = false;
  /** Unix ms at which the limits per second allow the next delivery. */
  throttledUntil = 0;
  /** For `rateMax`. They are logged together with their leases. */
  recentDeliveries = NO_SLICES;
  /** Bytes charged to queue memory. `QueueState` maintains this and the next three fields. */
  charged = 0;
  /** The part of {@link charged} that is for a window with messages. */
  deliveryBytes = 0;
  /** Bytes charged to index memory. */
  indexBytes = 0;
  /** The messages with which the queue counts in the totals of its extension. */
  counted = 0;
  /** Identifies the last record routed here, so that several matching bindings add it once. */
  routingStamp = 0;
  /** Messages beyond a length limit are still being removed. They are neither delivered nor counted as ready. */
  isTrimming = false;
  /** How many of the ready messages the last dispatch has passed, because they wait for the remote store. */
  stalled = 0;
  /** Set if the queue is deleted. No client sees it, and it ends once its dead letters are moved. */
  remains: Remains | undefined;
  /** Set if it only holds what an operator has removed from another queue. It then has `remains` too. */
  kept: Kept | undefined;
  /** It is a partition queue whose topic is deleted, but kept for undo. No client sees it, and it is not served. */
  isDormant = false;
  /** Its entries may have hashes and pasts. The state log records when that begins. */
  isExtended = false;
  /** No scheduler has jobs that the queue has accepted. */
  isSoleOwner = false;
  /** A change of `isExtended`, `isSoleOwner` or the window's `shiftMs` awaits a checkpoint. */
  isExtensionStale = false;
  /** The adds that a job queue has dropped as duplicates. Other queues have none. */
  duplicates: Duplicates | undefined;
  /** The lane ends below which deliveries may have been forgotten; `all` until re-routing is complete. */
  recovered: readonly number[] | 'all' | null = null;
  /** The suspects that consumers are working on, and some that have been settled since. See suspects.ts. */
  suspects: readonly LeasedSuspect[] | null = null;
  /** The consumers that get only suspects for now, and whether that was asked for again since it was last reviewed. */
  pausedOwners: Map<string, 'asked' | 'ending'> | undefined;
  readonly #environment: QueueEnvironment;

  constructor(
    environment: QueueEnvironment,
    definition: Pick<Queue, 'id' | 'ref' | 'settings' | 'transient'>,
    contents: Backlog | DeliveryWindow,
  ) {
    this.#environment = environment;
    this.id = definition.id;
    this.ref = definition.ref;
    this.settings = definition.settings;
    this.transient = definition.transient;
    this.window =
      contents instanceof DeliveryWindow
        ? contents
        : new DeliveryWindow(contents, this.settings.ordered !== 'none', !this.transient);
  }

  /** How many messages wait for delivery, without the backlog of a partition queue, whose end is unknown here. */
  get ready(): number {
    const { lengthMax } = this.settings;
    return this.isTrimming && lengthMax >= 0 ? Math.min(lengthMax, this.#waiting) : this.#waiting;
  }

  get isEmpty(): boolean {
    return this.window.size === 0 && this.#waiting === 0;
  }

  /** Whether an undo could return messages that count nowhere now. */
  get awaitsUndo(): boolean {
    return (this.window.shelves?.kept.length ?? 0) > 0;
  }

  get #waiting(): number {
    const { backlog, counts, shelves } = this.window;
    return backlog.length + counts.ready + counts.blocked + (shelves?.sum('length', shelves.waiting) ?? 0);
  }

  /** Whether a length limit removes the oldest messages. */
  get dropsExcess(): boolean {
    return !this.#rejectsOverflow && (this.settings.lengthMax >= 0 || this.settings.lengthBytesMax >= 0);
  }

  /** How many dead letters the window may hold. */
  get deadMax(): number {
    const share = this.#environment.isFullFor(this) ? 0 : this.#environment.deadPerQueue;
    return Math.min(DEAD_MAX, Math.max(DEAD_MIN, share), Math.ceil(this.settings.unackedMax / 2));
  }

  /** The dead letters that are parked, because they may not be moved. */
  get refused(): number {
    let count = 0;
    if (this.window.counts.parked > 0) for (const slot of this.window.slots) if (isRefused(slot)) count++;
    return count;
  }

  /** The shelved dead letters count as parked while those before them are. */
  get parkedOnShelves(): number {
    const { shelves, counts } = this.window;
    return shelves?.dead.length && counts.dead === 0 && this.refused > 0 ? shelves.dead.length : 0;
  }

  /** The bytes of the values of the ready messages. */
  get readyBytes(): number {
    const { backlog, readyBytes, shelves } = this.window;
    return backlog.bytes + readyBytes + (shelves?.sum('bytes', shelves.waiting) ?? 0);
  }

  get leasedCount(): number {
    return this.window.counts.leased;
  }

  get leasedBytes(): number {
    let bytes = 0;
    for (const { state, entry } of this.window.slots) if (state === 'leased') bytes += entry.size;
    return bytes;
  }

  get nextPosition(): number {
    const { backlog } = this.window;
    return backlog.indexed ? backlog.lane(this.settings.priorityMax).end : backlog.next;
  }

  /** The most messages that the window may hold now. */
  get windowMax(): number {
    const { unackedMax } = this.settings;
    const isLifted =
      this.traits.unackedUpToMemory && this.window.size >= unackedMax && !this.#environment.isCrowding(this);
    return isLifted ? Number.POSITIVE_INFINITY : unackedMax;
  }

  /** Unix ms at which all rate limits allow the next delivery. */
  get resumesAt(): number {
    return Math.max(this.throttledUntil, nextDeliveryAt(this.recentDeliveries, this.settings));
  }

  /** How many more leases `concurrencyMax` allows. Negative after it was lowered. */
  get leasesLeft(): number {
    const { concurrencyMax } = this.settings;
    return concurrencyMax < 0 ? Number.POSITIVE_INFINITY : concurrencyMax - this.window.counts.leased;
  }

  /** The message to deliver next, unless the window is full. */
  get next(): IndexEntry | Page | undefined {
    const { backlog } = this.window;
    const returned = this.window.firstReady()?.entry;
    if (this.#hasUrgentLane) return returned ?? (backlog as IndexedBacklog).peekWeighted();
    const fresh = backlog.peek();
    return returned === undefined || (fresh !== undefined && fresh.position < returned.position) ? fresh : returned;
  }

  get #hasUrgentLane(): boolean {
    const { backlog } = this.window;
    return backlog.indexed && backlog.lanes.length > 1 && this.settings.priorityMax === 0;
  }

  get consumerCount(): number {
    return this.consumers.length;
  }

  /** The name of the extension that owns the queue. */
  get extension(): string | undefined {
    return 'topic' in this.ref ? undefined : this.ref.extension;
  }

  /** Whether the queue delivers nothing, because it is paused or a parked message blocks it. */
  get stopped(): boolean {
    return this.settings.paused || (this.settings.poison === 'block' && this.window.counts.parked > 0);
  }

  /** Has the queue served at the end of the turn, and its changes included in the next checkpoint. */
  wake(): void {
    this.#environment.touch(this);
  }

  /** Call during a dispatch that leaves nothing to deliver, which makes another one needless. */
  rest(): void {
    this.#environment.untouch(this);
  }

  count(total: keyof QueueTotals, messages = 1): void {
    this.totals[total] += messages;
    this.isSummaryStale = true;
    this.#environment.count(total, messages);
    if (total === 'dropped' && messages > 0) this.changed = true;
  }

  /**
   * Leaves out the waiting messages whose records retention has deleted. They stay in the queue until a consumer reaches
   * them, because an undo may bring their records back.
   * @param end the end offset of a partition queue's partition.
   * @param begin the first offset of that partition.
   */
  countsUpTo(end: number, begin = 0): Pick<QueueReport, 'ready' | 'leased' | 'delayed' | 'scheduled' | 'parked'> {
    const { backlog, counts, shelves } = this.window;
    let ready = this.ready + (backlog.indexed ? 0 : backlog.lengthUpTo(end));
    let delayed = counts.delayed + (shelves?.retrying.length ?? 0);
    if (begin > 0 && !backlog.indexed) {
      ready -= backlog.lengthBefore(Math.min(begin, end));
      for (const { entry, state } of this.window.slots) {
        if (entry.logOffset >= begin) continue;
        if (state === 'ready' || state === 'blocked') ready--;
        else if (state === 'delayed') delayed--;
      }
    }
    return {
      ready: Math.max(0, ready),
      leased: counts.leased,
      delayed,
      ...(shelves?.delayed.length && { scheduled: shelves.delayed.length }),
      parked: counts.parked + this.parkedOnShelves,
    };
  }

  report(end: number, bindings: readonly TopicId[], begin = 0): QueueReport {
    const { backlog, shelves, deferredFrom, firstPosition } = this.window;
    let start = backlog.peek()?.position ?? (backlog.indexed ? (backlog.lanes.at(-1)?.end ?? 0) : 0);
    start = Math.min(start, firstPosition);
    for (const shelf of shelves?.all ?? []) start = Math.min(start, deferredFrom, firstOf(shelf));
    const { ref: queue, id, settings, consumerCount: consumers } = this;
    return {
      queue,
      id,
      settings,
      ...this.countsUpTo(end, begin),
      consumers,
      start,
      bindings,
      totals: { ...this.totals },
    };
  }

  checkInvariants(): void {
    const { window, settings, remains } = this;
    window.checkInvariants();
    for (const { state, reason, until, leaseId, deliveries } of window.slots) {
      assert(deliveries >= 0, 'a delivery is taken back at most once');
      if (state === 'leased') {
        assert(leaseId > 0 && deliveries > 0, 'a lease must have an id and count as a delivery');
        assert(reason === '' || (reason === 'cancelled' && until > 0), 'only a timed lease outlasts a cancellation');
      } else if (state === 'dead') assert(reason !== '', 'a dead message must have a reason');
      else if (state !== 'parked') assert(reason === '', 'a message that can be delivered must have no reason to end');
    }
    const needsKeys = settings.ordered !== 'none' || settings.keyConcurrencyMax > 0;
    assert(window.isKeyed === needsKeys, 'the window must track keys exactly if the settings need them');
    assert(this.kept === undefined || remains !== undefined, 'a kept queue must count as deleted');
    assert(!remains || this.consumers.length + window.counts.leased === 0, 'a deleted queue must not deliver');
    assert(!this.transient || !window.hasChanges, 'a transient queue must log nothing');
  }

  // ---- consumers

  subscribe(consumer: Consumer): void {
    if (!this.consumers.includes(consumer)) this.consumers = [...this.consumers, consumer];
    if (!consumer.leaseMs) this.expectUnloggedConsumer();
    this.wake();
  }

  /** Returns true if this is the first one. Once that is committed, a recovery marks messages as redelivered. */
  expectUnloggedConsumer(): boolean {
    if (this.hadUnloggedConsumer) return false;
    this.hadUnloggedConsumer = true;
    this.changed = true;
    this.wake();
    return true;
  }

  /** The consumers that may receive messages now. */
  activeConsumers(): readonly Consumer[] {
    const { consumers } = this;
    if (!this.settings.singleActiveConsumer || consumers.length <= 1) return consumers;
    const first = consumers[0] as Consumer;
    if (!this.traits.ranksConsumers) return consumers.filter((one) => one === first || one.bypassesActive);
    const best = consumers.reduce((a, b) => (!b.once && (b.priority ?? 0) > (a.priority ?? 0) ? b : a));
    if (best === first) return [first];
    for (const { state, owner } of this.window.slots) if (state === 'leased' && owner === first.owner) return [];
    this.consumers = [best, ...consumers.filter((other) => other !== best)];
    return [best];
  }

  unsubscribe(consumer: Consumer): void {
    this.consumers = this.consumers.filter((other) => other !== consumer);
    this.wake();
  }

  /** Call after a replay. Leases without a timeout are not logged, so any message may have been delivered before. */
  beginRecovery(): void {
    if (this.hadUnloggedConsumer && this.window.backlog.indexed) this.recovered = 'all';
  }

  /** Call once routing has caught up after a replay. Later messages cannot have been delivered before. */
  endRecovery(): void {
    const { backlog } = this.window;
    if (this.recovered === 'all' && backlog.indexed) this.recovered = backlog.lanes.map(({ end }) => end);
  }

  mayHaveDelivered(position: number): boolean {
    if (this.recovered === null) return false;
    if (this.recovered === 'all') return true;
    for (const end of this.recovered) if (position < end && laneOf(end) === laneOf(position)) return true;
    return false;
  }

  // ---- admission

  /** Adds a routed message to an indexed queue. Returns false if a length limit refuses it. */
  enqueue(message: Enqueued, options: EnqueueOptions = NO_OPTIONS): boolean {
    const { tag = 0, transient = false, ttlMs, urgent } = options;
    const { backlog } = this.window;
    const { rerouting } = this.#environment;
    if (!backlog.indexed || (transient && (rerouting || this.consumers.length === 0))) return true;
    const { overflow, priorityMax } = this.settings;
    const size = message.value?.length ?? 0;
    this.wake();
    if (!rerouting && this.refuses(size)) {
      const moved =
        overflow === 'reject-publish-dlx' && 'batch' in message && this.#environment.deadLetterRefused(this, message);
      this.count(moved ? 'deadLettered' : 'dropped');
      return false;
    }
    const position = backlog.lane(urgent && priorityMax === 0 ? URGENT_LANE : this.laneFor(message)).end;
    const expiresAt = ttlMs === undefined ? this.expiryOf(message) : this.#expiryAfter(ttlMs);
    const { log, logOffset } = message;
    const entry = { position, log, logOffset, size, expiresAt, tag, transient };
    if (this.settings.jobs) this.#addJob(entry, message, options);
    else this.window.add(entry);
    return true;
  }

  /** A job's tag is its own limit of attempts. Its delay counts from now, because the producer's clock may be wrong. */
  #addJob(plain: IndexEntry, { headers }: Enqueued, { idHash, delayMs = 0, dueAt, behind }: EnqueueOptions): void {
    const { window } = this;
    const tag = Math.min(JOB_ATTEMPTS_MAX, headerNumber(headers, JOB.attempts) ?? 0);
    const entry = idHash === undefined ? { ...plain, tag } : { ...plain, tag, idHash };
    const isDated = dueAt !== undefined;
    const now = this.#environment.now - (isDated ? this.#environment.dateLagMs : window.shiftMs);
    const due = isDated ? dueAt : now + delayMs;
    const shelf = behind === undefined ? timedShelf(isDated ? 'dated' : 'delayed', due, now) : followerShelf(behind);
    if (shelf === undefined) window.add(entry);
    else {
      const isOwnExpiry = headerNumber(headers, PROPERTY.expiresAt) === entry.expiresAt;
      const expiresAt = entry.expiresAt === 0 || isOwnExpiry ? entry.expiresAt : entry.expiresAt + delayMs;
      window.addDeferred(shelf, { ...entry, expiresAt, past: untried(entry.position, Math.ceil(due)) });
    }
  }

  laneFor({ headers }: Pick<Enqueued, 'headers'>): number {
    const { priorityMax } = this.settings;
    return priorityMax === 0 ? 0 : Math.max(0, priorityMax - (headerNumber(headers, PROPERTY.priority) ?? 0));
  }

  /** Whether a length limit refuses a new message of this size. */
  refuses(size: number): boolean {
    return this.#rejectsOverflow && this.#exceedsLimit(1, size);
  }

  /** The last moment at which the message may be delivered, or 0. */
  expiryOf({ headers, timestamp, appendedAt = timestamp }: Enqueued): number {
    const { messageTtlMs } = this.settings;
    const own = headers.length === 0 ? undefined : headerNumber(headers, PROPERTY.expiresAt);
    if (own === undefined && messageTtlMs < 0) return 0;
    const { now } = this.#environment;
    const never = Number.MAX_SAFE_INTEGER;
    const expiresAt = Math.min(
      own ?? never,
      messageTtlMs < 0 ? never : (timestamp < 0 ? now : appendedAt) + messageTtlMs,
    );
    // A time to live of zero means "only if a consumer is waiting".
    const isZero = expiresAt === (expiresAt === own ? timestamp : appendedAt);
    return Math.max(1, isZero && this.window.backlog.indexed ? now : expiresAt);
  }

  /** When a message with this expiry can no longer be delivered. 0 stands for never. */
  deadlineOf(expiresAt: number, { headers, timestamp, appendedAt }: Enqueued): number {
    if (expiresAt === 0) return NEVER;
    const date = expiryDateOf(headers);
    // The queue's time to live counts by the broker's clock, which has taken the steps that a producer may have missed.
    const isFromAppend =
      appendedAt !== undefined &&
      this.settings.messageTtlMs >= 0 &&
      expiresAt !== headerNumber(headers, PROPERTY.expiresAt);
    const start = isFromAppend ? appendedAt : timestamp;
    if (date === undefined) return this.#restated(expiresAt, start);
    const own = Math.max(date, expiresAt);
    // A step may be false, so the date must have passed both with and without it.
    const byDate = Math.max(own + this.#environment.dateLagMs, this.#environment.restated(own, -1, timestamp));
    const isTtlShorter = this.settings.messageTtlMs >= 0 && expiresAt < date;
    return isTtlShorter ? Math.min(byDate, this.#restated(expiresAt, start)) : byDate;
  }

  #restated(expiresAt: number, timestamp = -1): number {
    return this.#environment.restated(expiresAt, this.settings.messageTtlMs, timestamp);
  }

  mayExpire({ position }: IndexEntry | Page): boolean {
    const { sentBelow = 0, keepsReturned } = this.traits;
    return position >= sentBelow && !(keepsReturned && this.window.get(position)?.deliveries);
  }

  #expiryAfter(ttlMs: number): number {
    const { messageTtlMs } = this.settings;
    const shortest = messageTtlMs < 0 ? ttlMs : Math.min(ttlMs, messageTtlMs);
    return shortest === Number.POSITIVE_INFINITY ? 0 : Math.max(1, this.#environment.now + shortest);
  }

  get #rejectsOverflow(): boolean {
    return this.settings.overflow === 'reject-publish' || this.settings.overflow === 'reject-publish-dlx';
  }

  /** Messages that consumers are about to take do not count. */
  #exceedsLimit(addedMessages: number, addedBytes: number): boolean {
    const { lengthMax, lengthBytesMax } = this.settings;
    if (lengthMax < 0 && lengthBytesMax < 0) return false;
    const waiting = this.#waiting + addedMessages - this.credit;
    if (lengthMax >= 0 && waiting > lengthMax) return true;
    if (lengthBytesMax < 0 || waiting <= 0 || this.readyBytes + addedBytes <= lengthBytesMax) return false;
    // Credit is left while the next messages are being read. What exceeds the limit shows once they are delivered.
    return this.#rejectsOverflow || this.credit === 0 || this.#environment.isFullFor(this);
  }

  /** How many messages the consumers can take now. */
  get credit(): number {
    const { now } = this.#environment;
    if (this.stopped || this.isTrimming || this.window.isKeyed || this.throttledUntil > now) return 0;
    let credit = 0;
    for (const consumer of this.activeConsumers()) credit += creditOf(consumer);
    const allowed = Math.min(this.leasesLeft, deliveriesLeft(this.recentDeliveries, this.settings, now));
    return Math.max(0, Math.min(this.windowMax - this.window.size, allowed, credit));
  }

  /** How many records the queue is about to read. Returned messages come first, and may lie anywhere in the log. */
  get recordsWanted(): number {
    const { backlog, counts } = this.window;
    if (backlog.indexed) return Math.max(1, this.#waiting);
    // A partition queue may not know the end of its log.
    return counts.ready > 0 ? RETURNED_READ_AHEAD : Number.POSITIVE_INFINITY;
  }

  /** The message that a length limit drops next: the oldest of the lowest priority. */
  get #oldest(): IndexEntry | Page | undefined {
    const { backlog, shelves } = this.window;
    let unsent = backlog.lanes.findLast(({ isEmpty }) => !isEmpty)?.peek();
    for (const shelf of shelves?.stalled.byName.values() ?? [])
      if (unsent === undefined || isDroppedBefore(firstOf(shelf), unsent.position)) unsent = shelf.peek();
    const returned = this.settings.overflow === 'drop-unsent' ? undefined : this.window.firstReady()?.entry;
    const lowest = returned && (!unsent || isDroppedBefore(returned.position, unsent.position)) ? returned : unsent;
    return this.#hasUrgentLane ? this.next : lowest;
  }

  // ---- settlement

  /** The slots that a settlement names. It fails as a whole unless the caller still holds the lease of each. */
  held({ first, last, leaseId }: Settlement, owner?: string): Result<Slot[]> {
    const { now } = this.#environment;
    const slots: Slot[] = [];
    for (let position = first; position <= last; position++) {
      const slot = this.window.get(position);
      const isHolder = leaseId === undefined ? slot?.owner === owner : slot?.leaseId === leaseId;
      if (slot?.state !== 'leased' || !isHolder || (slot.until > 0 && slot.until <= now))
        return failed('STALE_LEASE', `the lease on message ${position} of queue ${this.ref.name} has ended`);
      slots.push(slot);
    }
    return ok(slots);
  }

  /**
   * Applies a consumer's settlement: it ends the leases, extends them, or notes that a handler has started.
   * Returns the lease id, or 0 if the settlement has only ended the lease of a cancelled message.
   */
  settle(settlement: Settlement, owner?: string): Result<number> {
    const held = this.held(settlement, owner);
    if (!held.ok) return held;
    const slots = held.value;
    const { action, delayMs, reason, stallsMax } = settlement;
    const { now } = this.#environment;
    const renewedId = action === 'extend' && settlement.renewId ? this.nextLeaseId(slots) : undefined;
    const cancelled = slots.find((slot) => slot.reason === 'cancelled');
    for (const slot of slots) {
      if (renewedId !== undefined) postponedLeases.set(slot, renewedId);
      slot.leaseId = renewedId ?? slot.leaseId;
      slot.stallsMax = stallsMax ?? slot.stallsMax;
      if (reason !== undefined) this.#noteError(slot, reason, reason.slice(0, ERROR_CHARS_MAX));
      if (action === 'start') this.window.transition(slot, 'leased', slot.until);
      else if (slot.reason === 'cancelled') this.window.finish(slot);
      else if (action === 'ack') this.#complete(slot);
      else if (action === 'reject') this.discard(slot, 'rejected');
      else if (action === 'nack')
        this.#retry(slot, delayMs ?? retryDelayMs(this.settings.backoff, slot.deliveries, this.#environment.random()));
      else if (action === 'release') {
        slot.deliveries--;
        slot.holder = undefined;
        this.#return(slot, delayMs ?? 0);
      } else if (slot.until > 0) this.window.transition(slot, 'leased', now + (delayMs ?? this.settings.leaseMs));
    }
    this.wake();
    if (cancelled === undefined) return ok(slots[0]?.leaseId ?? 0);
    if (action !== 'extend') return ok(0);
    return failed('STALE_LEASE', `message ${cancelled.entry.position} of queue ${this.ref.name} was cancelled`);
  }

  #noteError(slot: Slot, text: string, error = slot.error): void {
    const history = this.extension === undefined ? withAttempt(slot.history, slot.deliveries, text) : '';
    this.window.setError(slot, error, history);
  }

  /** A job stays until its result is on its way. */
  #complete(slot: Slot): void {
    assert(slot.state === 'leased' && slot.reason !== 'cancelled', 'only a live lease can be acked');
    this.count('acked');
    if (!this.settings.jobs) this.window.finish(slot);
    else {
      slot.reason = 'completed';
      this.window.transition(slot, 'dead');
    }
  }

  /** Returns a lease id that is higher than the earlier ones of these slots. */
  nextLeaseId(slots: readonly Slot[]): number {
    let leaseId = Math.max(this.#environment.now, this.settings.ordered === 'none' ? 0 : this.lastLeaseId + 1);
    for (const slot of slots) leaseId = Math.max(leaseId, slot.leaseId + 1);
    this.lastLeaseId = leaseId;
    this.isSummaryStale = true;
    return leaseId;
  }

  /** Ends the leases of a consumer that is gone, as if they had timed out. */
  release(owner: string, why?: string): void {
    this.releaseWhere((slot) => slot.owner === owner, why);
  }

  /** Returns the owner's leased messages as if they had never been delivered. */
  undeliver(owner: string, except?: ReadonlySet<number>): void {
    for (const { state, owner: holder, entry } of this.window.counts.leased > 0 ? this.window.slots : [])
      if (state === 'leased' && holder === owner && !except?.has(entry.position))
        this.settle({ first: entry.position, last: entry.position, action: 'release' }, owner);
  }

  releaseWhere(matches: (slot: Slot) => boolean, why?: string): void {
    for (const slot of this.window.slots) if (slot.state === 'leased' && matches(slot)) this.#endLease(slot, why);
    this.wake();
  }

  /** Call before an entry gets a hash or a past. */
  extend(): void {
    if (this.isExtended) return;
    this.isExtended = true;
    this.noteExtension();
  }

  /** Takes the messages of a lane up to this position into the window. */
  hold(position: number): void {
    this.window.reach(position);
  }

  /** Whether {@link takeOut} would store a hole or a splice. */
  isFar(position: number, index: QueueIndex | undefined): boolean {
    const { backlog } = this.window;
    if (this.window.get(position) !== undefined) return false;
    const isHidden = index?.shelf !== undefined || (backlog.indexed && backlog.pageUpTo(position) !== undefined);
    return isHidden || !this.canReach(position);
  }

  /** Finishes a message wherever it is. `index` is what the window's `find` has reported. */
  takeOut(position: number, index: QueueIndex | undefined, total: keyof QueueTotals, isFar: boolean): void {
    const { window } = this;
    if (!isFar) window.finish(window.reach(position) as Slot);
    else if (index !== undefined)
      this.#environment.change(this, { type: 'spliced', ...index.spliceOf({ position, last: position }, []) });
    else if (!window.backlog.indexed) window.punch(window.backlog, position);
    this.count(total);
    this.changed = true;
    this.wake();
  }

  /** A leased message keeps its place in the limits until its worker has learnt of the cancellation. */
  cancel(position: number, index: QueueIndex | undefined): void {
    const slot = this.window.get(position);
    if (slot?.state === 'leased' && slot.until > 0) {
      slot.reason = 'cancelled';
      this.window.transition(slot, 'leased', slot.until);
      this.count('dropped');
      this.wake();
    } else {
      const isDistant =
        slot === undefined && (position >= DEFERRED_START || this.window.backlog.distanceTo(position) > CANCEL_REACH);
      this.takeOut(position, index, 'dropped', isDistant || this.isFar(position, index));
    }
  }

  /** Whether a later job with its id waits for the job at this position, which therefore gets no further attempt. */
  isReplaced(position: number): boolean {
    return this.window.shelves?.get(followerShelf(position)) !== undefined;
  }

  /** Cancels a job that has returned from its worker, because a later one with its id is waiting for it. */
  supersede(slot: Slot): void {
    if (slot.state === 'dead' || slot.state === 'parked') return;
    slot.reason = 'cancelled';
    this.window.transition(slot, 'dead');
  }

  /** Makes a message ready that waits on a timed shelf. Returns false for any other. */
  hurry(entry: IndexEntry, index: QueueIndex): boolean {
    const kind = deferredKindOf(index.shelf);
    if (kind !== 'delayed' && kind !== 'retrying') return false;
    const { position } = entry;
    this.#environment.change(this, { type: 'spliced', ...index.spliceOf({ position, last: position }, []) });
    this.window.release(entry as DeferredEntry);
    this.wake();
    return true;
  }

  /** Makes a message ready that waits for a retry or has failed. Returns false for any other. */
  retryNow(slot: Slot): boolean {
    const hasFailed = (slot.state === 'parked' || slot.state === 'dead') && slot.reason !== 'completed';
    if (!hasFailed && slot.state !== 'delayed') return false;
    if (hasFailed) {
      slot.deliveries = 0;
      slot.stalls = 0;
      slot.reason = '';
      this.window.setError(slot, slot.error, '');
      this.window.setReport(slot, null);
    }
    this.window.transition(slot, 'ready');
    this.wake();
    return true;
  }

  /** Finishes a message as acked, whether or not it is leased. Returns false if it is finished, shelved or spilled. */
  remove(position: number): boolean {
    const slot = this.window.reach(position);
    if (slot !== undefined) this.finish(slot, 'acked');
    this.wake();
    return slot !== undefined;
  }

  /**
   * Returns false while expired or excess messages have yet to become dead letters, which a purge would drop. Where they
   * cannot, a purge is the way out, and is allowed.
   */
  preparePurge(): boolean {
    if (!this.isOverdue) return true;
    this.trimHead({ left: STEPS_BEFORE_PURGE });
    this.wake();
    return !this.isOverdue || this.#environment.isSpillFailing;
  }

  /** Whether {@link trimHead} has further dead letters to make. */
  get isOverdue(): boolean {
    if (!this.#moves('overflow')) return false;
    if (!this.#rejectsOverflow && this.#exceedsLimit(0, 0) && this.#oldest !== undefined) return true;
    const heads = [this.window.firstReady()?.entry, ...this.window.backlog.lanes.map((lane) => lane.peek())];
    return (
      this.#moves('expired') && heads.some((head) => head && head.expiresAt > 0 && head.expiresAt <= this.#expiryClock)
    );
  }

  /** Parked dead letters do not count, nor do the shelved ones for which they leave no room. */
  get owesDeadLetters(): boolean {
    const { counts, shelves } = this.window;
    return counts.dead > 0 || ((this.isOverdue || (shelves?.dead.length ?? 0) > 0) && this.refused < this.deadMax);
  }

  get #expiryClock(): number {
    return this.remains?.deletedAt ?? this.#environment.now;
  }

  /**
   * Drops the messages that wait, and returns their number. Leased and dead messages and delayed jobs stay.
   * @param end the end offset of a partition queue's partition.
   */
  purge(end = 0): number {
    const { backlog, shelves, length } = this.window;
    const before = this.totals.dropped;
    const sets = shelves === null ? [] : [...shelves.waiting, shelves.retrying];
    if (shelves !== null && this.parkedOnShelves > 0) sets.push(shelves.dead);
    for (const shelf of sets.flatMap((set) => set.shelves))
      this.#environment.change(this, { type: 'spliced', ...shelf.spliceOf({ position: 0, last: shelf.end }, []) });
    this.count('dropped', length - this.window.length);
    for (const slot of this.window.slots)
      if (slot.state !== 'leased' && slot.state !== 'dead') this.finish(slot, 'dropped');
    this.count('dropped', backlog.indexed ? backlog.length : backlog.lengthUpTo(end));
    if (backlog.indexed) {
      this.window.clearIndex();
      backlog.turn = 0;
    } else this.window.skipBefore(backlog, end);
    this.wake();
    return this.totals.dropped - before;
  }

  /** Finishes a partition queue's messages before an offset. Returns false, without a change, if some are on shelves. */
  advance(offset: number): boolean {
    const { window } = this;
    if (window.shelves?.all.some((shelf) => Math.min(window.deferredFrom, firstOf(shelf)) < offset)) return false;
    for (const slot of window.slots) if (slot.entry.position < offset && slot.state !== 'dead') window.finish(slot);
    if (!window.backlog.indexed) window.skipBefore(window.backlog, offset);
    this.wake();
    return true;
  }

  unpark(action: 'retry' | 'dead-letter'): number {
    const parked = [...this.window.slots].filter(({ state }) => state === 'parked');
    for (const slot of parked) {
      if (slot.reason === 'completed') this.window.transition(slot, 'dead');
      else if (action === 'dead-letter') this.discard(slot, (slot.reason as DeadLetterReason) || 'delivery-limit');
      else this.retryNow(slot);
    }
    this.wake();
    return parked.length;
  }

  /** Makes the parked dead letters due again. */
  retryRefused(): void {
    for (const slot of this.window.slots) if (isRefused(slot)) this.window.transition(slot, 'dead');
  }

  finish(slot: Slot, total: keyof QueueTotals): void {
    this.window.finish(slot);
    this.count(total);
  }

  /** Dead-letters a message that no consumer has got. */
  reject(slot: Slot, error: string): void {
    this.window.setError(slot, error, slot.history);
    this.discard(slot, 'rejected');
  }

  /** Dead-letters a message if the queue is set up for that, and otherwise drops it. */
  discard(slot: Slot, reason: DeadLetterReason): void {
    const expired = reason === 'expired';
    if (slot.reason === 'cancelled') this.window.finish(slot);
    else if (!this.#moves(reason)) {
      this.finish(slot, expired ? 'expired' : 'dropped');
      if (expired || reason === 'overflow') this.#environment.lose(this, slot.entry, reason);
    } else {
      if (expired) this.count('expired');
      slot.reason = reason;
      this.window.transition(slot, 'dead');
    }
  }

  #moves(reason: DeadLetterReason): boolean {
    return this.settings.deadLetterTopic !== '' && (reason !== 'expired' || this.settings.deadLetterExpired);
  }

  /** Whether a failure of the present delivery is final. */
  isLastDelivery({ entry, deliveries }: Pick<Slot, 'entry' | 'deliveries'>): boolean {
    const deliveriesMax = (this.settings.jobs && entry.tag) || this.settings.deliveriesMax;
    return deliveriesMax >= 0 && deliveries >= deliveriesMax;
  }

  /** Ends a failed delivery. The message gets another one, unless this was its last. */
  #retry(slot: Slot, delayMs: number): void {
    assert(slot.state === 'leased', 'only a leased message can fail');
    if (slot.reason === 'cancelled') this.window.finish(slot);
    else if (!this.isLastDelivery(slot)) {
      this.count('retried');
      this.#return(slot, delayMs);
    } else if (this.settings.poison === 'dead-letter') this.discard(slot, 'delivery-limit');
    else this.window.transition(slot, 'parked');
  }

  #return(slot: Slot, delayMs: number): void {
    if (delayMs > 0) this.window.transition(slot, 'delayed', this.#environment.now + delayMs);
    else this.window.transition(slot, 'ready');
  }

  // ---- timers and limits

  /** Ends the leases and retry delays that are due. */
  endDue(): void {
    for (const slot of this.window.takeDue(this.#environment.now)) {
      if (slot.state === 'leased') this.#endLease(slot);
      else this.window.transition(slot, 'ready');
    }
  }

  /**
   * Moves the timers by a time that did not pass for the workers. Only leases wait for downtime.
   * @param from a timer that had ended by then stays.
   */
  shiftTimers(ms: number, from: number, isDowntime: boolean): void {
    const { window } = this;
    for (const slot of window.counts.leased + window.counts.delayed > 0 ? window.slots : [])
      if (slot.until > from && (slot.state === 'leased' || !isDowntime))
        window.transition(slot, slot.state, slot.until + ms);
    if (isDowntime) return;
    if (this.isExtended) {
      window.shiftMs += ms;
      this.noteExtension();
    }
    if (this.throttledUntil > 0) this.throttledUntil += ms;
    if (this.recentDeliveries.length === 0) return;
    this.recentDeliveries = this.recentDeliveries.map(([at, deliveries]) => [at + ms, deliveries]);
    this.isSummaryStale = true;
  }

  /** Has the next checkpoint cover the fields of an extended queue. */
  noteExtension(): void {
    this.isExtensionStale = true;
    this.changed = true;
    this.wake();
  }

  /**
   * Ends a lease that its consumer has not settled. That counts as a failed delivery only if a handler had begun, and
   * the worker allows no further stall.
   */
  #endLease(slot: Slot, why = LEASE_ENDED): void {
    const hasBegun = slot.stallsMax !== NOT_BEGUN;
    if (hasBegun && slot.reason !== 'cancelled') this.#environment.stalled(this, slot);
    if (hasBegun) slot.stalls++;
    if (slot.reason === 'cancelled' || (hasBegun && slot.stalls > slot.stallsMax)) {
      this.#noteError(slot, why);
      this.#retry(slot, 0);
      return;
    }
    slot.deliveries--;
    this.count('retried');
    this.#return(slot, 0);
  }

  /** Removes expired and excess messages from the head. Returns when to call again, in Unix ms. */
  trimHead(steps: Steps): number {
    const { backlog } = this.window;
    let next = this.#expire(null, steps);
    if (backlog.indexed) {
      for (const lane of backlog.lanes) next = Math.min(next, this.#expire(lane, steps));
      const wasTrimming = this.isTrimming;
      this.isTrimming = !this.#dropExcess(steps);
      if (wasTrimming && !this.isTrimming) this.wake();
    }
    if (steps.left === 0) this.wake();
    return this.remains === undefined ? next : NEVER;
  }

  /** Call in place of {@link trimHead} while the queue may not trim. It stops deliveries beyond a length limit. */
  deferTrim(): void {
    this.isTrimming = !this.#rejectsOverflow && this.#exceedsLimit(0, 0);
  }

  /** Discards the oldest messages while a length limit is exceeded. Returns false if some are left for later. */
  #dropExcess(steps: Steps): boolean {
    const { dead } = this.window.counts;
    for (; !this.#rejectsOverflow && this.#exceedsLimit(0, 0); steps.left--) {
      const oldest = this.#oldest;
      if (oldest === undefined) break;
      const piece = steps.left > 0 ? this.#excessPiece(oldest) : undefined;
      if (piece !== undefined) {
        // The dead letters of this turn must reach the shelf first.
        if (this.window.counts.dead > dead) {
          this.wake();
          return false;
        }
        if (this.#discardPiece(piece)) {
          steps.left = Math.max(1, steps.left - PIECE_STEPS);
          continue;
        }
      }
      if (steps.left > 0 && this.#discardHead(oldest, 'overflow')) continue;
      return false;
    }
    return true;
  }

  /** The piece that starts with the oldest message, if all of it can go at once. A block never opens a shelf. */
  #excessPiece(oldest: IndexEntry | Page): Piece | undefined {
    const { backlog, shelves } = this.window;
    const piece = backlog.lanes.findLast(({ isEmpty }) => !isEmpty)?.pieces[0];
    if (piece === undefined || headOf(piece) !== oldest || this.#hasUrgentLane) return undefined;
    const isMovable =
      piece instanceof Page
        ? !piece.isStale
        : piece.length > PIECE_STEPS && (!this.#moves('overflow') || shelves?.dead.length);
    return isMovable && this.#exceedsLimit(-piece.length, -piece.bytes) ? piece : undefined;
  }

  /** Discards the head of a lane without reading it. Returns false if that would put dead letters out of order. */
  #discardPiece(piece: Piece): boolean {
    const { position: first, last } = piece;
    const shelf = deadShelf(first, 'overflow');
    if (this.#moves('overflow')) {
      const shelved = this.window.shelves?.get(shelf)?.pieces.at(-1)?.last ?? first;
      for (const { entry, reason } of this.window.dead)
        if (reason === 'overflow' && entry.position > shelved && entry.position < first) return false;
      this.#environment.change(this, { type: 'spliced', first, last, pieces: [piece.stored()], shelf });
    } else {
      this.count('dropped', piece.length);
      this.#environment.lose(this, piece, 'overflow');
    }
    this.window.skip(first, last);
    return true;
  }

  /** Returns false if the message must wait for its page or for room on a shelf. The queue is then woken. */
  #discardHead(head: IndexEntry | Page, reason: DeadLetterReason): boolean {
    const { dead, parked } = this.window.counts;
    if (head instanceof Page) this.#environment.loadHead(this, head);
    else if (!this.#moves(reason) || dead + parked < this.deadMax || this.#environment.mayShelve(this)) {
      const shelf = this.window.shelves?.stalled.shelves.find((one) => firstOf(one) === head.position)?.shelf;
      if (shelf !== undefined) this.#environment.change(this, { type: 'unshelved', shelf, count: 1 });
      this.discard(this.window.reach(head.position) as Slot, reason);
      return true;
    }
    return false;
  }

  /**
   * Discards the expired messages at the head of a lane. Returns when the next one expires, in Unix ms.
   * @param lane null for the messages that have returned to the window.
   */
  #expire(lane: QueueIndex | null, steps: Steps): number {
    const now = this.#expiryClock;
    for (; steps.left > 0; steps.left--) {
      const entry = lane === null ? this.window.firstReady()?.entry : lane.peek();
      if (entry === undefined || entry.expiresAt === 0 || !this.mayExpire(entry)) break;
      // A message whose last moment is now has had its chance in the dispatch before this call.
      if (entry.expiresAt > now) return entry.expiresAt;
      const isReadable = !(entry instanceof Page) && this.remains === undefined;
      const record = isReadable ? this.#environment.recordForExpiry(this, entry) : undefined;
      if (record === null) break;
      const deadline = record ? this.deadlineOf(entry.expiresAt, record) : this.#restated(entry.expiresAt);
      if (deadline > now) return this.#environment.dateLagMs > 0 ? now + PENDING_STEP_POLL_MS : deadline;
      if (!this.#discardHead(entry, 'expired')) break;
    }
    return NEVER;
  }

  /** Dead-letters some of the messages whose records retention is about to delete. Returns a page that is in the way. */
  evict(range: LogRange): Page | undefined {
    const { backlog, counts } = this.window;
    for (const slot of this.window.slots)
      if (slot.state !== 'dead' && slot.reason !== 'completed' && isInRange(slot.entry, range))
        this.discard(slot, 'overflow');
    const deadMax = this.#environment.isFullFor(this) ? DEAD_MIN : Math.min(DEAD_MAX, this.#environment.deadPerQueue);
    const positions: number[] = [];
    let page: Page | undefined;
    for (const entries of backlog.indexed ? backlog.lanes.map((lane) => lane.from(0, range)) : [backlog.from(0)])
      for (const entry of entries) {
        if (counts.dead + positions.length >= deadMax) break;
        const ahead = backlog.indexed ? backlog.pageUpTo(entry.position) : undefined;
        if (this.canReach(entry.position)) page ??= ahead;
        if (ahead || !isInRange(entry as IndexEntry, range) || !this.canReach(entry.position)) break;
        positions.push(entry.position);
      }
    for (const position of positions) this.discard(this.window.reach(position) as Slot, 'overflow');
    this.wake();
    return page;
  }

  /** Whether the window stays within its limit if it is extended to this position. */
  canReach(position: number): boolean {
    const distance = this.window.backlog.distanceTo(position);
    return distance <= 0 || this.window.size + distance < this.settings.unackedMax;
  }
}
