/** The queues, bindings and routing offsets of one coordinator, and the records that store them. */

import { assert } from '../../base/assert.ts';
import type { Principal } from '../../model/access/access.ts';
import type { HeapBudget } from '../../model/budgets/heap-account.ts';
import { Usage } from '../../model/budgets/usage.ts';
import type { PartitionId, TopicId } from '../../model/ids.ts';
import { isPopQueue } from '../../model/queues/named-queue.ts';
import { QUEUE_DEFAULTS, type QueueRef, type QueueSettings, RELOCATION_LOG } from '../../model/queues/queue.ts';
import { overriddenSettings } from '../../model/queues/queue-settings.ts';
import { IndexedBacklog, PartitionBacklog } from './backlog.ts';
import { Duplicates, type DuplicatesChange } from './duplicates.ts';
import { type Follower, Following, type FollowRecord, isQueueId } from './following.ts';
import { type FormerReader, FormerReaders } from './former-readers.ts';
import { type Kept, Queue, type QueueEnvironment, type Remains } from './queue.ts';
import { NO_SLICES, RATE_BYTES, type RateSlices } from './rate-window.ts';
import type { IndexChange, WindowChange } from './window.ts';

/** Part of the storage format. */
export type QueueRecord =
  /** Creates a queue or replaces its settings. `start` is set for a new partition queue. */
  | {
      readonly type: 'declared';
      readonly id: number;
      readonly ref: QueueRef;
      readonly settings: Partial<QueueSettings>;
      readonly start?: readonly [PartitionId, number] | undefined;
      /** Where the partition queue started. In a snapshot, `start` is where it has got to. */
      readonly began?: number | undefined;
      /** See `Queue`. */
      readonly partitionsAtStart?: number;
      readonly runAs?: Principal;
      /** Creates a kept queue, which does not take the name in `ref`. */
      readonly kept?: Kept;
    }
  /** With `remains`, a second record ends the queue. */
  /** `isOrphaned`: the queue is a part that goes with its topic. */
  | { readonly type: 'deleted'; readonly id: number; readonly remains?: Remains; readonly isOrphaned?: true }
  | ({ readonly type: 'window'; readonly id: number } & WindowChange)
  | ({ readonly id: number } & IndexChange)
  /** The {@link TOTALS}, the last lease id, and whether the queue has had a consumer with unlogged deliveries. */
  | {
      readonly type: 'summary';
      readonly id: number;
      readonly values: readonly [number[], number, boolean];
      readonly recentDeliveries?: RateSlices;
      readonly idleSince?: number;
    }
  /** The queue is extended. Only a snapshot has `asideEnd`, the stored name of the window's `deferredEnd`. */
  | {
      readonly type: 'extended';
      readonly id: number;
      readonly isSoleOwner: boolean;
      readonly shiftMs: number;
      readonly asideEnd?: number;
    }
  | ({ readonly type: 'duplicates'; readonly id: number } & DuplicatesChange)
  | FollowRecord
  /** The next offset to route; -1 ends the routing of a partition. */
  | {
      readonly type: 'routed';
      readonly offsets: readonly (readonly [PartitionId, number])[];
      readonly formerReaders?: readonly FormerReader[];
    }
  /** The records at these ascending offsets were copied to the relocation log, from `base` on. Pages do not change. */
  | {
      readonly type: 'relocated';
      readonly log: PartitionId;
      readonly offsets: readonly number[];
      readonly base: number;
    }
  /** The records below `begin` were deleted, so indexed queues drop their entries. */
  | { readonly type: 'trimmed'; readonly log: PartitionId; readonly begin: number }
  /**
   * A log that can lose records has a new epoch, or -1 if it was another cluster's. If `end` is set, the earlier records
   * from there on are gone.
   */
  | { readonly type: 'epoch'; readonly log: PartitionId; readonly epoch: number; readonly end?: number };

export const QUEUE_RECORD_TYPES: ReadonlySet<string> = new Set<QueueRecord['type']>([
  'declared',
  'deleted',
  'window',
  'spliced',
  'shelved',
  'unshelved',
  'summary',
  'extended',
  'duplicates',
  'followed',
  'unfollowed',
  'routed',
  'relocated',
  'trimmed',
  'epoch',
]);

