/** One round of handing a queue's messages to its consumers, within their credit and the queue's limits. */

import { assert } from '../../base/assert.ts';
import type { PartitionId, TopicId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { contentBytes, type StoredMessage } from '../../model/message.ts';
import { DEFAULT_JOB_NAME, JOB } from '../../model/queues/job.ts';
import type { Delivery } from '../../model/queues/queue.ts';
import { headerBytes } from '../../records/properties.ts';
import type { Unreadable } from '../../records/values/cursor.ts';
import { LANE_POSITIONS } from './backlog.ts';
import type { Consumer } from './consumer.ts';
import { deferredKindOf, laneOfShelf } from './deferred.ts';
import type { IndexEntry } from './index/entry.ts';
import { Page, sumOf } from './index/page.ts';
import type { QueueIndex } from './index/queue-index.ts';
import { creditOf, type Queue } from './queue.ts';
import { withDelivery } from './rate-window.ts';
import type { Gap, Lookup } from './record-cache.ts';
import { firstOf, stalledShelf, subjectOf } from './shelves.ts';
import { holdsSince, isSuspect, quietMsOf, suspectsOf } from './suspects.ts';
import { NOT_BEGUN, type Slot } from './window.ts';

export interface QueueFilter {
  /** `Unreadable` is for a value whose fields might match, if the queue has a dead-letter topic for it. */
  (message: StoredMessage, queue: Queue): boolean | 'loading' | Unreadable;
  readonly readsValue?: true;
}

export interface DispatchSource {
  readonly now: number;
  /** Queue memory is used up for this queue, so its window must stay small. */
  isFullFor(queue: Queue): boolean;
  /** Even small windows have added up to too much. */
  readonly isOverdrawn: boolean;
  /** The filter returns `loading` while it lacks the schema of the value, and wakes the queue later. */
  filterOf(queue: Queue): QueueFilter | undefined;
  /** After `loading` or `end`, it wakes the queue. */
  lookup(log: PartitionId, offset: number, queue: Queue, consumer?: Consumer): Lookup;
  /** Whether a record that is `loading` waits for a remote store that fails. */
  isStalled(log: PartitionId, offset: number): boolean;
  topicOf(log: PartitionId): TopicId | undefined;
  loadHead(queue: Queue, page: Page): void;
}

/** For each topic and priority whose next record waits for the store: the messages passed, by the name of their shelf. */
export type Stalled = Map<string, Set<Slot>>;

/** Why a round ended. `yield`: it used its share of the turn and should be repeated. */
export type DispatchEnd = 'no credit' | 'drained' | 'loading' | 'throttled' | 'yield';

/** What one consumer gets in a round. */
interface Share {
  readonly consumer: Consumer;
  readonly slots: Slot[];
  readonly messages: StoredMessage[];
  /** The size of the stored batches, if the consumer gets those. */
  batchBytes: number;
  deliveries: Delivery[] | null;
}

const STEPS_MAX = 10_000;
/** Blocking a message counts as this many steps, because it stays in the window until the round ends. */
const BLOCKING_STEPS = 10;
/** Evaluating a filter counts as one step for each 128 of its characters. */
const FILTER_STEP_SHIFT = 7;
/** Reading a value counts as one step for each 32 of its bytes. */
const VALUE_STEP_SHIFT = 5;
/** The window of a fully ordered queue whose consumer takes runs. */
const RUN_MAX = 1_024;
const BYTES_MAX = 2 * MIB;
const WINDOW_MAX_WHEN_FULL = 1_000;
const WINDOW_MAX_WHEN_OVERDRAWN = 2;
/** A rate-limited queue saves up unused allowance for this long. */
const BURST_MS = 200;
/** A lease id that is further ahead is from another clock. */
const LEAD_MS_MAX = 10;

/** How many messages return from a shelf at once. */
const RETURNED_MAX = 500;
const DEFAULT_NAME = new TextEncoder().encode(DEFAULT_JOB_NAME);

const hasCredit = (consumer: Consumer): boolean => creditOf(consumer) > 0;
const topPriority = (max: number, { priority = 0 }: Consumer): number => Math.max(max, priority);

export function deliveryOf(
  message: StoredMessage,
  entry: IndexEntry,
  leaseId: number,
  deliveryCount: number,
  redelivered: boolean,
): Delivery {
  const { topic, partition, offset, timestamp, key, value, headers } = message;
  return {
    topic,
    partition,
    offset,
    timestamp,
    key,
    value,
    headers,
    position: entry.position,
    tag: entry.tag,
    leaseId,
    deliveryCount,
    redelivered,
  };
}

/**
 * Two hashes, so that long keys take no memory. A collision only makes two keys take turns. It names the key's shelf, so
 * it is part of the storage format, and its characters have 15 bits to be valid text.
 */
export function digestOf(key: Uint8Array): string {
  let a = 0x811c9dc5;
  let b = key.length;
  for (const byte of key) {
    a = Math.imul(a ^ byte, 0x01000193);
    b = Math.imul(b ^ (b >>> 15) ^ byte, 0x5bd1e995);
  }
  return String.fromCharCode(a & 0x7fff, a >>> 17, b & 0x7fff, b >>> 17);
}

const hasSameNames = ({ names }: Consumer, { names: others }: Consumer): boolean =>
  names !== undefined && names.size === others?.size && [...names].every((name) => others.has(name));

/** The position to which the first message of a shelf goes. For a page of a returning shelf, it is just before its lane. */
function rankOf(shelf: QueueIndex): number {
  if (deferredKindOf(shelf.shelf) === undefined) return firstOf(shelf);
  const head = shelf.peek() as IndexEntry | Page;
  return head instanceof Page ? laneOfShelf(shelf.shelf as string) * LANE_POSITIONS - 0.5 : (head.past?.home ?? 0);
}

function nameOf(slot: Slot, { headers }: StoredMessage): string {
  slot.name ??= digestOf(headerBytes(headers, JOB.name) ?? DEFAULT_NAME);
  return slot.name;
}

/**
 * Decides which consumer gets which message. The queue coordinator's `Dispatcher` creates one for each round, and calls
 * `run` once. State that outlasts the round belongs to the `Queue` or its window, and so does all that follows a lease.
 *
 * A round has two phases. First the consumers of the highest priority that have credit take turns, and each turn leases
 * one message (`#leaseNext`). A turn looks up the record of the queue's next message and takes it into the window. On
 * its way, it finishes the messages that the filter rejects or whose records are gone, discards expired ones, and skips
 * those that the consumer may not have yet. Then each consumer's share gets one lease id, and is delivered in one call
 * (`#deliver`).
 *
 * A round never waits. If a record, a page or a schema is not in memory, it ends with `loading`, and the source wakes
 * the queue later. After `STEPS_MAX` steps or `BYTES_MAX` bytes it ends with `yield`, so that other queues get their
 * turn. If a record waits for a failing remote store, an indexed queue without keys passes that message and the later
 * ones of its topic and priority, so that its other topics go on.
 *
 * Invariants:
 * - Only a ready message is leased, or a blocked one that continues the run of its key for the same consumer. In an
 *   ordered queue, no message is therefore delivered ahead of an earlier one with its key.
 * - A keyed queue leases nothing while the key of a slot is unknown.
 * - A lease needs credit of its consumer, and must be within the queue's limits on concurrency and on rates. Credit in
 *   bytes need only be positive, so the last message may overdraw it.
 * - A consumer gets nothing else during the quiet time of a suspect (suspects.ts), so one crash ends at most one message.
 * - A consumer gets the record that the slot refers to, is the only holder of the lease, and gets a lease id that is
 *   higher than any earlier one of that message.
 * - No consumer is called until all leases of the round are complete, because a consumer may change the queue.
 */
export class Dispatch {
  /** The jobs that a consumer has left, because it does not know their names. */
  passed: Set<Slot> | null = null;
  stalled: Stalled | null = null;
  /** The last consumer that has had to leave messages to the others because of a suspect. No event ends a quiet time. */
  busy: Consumer | null = null;
  /** Set if the round has ended because the next messages must first return from this shelf. */
  wanted: { readonly shelf: QueueIndex; readonly count: number } | null = null;
  /** Set if the round has ended because the messages before this offset must first be set aside. */
  hidden: { readonly log: PartitionId; readonly before: number } | null = null;
  /** The consumer that is being served, and the first of the returning shelves that it may take from. */
  #served: Consumer | null = null;
  #shelf: QueueIndex | undefined;
  readonly #queue: Queue;
  readonly #source: DispatchSource;
  readonly #filter: ReturnType<DispatchSource['filterOf']>;
  /** The size of a window that memory allows. */
  readonly #affordable: number = Number.POSITIVE_INFINITY;
  /** The consumers that may be served: all of them, unless the queue has a single active consumer. */
  readonly #active: readonly Consumer[];
  /** Undefined until the second consumer is served, because most rounds serve at most one. */
  #byConsumer: Map<Consumer, Share> | undefined;
  /** The shares that got the first and the latest lease of the round. */
  #first: Share | null = null;
  #last: Share | null = null;
  /** For the consumer that is being served, if it takes runs: the last message of each key that it has been given. */
  #runs: Map<string, Slot> | undefined;
  /** The work of the round so far, and the bytes that it has leased. */
  #steps = 0;
  #bytes = 0;

  constructor(queue: Queue, source: DispatchSource) {
    this.#queue = queue;
    this.#source = source;
    this.#filter = source.filterOf(queue);
    if (source.isFullFor(queue))
      this.#affordable = source.isOverdrawn ? WINDOW_MAX_WHEN_OVERDRAWN : WINDOW_MAX_WHEN_FULL;
    this.#active = queue.activeConsumers();
  }

  run(): DispatchEnd {
    const queue = this.#queue;
    const end = queue.stopped ? 'drained' : this.#leaseAll();
    queue.window.endPassing();
    queue.stalled = this.#countStalled();
    if (this.#last !== null && queue.consumers.length > 1 && !queue.settings.singleActiveConsumer) {
      const next = queue.consumers.indexOf(this.#last.consumer) + 1;
      queue.consumers = [...queue.consumers.slice(next), ...queue.consumers.slice(0, next)];
    }
    if (this.#first !== null) this.#deliver(this.#byConsumer ? [...this.#byConsumer.values()] : [this.#first]);
    // Consumers that settle during a delivery wake the queue again.
    if (end === 'drained' && queue.window.backlog.indexed && queue.ready === 0) queue.rest();
    if (end === 'loading' || end === 'yield') return end;
    for (const consumer of queue.consumers) {
      const isStandby = queue.settings.singleActiveConsumer && consumer !== this.#active[0];
      if (end !== 'no credit' || consumer.once || isStandby) consumer.drained?.();
      else consumer.starved?.();
    }
    return end;
  }

  /** Consumers may change the queue, so they are called only after all leases are complete. */
  #deliver(shares: readonly Share[]): void {
    for (const share of shares) share.deliveries = this.#complete(share);
    for (const { consumer, deliveries, messages } of shares) consumer.deliver(deliveries as Delivery[], messages);
  }

  /** The consumers of the highest priority that have credit take turns. */
  #leaseAll(): DispatchEnd {
    const { window } = this.#queue;
    // Once the keys are known, shelved messages may return, and those go first.
    if (window.keyLimit !== null && window.hasUnkeyed) return this.#assignKeys() ? 'yield' : 'loading';
    let eligible = this.#active;
    let idle: DispatchEnd = 'no credit';
    for (;;) {
      if (!eligible.every(hasCredit)) eligible = eligible.filter(hasCredit);
      if (eligible.length === 0) return idle;
      const stop = this.#takeTurns(eligible);
      if (stop === null) continue;
      const [end, consumer] = stop;
      const isBusy = consumer === this.busy;
      if (end !== 'drained' || (consumer.names === undefined && !isBusy)) return end;
      // There may be suspects for other consumers, and jobs for consumers with other names.
      eligible = eligible.filter((other) => (isBusy ? other !== consumer : !hasSameNames(consumer, other)));
      idle = end;
    }
  }

  #takeTurns(eligible: readonly Consumer[]): readonly [DispatchEnd, Consumer] | null {
    const top = eligible.reduce(topPriority, Number.NEGATIVE_INFINITY);
    for (const consumer of eligible) {
      while ((consumer.priority ?? 0) === top && hasCredit(consumer)) {
        const end = this.#leaseNext(consumer);
        if (end !== null) return [end, consumer];
        if (!consumer.once && eligible.length > 1) break;
      }
    }
    return null;
  }

  #turnTo(consumer: Consumer): void {
    this.#served = consumer;
    this.#queue.window.endPassing();
    this.#chooseShelf(consumer);
  }

  #chooseShelf({ names }: Consumer): void {
    const { shelves } = this.#queue.window;
    this.#shelf = undefined;
    if (!shelves?.returning.length && !shelves?.stalled.length) return;
    const offered = [
      ...[...shelves.returning.byName].filter(([name]) => names?.has(subjectOf(name)) !== false),
      ...[...shelves.stalled.byName].filter(([name]) => !this.stalled?.has(name)),
    ];
    for (const [, shelf] of offered) if (!this.#shelf || rankOf(shelf) < rankOf(this.#shelf)) this.#shelf = shelf;
  }

  /** A transient message keeps no order with the others, and could not leave the window. */
  #isBehindStalled({ position, log, transient }: IndexEntry): boolean {
    const [first] = this.stalled?.get(stalledShelf(position, this.#source.topicOf(log))) ?? [];
    return first !== undefined && first.entry.position <= position && !transient;
  }

  /** In a keyed queue, the record may have the key of any later message. */
  #mayPass({ log, logOffset }: IndexEntry): boolean {
    const { window } = this.#queue;
    return window.backlog.indexed && !window.isKeyed && this.#source.isStalled(log, logOffset);
  }

  #passStalled({ position, log }: IndexEntry, consumer: Consumer): void {
    const { window } = this.#queue;
    this.#steps += window.get(position) === undefined ? BLOCKING_STEPS : -1;
    const slot = window.reach(position) as Slot;
    const name = stalledShelf(position, this.#source.topicOf(log));
    window.pass(slot);
    this.stalled ??= new Map();
    if (this.stalled.get(name)?.add(slot) !== undefined) return;
    this.stalled.set(name, new Set([slot]));
    this.#chooseShelf(consumer);
  }

  #countStalled(): number {
    let count = 0;
    for (const [name, { size }] of this.stalled ?? [])
      count += size + sumOf(this.#queue.window.shelves?.get(name)?.pieces ?? [], 'length');
    return count;
  }

  #precedes(shelf: QueueIndex, entry: IndexEntry | Page | undefined): boolean {
    return this.#roomFor(shelf) > 0 && rankOf(shelf) < (entry?.position ?? Infinity);
  }

  /** Ready messages take no room from a stalled shelf, or they would overtake the earlier messages of their topic. */
  #roomFor({ shelf }: QueueIndex): number {
    const { window, windowMax } = this.#queue;
    const used = deferredKindOf(shelf) === undefined ? window.size - window.counts.ready : window.size;
    return Math.min(windowMax, this.#affordable) - used;
  }

  #pass(slot: Slot): void {
    this.#queue.window.pass(slot);
    this.passed = (this.passed ?? new Set<Slot>()).add(slot);
  }

  /** Returns null after leasing one message, or after ending the consumer's credit. */
  #leaseNext(consumer: Consumer): DispatchEnd | null {
    const queue = this.#queue;
    const { window } = queue;
    const { now } = this.#source;
    const ordered = queue.settings.ordered !== 'none';
    if (queue.resumesAt > now) return 'throttled';
    if (queue.leasesLeft <= 0) return 'drained';
    if (queue.suspects !== null && suspectsOf(queue, consumer, now).length > 0) return this.#leaveToOthers(consumer);
    if (this.#last?.consumer !== consumer) {
      this.#runs = undefined;
      if (ordered && consumer.takesRuns && !this.#isLoadedFor(consumer)) return 'loading';
    }
    if (this.#served !== consumer) this.#turnTo(consumer);
    const { names } = consumer;
    while (this.#steps++ < STEPS_MAX && this.#bytes < BYTES_MAX) {
      if (ordered && !this.#assignKeys()) return 'loading';
      const entry = this.#nextInRun()?.entry ?? this.#candidate(consumer);
      if (this.#shelf !== undefined && this.#precedes(this.#shelf, entry)) {
        const room = this.#roomFor(this.#shelf);
        this.wanted = { shelf: this.#shelf, count: Math.min(RETURNED_MAX, room, creditOf(consumer)) };
        return 'loading';
      }
      if (entry === undefined) return 'drained';
      const known = names || window.counts.ready > 0 || this.#runs ? window.get(entry.position) : undefined;
      if (names && known?.name !== undefined && !names.has(known.name)) {
        this.#pass(known);
        this.#steps--;
        continue;
      }
      if (known !== undefined && isSuspect(queue, known)) {
        if (consumer.once && this.#shareOf(consumer) !== undefined) {
          consumer.credit.messages = 0;
          return null;
        }
        const quietMs = quietMsOf(queue, known);
        if (quietMs > 0 && (this.#shareOf(consumer) !== undefined || holdsSince(queue, consumer, now - quietMs)))
          return this.#leaveToOthers(consumer);
      } else if (queue.pausedOwners?.has(consumer.owner)) return this.#leaveToOthers(consumer);
      if (entry instanceof Page) {
        this.#source.loadHead(queue, entry);
        return 'loading';
      }
      const isBehind = this.stalled !== null && this.#isBehindStalled(entry);
      const message = isBehind ? 'loading' : this.#source.lookup(entry.log, entry.logOffset, queue, consumer);
      if (message === 'loading' && (isBehind || this.#mayPass(entry))) {
        this.#passStalled(entry, consumer);
        continue;
      }
      if (typeof message === 'string') return message === 'end' ? 'drained' : 'loading';
      if ('next' in message) {
        if (message.isKept) return this.#endAtHidden(entry, message);
        this.#skip(entry, message);
        continue;
      }
      if (consumer.wholeBatches && !this.#fits(consumer, message)) {
        consumer.credit.bytes = 0;
        return null;
      }
      const slot = window.reach(entry.position) as Slot;
      if (window.isKeyed && !this.#assignKeys()) return 'loading';
      const expiresAt = window.backlog.indexed ? entry.expiresAt : queue.expiryOf(message);
      this.#steps += queue.settings.filter.length >> FILTER_STEP_SHIFT;
      if (this.#filter?.readsValue) this.#steps += (message.value?.length ?? 0) >> VALUE_STEP_SHIFT;
      const passes = this.#filter?.(message, queue);
      if (passes === 'loading') return passes;
      if (passes === false) window.finish(slot);
      else if (slot.state !== 'ready' && !this.#continuesRun(slot)) continue;
      else if (queue.deadlineOf(expiresAt, message) < now && queue.mayExpire(entry)) queue.discard(slot, 'expired');
      else if (typeof passes === 'object') queue.reject(slot, `the filter cannot read the value: ${passes.message}`);
      else if (names !== undefined && !names.has(nameOf(slot, message))) {
        this.#pass(slot);
        this.#steps += BLOCKING_STEPS;
      } else if (window.keyLimit?.admits(slot) === false) {
        window.setWaiting(slot, 'blocked');
        this.#steps += BLOCKING_STEPS;
        // Shelving makes room. A full window would deliver its own messages before those of a higher priority.
        if (window.size >= queue.windowMax) break;
      } else {
        this.#lease(consumer, slot, message);
        if (consumer.takesRuns && slot.key !== null) this.#runs = (this.#runs ?? new Map()).set(slot.key, slot);
        return null;
      }
    }
    return 'yield';
  }

  #endAtHidden({ log }: IndexEntry, { next }: Gap): DispatchEnd {
    this.hidden = { log, before: next };
    return 'loading';
  }

  #leaveToOthers(consumer: Consumer): DispatchEnd {
    this.busy = consumer;
    return 'drained';
  }

  /** Only a consumer's first batch may exceed its bytes. */
  #fits(consumer: Consumer, { batch }: StoredMessage): boolean {
    const share = this.#shareOf(consumer);
    if (share === undefined || share.messages.at(-1)?.batch === batch) return true;
    return share.batchBytes + batch.length <= consumer.credit.bytes;
  }

  #shareOf(consumer: Consumer): Share | undefined {
    return this.#last?.consumer === consumer ? this.#last : this.#byConsumer?.get(consumer);
  }

  /** A run that ended at a record still being read would hold back its rest until the consumer has settled it. */
  #isLoadedFor({ credit }: Consumer): boolean {
    const { backlog } = this.#queue.window;
    const first = backlog.indexed ? undefined : backlog.peek();
    // The cache does not keep more large records than one dispatch delivers.
    const bytesMax = Math.min(credit.bytes, BYTES_MAX);
    for (let count = 0, bytes = 0; first !== undefined && count < credit.messages && bytes < bytesMax; count++) {
      const message = this.#source.lookup(first.log, first.logOffset + count, this.#queue);
      if (typeof message === 'string' || 'next' in message) return message !== 'loading';
      bytes += contentBytes(message);
    }
    return true;
  }

  #nextInRun(): Slot | undefined {
    const last = this.#runs === undefined ? undefined : this.#last?.slots.at(-1);
    return last && this.#queue.window.blockedBehind(last);
  }

  #continuesRun(slot: Slot): boolean {
    const last = slot.key === null ? undefined : this.#runs?.get(slot.key);
    return last !== undefined && this.#queue.window.blockedBehind(last) === slot;
  }

  /** The message to try next. A window that may not grow offers only its own ready slots. */
  #candidate({ takesRuns }: Consumer): IndexEntry | Page | undefined {
    const queue = this.#queue;
    const { window, settings } = queue;
    const sizeMax = settings.ordered === 'all' ? Math.min(takesRuns ? RUN_MAX : 1, queue.windowMax) : queue.windowMax;
    const isClosed = window.size >= sizeMax || window.size >= this.#affordable;
    return isClosed ? window.firstReady()?.entry : queue.next;
  }

  /** Keys are not logged, so after a recovery they are read again. Returns false while that is in progress. */
  #assignKeys(): boolean {
    const { window, settings } = this.#queue;
    for (const slot of window.unkeyed) {
      const message = this.#source.lookup(slot.entry.log, slot.entry.logOffset, this.#queue);
      if (typeof message === 'string') return false;
      if (settings.ordered === 'all') window.assignKey(slot, '');
      else window.assignKey(slot, 'next' in message || message.key === null ? null : digestOf(message.key));
    }
    return true;
  }

  /** Finishes the messages whose offsets have no record to deliver. */
  #skip({ position }: IndexEntry, gap: Gap): void {
    const { window } = this.#queue;
    const slot = window.get(position);
    const last = slot !== undefined || window.backlog.indexed ? position : gap.next - 1;
    if (gap.lost || window.backlog.indexed) this.#queue.count('dropped', last - position + 1);
    if (slot === undefined) window.skip(position, last);
    else window.finish(slot);
  }

  #lease(consumer: Consumer, slot: Slot, message: StoredMessage): void {
    const { credit, sharedCredit, leaseMs } = consumer;
    assert(slot.state === 'ready' || this.#continuesRun(slot), 'only a ready message can be leased');
    assert(!this.#queue.window.hasUnkeyed, 'all keys must be known before a lease');
    const { log, logOffset } = slot.entry;
    assert(
      message.log === log && message.logOffset === logOffset,
      'the record is not the one that the queue refers to',
    );
    assert(hasCredit(consumer) && this.#queue.leasesLeft > 0, 'a lease exceeds the credit or the limit on concurrency');
    const bytes = contentBytes(message);
    credit.messages--;
    if (!consumer.wholeBatches) credit.bytes -= bytes;
    if (sharedCredit !== undefined) {
      sharedCredit.messages--;
      sharedCredit.bytes -= bytes;
    }
    if (isSuspect(this.#queue, slot)) {
      const quietMs = quietMsOf(this.#queue, slot);
      if (quietMs > 0)
        this.#queue.suspects = [...(this.#queue.suspects ?? []), { slot, quietMs, until: this.#source.now + quietMs }];
      if (consumer.once) credit.messages = 0;
    }
    this.#throttle(bytes);
    slot.deliveries++;
    slot.stallsMax = consumer.reportsStarts ? NOT_BEGUN : 0;
    slot.owner = consumer.owner;
    slot.holder = consumer.holder;
    this.#queue.window.transition(slot, 'leased', leaseMs ? this.#source.now + leaseMs : 0);
    const share = this.#shareOf(consumer);
    const batchBytes = consumer.wholeBatches ? message.batch.length : 0;
    if (!consumer.wholeBatches) this.#bytes += bytes;
    else if (share !== undefined && share.messages.at(-1)?.batch !== message.batch) {
      this.#bytes += batchBytes;
      share.batchBytes += batchBytes;
    }
    share?.slots.push(slot);
    share?.messages.push(message);
    this.#last = share ?? this.#begin({ consumer, slots: [slot], messages: [message], batchBytes, deliveries: null });
  }

  #begin(share: Share): Share {
    if (this.#first === null) this.#first = share;
    else {
      this.#byConsumer ??= new Map([[this.#first.consumer, this.#first]]);
      this.#byConsumer.set(share.consumer, share);
    }
    return share;
  }

  #throttle(bytes: number): void {
    const queue = this.#queue;
    if (queue.settings.rateMax > 0)
      queue.recentDeliveries = withDelivery(queue.recentDeliveries, queue.settings, this.#source.now);
    // A disabled limit is negative, and so is its cost.
    const seconds = Math.max(1 / queue.settings.messagesPerSecondMax, bytes / queue.settings.bytesPerSecondMax);
    if (seconds > 0)
      queue.throttledUntil = Math.max(queue.throttledUntil, this.#source.now - BURST_MS) + 1_000 * seconds;
  }

  /** Gives a share its lease id, and finishes the messages that need no ack. */
  #complete({ consumer, slots, messages }: Share): Delivery[] {
    const queue = this.#queue;
    const leaseId = queue.nextLeaseId(slots);
    // RocketMQ clients count a lease from its id, which is ahead of the clock after another lease in the same ms.
    const leadMs = queue.settings.ordered === 'none' ? Math.min(LEAD_MS_MAX, leaseId - this.#source.now) : 0;
    const size = queue.window.size;
    queue.count('delivered', slots.length);
    if (consumer.once) queue.unsubscribe(consumer);
    const deliveries = slots.map((slot, index) => {
      const { entry } = slot;
      assert(slot.state === 'leased' && slot.owner === consumer.owner, 'a lease must have one holder');
      assert(leaseId > slot.leaseId, 'a new lease must fence the earlier ones');
      const isRepeated = slot.leaseId > 0 || queue.mayHaveDelivered(entry.position);
      slot.leaseId = leaseId;
      if (slot.until > 0) slot.until += leadMs;
      if (entry.transient) queue.finish(slot, 'acked');
      return deliveryOf(messages[index] as StoredMessage, entry, leaseId, slot.deliveries, isRepeated);
    });
    if (queue.window.size < size && (queue.ready > 0 || !queue.window.backlog.indexed)) queue.wake();
    return deliveries;
  }
}