const TOTALS = ['delivered', 'acked', 'retried', 'expired', 'deadLettered', 'dropped'] as const;
/** Heap of an idle queue. */
const QUEUE_BYTES = 1_050;
/** What a native queue adds for its entry by name, and for settings of its own. */
const NATIVE_BYTES = 450;

export const idleBytesOf = ({ ref, settings }: Pick<Queue, 'ref' | 'settings'>): number =>
  QUEUE_BYTES +
  ('extension' in ref ? 0 : NATIVE_BYTES) +
  3 * ref.name.length +
  settings.filter.length +
  (settings.rateMax > 0 ? RATE_BYTES : 0);

export function keyOf(ref: QueueRef): string {
  return JSON.stringify('topic' in ref ? [ref.name, ref.topic, ref.partition] : [ref.name, ref.extension, ref.scope]);
}

function summaryOf({ id, totals, lastLeaseId, hadUnloggedConsumer, recentDeliveries, idleSince }: Queue): QueueRecord {
  return {
    type: 'summary',
    id,
    values: [TOTALS.map((name) => totals[name]), lastLeaseId, hadUnloggedConsumer],
    ...(recentDeliveries.length > 0 && { recentDeliveries }),
    ...(idleSince !== undefined && { idleSince }),
  };
}

const extensionOf = ({ id, isSoleOwner, window }: Queue) =>
  ({ type: 'extended', id, isSoleOwner, shiftMs: window.shiftMs }) as const;

/**
 * The state machine of a queue coordinator's state log: which queues exist, which topics they follow, and how far each
 * partition has been routed. It also charges the queues' memory. `Engine` validates changes and decides when to write,
 * and each `Queue` has the rules for its messages.
 *
 * State changes in two ways. A definition, such as a declaration or a binding, is a {@link QueueRecord} that `apply`
 * applies both live and in a replay. Routing, leases and acks change a queue directly and note it in `changedQueues` or
 * `changedOffsets`, and `checkpoint` later turns them into records. `snapshot` describes the whole state, so a new
 * stored field needs a place in `apply` and in `snapshot`. `apply` also gets the records of earlier releases, and
 * asserts nothing.
 *
 * A queue is live from its `declared` record to its `deleted` record. If it still owes dead letters then, a new `Queue`
 * with `remains` takes over its id and its window, until a second `deleted` record. A kept queue holds messages for
 * undo, and has `remains` from the start. A dormant queue is live, but hidden from clients while its topic is deleted.
 *
 * Invariants:
 * - `queues` has every queue. Exactly the live ones can be found by their ref, and the native ones among them by their
 *   name. Exactly the kept ones are in `kept`.
 * - No id is above `lastId`, which outlives its queue, so that a logged id is never reused.
 * - A queue whose window has unlogged changes is in `changedQueues`. A checkpoint thus has the routed offsets together
 *   with the entries that they have produced, and a recovery neither skips a record nor adds it twice.
 * - The sums of index memory, of delivery memory and of each extension's messages equal what `recharge` last noted in
 *   the queues. A queue that is gone counts for nothing.
 * - A topic is in `followers` only while it has one.
 */
export class QueueState {
  /** Includes the deleted queues that still have dead letters. */
  readonly queues = new Map<number, Queue>();
  /** The kept queues of each undo entry, oldest first. They are in {@link queues} too. */
  readonly kept = new Map<string, Set<Queue>>();
  /** The native queues and the extensions to which each topic's records are routed. */
  readonly followers = new Map<TopicId, Set<Follower>>();
  readonly following = new Following((bytes, user) => this.charge(bytes, user));
  /** The next offset to route in each partition. */
  readonly routed = new Map<PartitionId, number>();
  /** The latest known epoch of each log that can lose records. */
  readonly epochs = new Map<PartitionId, number>();
  /** What the next checkpoint must cover. */
  readonly changedQueues = new Set<Queue>();
  readonly changedOffsets = new Set<PartitionId>();
  lastId = 0;
  /** A deleted topic keeps its followers while it is kept for undo. */
  isKept: (topic: TopicId) => boolean = () => false;
  /** What these queues take of the shard's index memory. */
  indexBytes = 0;
  readonly formerReaders = new FormerReaders();
  readonly #byRef = new Map<string, Queue>();
  /** Only the queues that belong to no extension. */
  readonly #byName = new Map<string, Set<Queue>>();
  readonly #totals = new Map<string, { queues: number; messages: number }>();
  readonly #environment: QueueEnvironment;
  readonly #budget: HeapBudget;
  readonly #indexBudget: HeapBudget;
  /** What this state has noted in the shard's budgets, which {@link dispose} gives back. */
  #charged = 0;
  #moveBytes = 0;
  #deliveryBytes = 0;
  /** Most queues have the settings of the previous one, and share the object. */
  #latest = { text: '{}', settings: QUEUE_DEFAULTS };
  readonly #users = new Usage();

  constructor(environment: QueueEnvironment, budget: HeapBudget, indexBudget: HeapBudget) {
    this.#environment = environment;
    this.#budget = budget;
    this.#indexBudget = indexBudget;
  }

  find(ref: QueueRef, evenIfDormant = false): Queue | undefined {
    const queue = this.#byRef.get(keyOf(ref));
    return queue?.isDormant && !evenIfDormant ? undefined : queue;
  }

  /** The queues that clients can see. */
  *visible(): Generator<Queue> {
    for (const queue of this.queues.values()) if (queue.remains === undefined && !queue.isDormant) yield queue;
  }

  /** The parts of a native queue, share group or POP group. */
  named(name: string, evenIfDormant = false): Iterable<Queue> {
    return [...(this.#byName.get(name) ?? [])].filter(({ isDormant }) => evenIfDormant || !isDormant);
  }

  /** The queues that belong to no extension. */
  *natives(): Generator<Queue> {
    for (const parts of this.#byName.values()) for (const part of parts) if (!part.isDormant) yield part;
  }

  has(queue: Queue): boolean {
    return this.queues.get(queue.id) === queue;
  }

  bindingsOf(queue: Queue): TopicId[] {
    const topics: TopicId[] = [];
    for (const [topic, all] of this.followers) if (all.has(queue.id) && !this.isKept(topic)) topics.push(topic);
    return topics;
  }

  /** @param user the user whose share the bytes count against. */
  charge(bytes: number, user?: string): void {
    this.#charged += bytes;
    this.#budget.note(bytes);
    this.attribute(user, bytes);
  }

  /** Counts bytes against a user without adding them to the whole. */
  attribute(user: string | undefined, bytes: number): void {
    this.#users.add(user, bytes);
    this.#budget.attribute(user, bytes);
  }

  /** Brings a queue's share of the memory budget up to date. */
  recharge(queue: Queue): void {
    const { window } = queue;
    const exists = this.has(queue);
    const fixed = idleBytesOf(queue) + (queue.duplicates?.memoryBytes ?? 0);
    const total = exists ? fixed + window.memoryBytes + window.indexBytes : 0;
    // What is kept for undo must never cause a refusal, and index memory does not.
    const indexBytes = queue.kept ? total : exists ? window.indexBytes : 0;
    const bytes = total - indexBytes;
    this.#chargeIndex(indexBytes - queue.indexBytes);
    queue.indexBytes = indexBytes;
    this.charge(bytes - queue.charged, queue.runAs?.user);
    queue.charged = bytes;
    const deliveryBytes = exists && window.size > 0 && !queue.kept ? window.memoryBytes : 0;
    this.#noteDeliveries(deliveryBytes - queue.deliveryBytes);
    queue.deliveryBytes = deliveryBytes;
    this.recount(queue);
  }

  /** Brings a queue's part of {@link totalsOf} up to date. */
  recount(queue: Queue): void {
    const { extension, counted } = queue;
    if (extension === undefined || queue.kept) return;
    const length = this.has(queue) ? queue.window.length : 0;
    if (length === counted) return;
    const totals = this.totalsOf(extension);
    totals.queues += Math.sign(length) - Math.sign(counted);
    totals.messages += length - counted;
    queue.counted = length;
  }

  /** How many of an extension's queues have unfinished messages, and how many they have, as of each queue's last turn. */
  totalsOf(extension: string): { queues: number; messages: number } {
    if (!this.#totals.has(extension)) this.#totals.set(extension, { queues: 0, messages: 0 });
    return this.#totals.get(extension) as { queues: number; messages: number };
  }

  /** Removes the entries whose records, from `from` up to `before`, no longer exist. */
  #dropEntries(queue: Queue, log: PartitionId, from: number, before: number): void {
    const { window } = queue;
    const { length } = window;
    window.rewrite({ log, from, before }, null);
    if (!queue.kept) queue.count('dropped', length - window.length);
    this.recount(queue);
  }

  #noteDeliveries(bytes: number): void {
    this.#deliveryBytes += bytes;
    this.#budget.deliveryBytes += bytes;
  }

  #chargeIndex(bytes: number): void {
    this.indexBytes += bytes;
    this.#indexBudget.note(bytes);
  }

  /** Pending moves take index memory, so they make indexes spill, but never cause a refusal. */
  chargeMoves(totalBytes: number): void {
    this.#indexBudget.note(totalBytes - this.#moveBytes);
    this.#moveBytes = totalBytes;
  }

  dispose(): void {
    this.chargeMoves(0);
    this.#noteDeliveries(-this.#deliveryBytes);
    this.#chargeIndex(-this.indexBytes);
    this.charge(-this.#charged);
    for (const [user, bytes] of this.#users.entries()) this.attribute(user, -bytes);
  }

  checkInvariants(): void {
    const sums = { live: 0, natives: 0, kept: 0, indexBytes: 0, deliveryBytes: 0 };
    const counted = new Usage();
    for (const [id, queue] of this.queues) {
      const { remains, kept, extension, window } = queue;
      queue.checkInvariants();
      assert(id === queue.id && id <= this.lastId, 'the id of a queue must not be reused');
      assert(!window.hasChanges || this.changedQueues.has(queue), 'the next checkpoint must cover every change');
      if (remains === undefined) sums.live++;
      if (remains === undefined && extension === undefined) {
        assert(this.#byName.get(queue.ref.name)?.has(queue), 'a live native queue must be found by its name');
        sums.natives++;
      }
      if (kept !== undefined) {
        assert(this.kept.get(kept.undo)?.has(queue), 'a kept queue must be found by its undo entry');
        sums.kept++;
      }
      sums.indexBytes += queue.indexBytes;
      sums.deliveryBytes += queue.deliveryBytes;
      counted.add(extension, queue.counted);
    }
    const sizeOf = (sets: Map<string, Set<Queue>>): number =>
      [...sets.values()].reduce((sum, { size }) => sum + size, 0);
    for (const queue of this.#byRef.values()) assert(this.has(queue) && !queue.remains, 'only a live queue has a ref');
    assert(this.#byRef.size === sums.live, 'every live queue must have a ref of its own');
    assert(
      sizeOf(this.#byName) === sums.natives && sizeOf(this.kept) === sums.kept,
      'a deleted queue must be unlisted',
    );
    assert(sums.indexBytes === this.indexBytes, 'index memory must equal the sum over the queues');
    assert(sums.deliveryBytes === this.#deliveryBytes, 'delivery memory must equal the sum over the queues');
    for (const [extension, { messages }] of this.#totals)
      assert(messages === counted.of(extension), "an extension's messages must equal the sum over its queues");
    for (const { size } of this.followers.values()) assert(size > 0, 'a followed topic must have a follower');
  }

  /** @param transient the record is not logged, and neither is anything else about its queue. */
  apply(record: QueueRecord, transient = false): void {
    switch (record.type) {
      case 'declared':
        this.#declare(record, transient);
        break;
      case 'deleted':
        this.#delete(record);
        break;
      case 'window':
        this.queues.get(record.id)?.window.apply(record);
        break;
      case 'spliced':
      case 'shelved':
      case 'unshelved':
        this.queues.get(record.id)?.window.applyToIndex(record, this.#environment.replaying);
        break;
      case 'summary': {
        const queue = this.queues.get(record.id) as Queue;
        [, queue.lastLeaseId, queue.hadUnloggedConsumer] = record.values;
        queue.recentDeliveries = record.recentDeliveries ?? NO_SLICES;
        queue.idleSince = record.idleSince;
        for (const [index, name] of TOTALS.entries()) queue.totals[name] = record.values[0][index] ?? 0;
        break;
      }
      case 'extended': {
        const queue = this.queues.get(record.id) as Queue;
        queue.isExtended = true;
        queue.isSoleOwner = record.isSoleOwner;
        queue.window.shiftMs = record.shiftMs;
        queue.window.deferredEnd = Math.max(queue.window.deferredEnd, record.asideEnd ?? 0);
        break;
      }
      case 'duplicates':
        this.queues.get(record.id)?.duplicates?.apply(record);
        break;
      case 'followed': {
        const { topic, follower } = record;
        this.following.apply(record);
        if (this.followers.get(topic)?.has(follower)) break;
        this.followers.set(topic, (this.followers.get(topic) ?? new Set<Follower>()).add(follower));
        const queue = isQueueId(follower) ? this.queues.get(follower) : undefined;
        if (queue !== undefined) queue.boundAt = this.#environment.now;
        break;
      }
      case 'unfollowed':
        if (this.followers.get(record.topic)?.has(record.follower) && isQueueId(record.follower))
          this.noteLoss(this.queues.get(record.follower), record.topic);
        this.following.apply(record);
        this.followers.get(record.topic)?.delete(record.follower);
        if (this.followers.get(record.topic)?.size === 0) this.followers.delete(record.topic);
        break;
      case 'routed':
        for (const reader of record.formerReaders ?? []) this.formerReaders.add(reader);
        for (const [log, offset] of record.offsets) {
          if (offset >= 0) this.routed.set(log, offset);
          else if (this.routed.delete(log)) for (const queue of this.queues.values()) queue.duplicates?.close(log);
        }
        break;
      case 'relocated':
        this.#relocate(record);
        break;
      case 'trimmed':
        for (const queue of this.queues.values()) {
          const { backlog } = queue.window;
          if (backlog.indexed) this.#dropEntries(queue, record.log, 0, record.begin);
          else if (backlog.log === record.log) backlog.hidden?.remove(0, record.begin - 1);
        }
        break;
      case 'epoch':
        if (record.epoch < 0) this.epochs.delete(record.log);
        else this.epochs.set(record.log, record.epoch);
        if (record.end !== undefined) this.#truncate(record.log, record.end);
    }
  }

  /** Records for the changes that have taken effect but are not logged. They must be written atomically. */
  *checkpoint(): Generator<QueueRecord> {
    for (const queue of this.changedQueues) {
      if (!this.has(queue) || !(queue.changed || queue.window.hasChanges)) continue;
      if (queue.isExtensionStale) yield extensionOf(queue);
      queue.isExtensionStale = false;
      for (const change of queue.duplicates?.takeChanges() ?? []) yield { type: 'duplicates', id: queue.id, ...change };
      for (const change of queue.window.takeChanges()) yield { type: 'window', id: queue.id, ...change };
      if ((queue.changed || queue.isSummaryStale) && queue.remains === undefined) yield summaryOf(queue);
      queue.changed = false;
      queue.isSummaryStale = false;
    }
    this.changedQueues.clear();
    if (this.changedOffsets.size === 0) return;
    yield { type: 'routed', offsets: [...this.changedOffsets].map((log) => [log, this.routed.get(log) ?? -1]) };
    this.changedOffsets.clear();
  }

  *snapshot(): Generator<QueueRecord> {
    // Preserves the highest id, even if its queue no longer exists.
    yield { type: 'deleted', id: this.lastId };
    for (const queue of this.queues.values()) {
      if (queue.transient) continue;
      const { id, ref, settings, window, runAs, began, partitionsAtStart, kept } = queue;
      const start = window.backlog.indexed ? undefined : ([window.backlog.log, window.backlog.next] as const);
      const declared = { type: 'declared', id, ref, settings: overriddenSettings(settings), start } as const;
      const origin = { ...(began !== undefined && { began }), ...(partitionsAtStart && { partitionsAtStart }) };
      yield { ...declared, ...origin, ...(runAs && { runAs }), ...(kept && { kept }) };
      if (queue.isExtended) {
        yield { ...extensionOf(queue), asideEnd: window.deferredEnd };
        for (const change of queue.duplicates?.snapshot() ?? []) yield { type: 'duplicates', id, ...change };
      }
      for (const change of window.snapshot())
        yield 'type' in change ? { id, ...change } : { type: 'window', id, ...change };
      // A later queue of the same name follows it in the map.
      if (kept === undefined)
        yield queue.remains === undefined ? summaryOf(queue) : { type: 'deleted', id, remains: queue.remains };
    }
    for (const [topic, followers] of this.followers)
      for (const follower of followers) yield { type: 'followed', topic, follower };
    yield* this.following.snapshot(this.followers);
    const formerReaders = this.formerReaders.all;
    yield { type: 'routed', offsets: [...this.routed], ...(formerReaders.length > 0 && { formerReaders }) };
    for (const [log, epoch] of this.epochs) yield { type: 'epoch', log, epoch };
  }

  #declare(
    { id, ref, start, began, partitionsAtStart, settings: overrides, runAs, kept }: QueueRecord & { type: 'declared' },
    transient: boolean,
  ): void {
    const text = JSON.stringify(overrides);
    if (text !== this.#latest.text) this.#latest = { text, settings: { ...QUEUE_DEFAULTS, ...overrides } };
    const { settings } = this.#latest;
    const queue =
      this.queues.get(id) ??
      new Queue(
        this.#environment,
        { id, ref, settings, transient },
        start ? new PartitionBacklog(...start) : new IndexedBacklog(),
      );
    this.attribute(queue.runAs?.user, -queue.charged);
    // Removing a limit per key leaves the window unordered, so it comes first.
    queue.window.limitKeys(settings);
    if (settings.ordered !== queue.settings.ordered) queue.window.reorder(settings.ordered !== 'none');
    if (settings.rateMax < 0) queue.recentDeliveries = NO_SLICES;
    queue.settings = settings;
    queue.runAs = runAs;
    queue.began = began ?? queue.began;
    queue.partitionsAtStart ??= partitionsAtStart;
    if (settings.jobs) queue.duplicates ??= new Duplicates();
    this.attribute(runAs?.user, queue.charged);
    queue.throttledUntil = 0;
    this.queues.set(id, queue);
    if (kept === undefined) this.#byRef.set(keyOf(ref), queue);
    else {
      Object.assign(queue, { kept, remains: { deletedAt: 0 } });
      this.kept.set(kept.undo, (this.kept.get(kept.undo) ?? new Set<Queue>()).add(queue));
    }
    if (queue.extension === undefined && kept === undefined)
      this.#byName.set(ref.name, (this.#byName.get(ref.name) ?? new Set<Queue>()).add(queue));
    this.lastId = Math.max(this.lastId, id);
    this.recharge(queue);
  }

  noteLoss(queue: Queue | undefined, topic: TopicId): void {
    if (queue === undefined || queue.extension !== undefined) return;
    this.formerReaders.add([topic, queue.ref.name, isPopQueue(queue.ref, queue.settings)]);
  }

  #delete({ id, remains, isOrphaned }: QueueRecord & { type: 'deleted' }): void {
    this.lastId = Math.max(this.lastId, id);
    const queue = this.queues.get(id);
    if (queue === undefined) return;
    if (isOrphaned && 'topic' in queue.ref) this.noteLoss(queue, queue.ref.topic);
    if (remains === undefined) this.queues.delete(id);
    else {
      // It is another object, so that the requests that wait for the queue find it deleted.
      const rest = Object.assign(new Queue(this.#environment, queue, queue.window), {
        remains,
        runAs: remains.runAs,
        isExtended: queue.isExtended,
      });
      this.queues.set(id, rest);
      this.recharge(rest);
    }
    const siblings = queue.kept && this.kept.get(queue.kept.undo);
    if (siblings?.delete(queue) && siblings.size === 0) this.kept.delete(queue.kept?.undo as string);
    this.following.queueDeleted(id);
    if (queue.remains === undefined) this.#byRef.delete(keyOf(queue.ref));
    const namesakes = this.#byName.get(queue.ref.name);
    if (namesakes?.delete(queue) && namesakes.size === 0) this.#byName.delete(queue.ref.name);
    this.recharge(queue);
  }

  #relocate({ log, offsets, base }: QueueRecord & { type: 'relocated' }): void {
    const copies = new Map(offsets.map((offset, index) => [offset, base + index]));
    const range = { log, from: offsets[0] ?? 0, before: (offsets.at(-1) ?? 0) + 1 };
    for (const { window, settings } of this.queues.values()) {
      if (!window.backlog.indexed || settings.jobs) continue;
      window.rewrite(range, (entry) => {
        const logOffset = copies.get(entry.logOffset);
        return logOffset === undefined ? entry : { ...entry, log: RELOCATION_LOG, logOffset };
      });
    }
  }

  #truncate(log: PartitionId, end: number): void {
    if ((this.routed.get(log) ?? 0) > end) this.routed.set(log, end);
    for (const queue of this.queues.values()) {
      const { backlog } = queue.window;
      this.#dropEntries(queue, log, end, Number.POSITIVE_INFINITY);
      queue.duplicates?.truncate(log, end);
      if (!backlog.indexed && backlog.log === log) backlog.truncate(end);
    }
  }
}
