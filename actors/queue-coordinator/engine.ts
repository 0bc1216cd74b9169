/** The core of a queue coordinator: its state, and how changes reach the state log. */

import { SKEW_MS_MIN } from '../../runtime/broker-time.ts';
import type { CounterName } from '../../runtime/ports.ts';
import { assert } from '../../src/base/assert.ts';
import type { Consumer } from '../../src/core/delivery/consumer.ts';
import type { DispatchSource, QueueFilter } from '../../src/core/delivery/dispatch.ts';
import type { IndexEntry } from '../../src/core/delivery/index/entry.ts';
import type { Page, Piece } from '../../src/core/delivery/index/page.ts';
import { isMoveRecord, type MoveRecord } from '../../src/core/delivery/move.ts';
import type { Queue, QueueEnvironment } from '../../src/core/delivery/queue.ts';
import { type QueueRecord, QueueState } from '../../src/core/delivery/queue-state.ts';
import type { Lookup, RecordCache } from '../../src/core/delivery/record-cache.ts';
import type { IndexChange, Slot } from '../../src/core/delivery/window.ts';
import { compileFilter, type Filter } from '../../src/filter/filter.ts';
import type { Principal } from '../../src/model/access/access.ts';
import type { SharedBudgetName } from '../../src/model/budgets/budgets.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import { type Fault, failed, fault, ok, type Result, TOPIC_GONE } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import type { StoredMessage } from '../../src/model/message.ts';
import { isPopQueue } from '../../src/model/queues/named-queue.ts';
import type { MessageState, QueueRef, QueueSettings, QueueTotals } from '../../src/model/queues/queue.ts';
import { mergeQueueSettings, overriddenSettings } from '../../src/model/queues/queue-settings.ts';
import { RecentLosses } from '../../src/model/queues/recent-losses.ts';
import { Unreadable } from '../../src/records/values/cursor.ts';
import { mayHaveFields } from '../../src/records/values/read-value.ts';
import type { BrokerClient } from '../delivery/broker-client.ts';
import { Mover } from '../delivery/mover.ts';
import { RecordReader } from '../delivery/record-reader.ts';
import { FirstDeadline } from '../messaging/first-deadline.ts';
import { layoutPorts, SchemaLayouts } from '../messaging/schema-layouts.ts';
import { MQTT_EXTENSION } from '../mqtt/contract.ts';
import type { ConnectionSecurity } from '../requests/security.ts';
import type { StateLog } from '../state/log.ts';
import { DEFERRED } from '../state/proposals.ts';
import type { StateCodec } from '../state/record.ts';
import { DeadLetterTurns } from './backlog/dead-letter-turns.ts';
import { PageLoader } from './backlog/page-loader.ts';
import { SparseReads } from './backlog/sparse-reads.ts';
import { Spiller } from './backlog/spiller.ts';
import { Checkpoints } from './checkpoints.ts';
import { DeadLetterWriter } from './dead-letter-writer.ts';
import type { DeadLetterConditions, DeclareOptions, ExtensionInit, QueueExtension } from './extension.ts';
import { Arrivals } from './hand-over/arrivals.ts';
import { HiddenMessages } from './hidden-messages.ts';
import { InterceptorGuard } from './interceptor-guard.ts';
import { KeptTopics } from './kept-topics.ts';
import { countAboveQos0 } from './qos.ts';
import { Selections } from './selections.ts';
import { Keeper } from './undo/keeper.ts';

export interface QueueCoordinatorInit extends ExtensionInit {
  readonly codec: StateCodec;
  /** How long the queues of an unused POP group are kept, if they expire at all. Both can change at run time. */
  readonly offsetRetentionMs: number;
  readonly expiresAllGroups: boolean;
  /** Absent on a standalone node. */
  readonly cluster?: { readonly failureTimeoutMs: number };
  /** These are shared by the coordinators of a shard. */
  readonly queueBudget: HeapBudget;
  /** For the parts of indexes that are not spilled. */
  readonly indexBudget: HeapBudget;
  readonly recordCache: RecordCache;
  /** Told when routing passes a range of offsets without visiting a record. A simulation checks that none had a receiver. */
  readonly auditSkipped?: (engine: Audited, log: PartitionId, first: number, next: number) => void;
}

export type Audited = Pick<Engine, 'log' | 'state' | 'selections'> & {
  readonly extensions: ReadonlyMap<string, QueueExtension>;
};

/** Part of the storage format; see hand-over/notes.ts. No queue has id 0. */
export interface NoteRecord {
  readonly type: 'window';
  readonly id: 0;
  readonly note: Uint8Array;
}

export type CoordinatorRecord =
  | QueueRecord
  | MoveRecord
  | NoteRecord
  | { readonly type: 'extension'; readonly name: string; readonly record: unknown };

/** What a job queue needs besides the rules of any queue. */
export interface JobHooks {
  /** Called whenever the queue is served, before its finished jobs leave. Returns when to call again, in Unix ms. */
  tend(queue: Queue): number;
  /** The job leaves the queue, or is cancelled while it runs. Its state is null if it leaves no record. */
  ended(queue: Queue, message: StoredMessage, state: MessageState | null, slot?: Slot): void;
  deleted(queue: Queue): void;
  /** An undo has returned jobs to the queue. */
  refilled(queue: Queue): void;
}

/** Deferred records are written once there are this many, so that they never hold up routing. */
const DEFERRED_RECORDS_MAX = 500;
const DELETED_TARGETS_MS = 5_000;
/** Changes nothing. Its fsync covers the earlier records. */
const SYNC_RECORD: CoordinatorRecord = { type: 'routed', offsets: [] };
/** Routing waits while the state log has more records to commit. */
const UNCOMMITTED_RECORDS_MAX = 2_000;
/** A user's own publishers are blocked at its share. The margin takes the messages that they have in flight. */
const BACKLOG_MARGIN = 1.1;
/** A queue should leave free at least this fraction of its own size, so one queue alone takes up to 80%. */
const FREE_PER_QUEUE_BYTE = 0.25;
/** How far the windows of existing consumers may exceed queue memory. */
const OVERDRAFT_BYTES = 4 * MIB;
/** Heap per byte that the mover counts. Each key, value and header of a small message is a buffer of its own. */
const MOVE_HEAP_FACTOR = 2.5;
/** The pending moves that a coordinator may have even if index memory is full. */
const MOVE_BYTES_MIN = 128 * KIB;

const COUNTERS: Readonly<Record<keyof QueueTotals, CounterName>> = {
  delivered: 'queue_messages.delivered',
  acked: 'queue_messages.acked',
  retried: 'queue_messages.retried',
  expired: 'queue_messages.expired',
  deadLettered: 'queue_messages.deadLettered',
  dropped: 'queue_messages.dropped',
};

/**
 * Holds a coordinator's queues and the collaborators that its parts share, and decides when changes are written to the state
 * log. The actor (queue-coordinator.ts) replays the log into it with `apply`, calls `endReplay`, and then encloses each
 * turn's routing and deliveries in `beginTurn` and `endTurn`. Most parts receive it in one of the roles of roles.ts.
 *
 * A change reaches the log in one of two ways. Definitions, bindings, moves and the records of extensions are proposed: the
 * record is applied and logged. Routing, leases and acks change the state directly, and only mark the queue or the offset as
 * changed. A checkpoint later turns all marked changes into records. `Checkpoints` chooses when that happens if no caller
 * asks for it. A caller whose response must survive a crash waits with `whenCommitted`. `whenLogged` is for leases and acks,
 * which need no fsync if their topics have the durability `interval`.
 *
 * What always holds:
 * - Every write ends with a checkpoint, so the log describes one moment: its queues and its routed offsets agree on which
 *   records have been routed. For that reason, no checkpoint is taken while `isRouting` is set.
 * - `propose` collects a checkpoint before its record, so a recovery never routes earlier records with later bindings.
 * - The records of a checkpoint describe changes that have taken effect, so only a replay applies them.
 * - Between turns, a queue with unlogged changes is in `state.changedQueues`. A transient queue is never logged.
 * - A callback that waits for a commit runs at the start of a later turn, in order, and never if the commit fails.
 *   `awaitingCommit` counts it until then.
 *
 * The rules of a single queue belong in src/core/delivery, the choice of queues for a record in `Router`, deliveries and
 * timers in `Dispatcher`, and the handling of requests in `QueueCalls`.
 */
export class Engine implements QueueEnvironment, DispatchSource {
  readonly losses = new WeakMap<Queue, RecentLosses>();
  /** Those of all MQTT sessions, which are too many for a series each. */
  readonly mqttLosses = { sessions: new RecentLosses(), retained: new RecentLosses() };
  readonly client: BrokerClient;
  readonly init: QueueCoordinatorInit;
  readonly log: PartitionId;
  readonly security: ConnectionSecurity;
  readonly state: QueueState;
  readonly reader: RecordReader;
  readonly selections: Selections;
  readonly mover: Mover;
  readonly spiller: Spiller;
  readonly turns: DeadLetterTurns;
  readonly pages: PageLoader = new PageLoader(this);
  readonly kept: KeptTopics = new KeptTopics(this);
  readonly keeper: Keeper = new Keeper(this);
  readonly hidden: HiddenMessages = new HiddenMessages(this);
  readonly guard: InterceptorGuard;
  readonly deadLetters: DeadLetterWriter;
  readonly arrivals: Arrivals;
  readonly checkpoints: Checkpoints;
  readonly extensions = new Map<string, QueueExtension>();
  jobs: JobHooks | undefined;
  /** Queues to dispatch at the end of the turn. */
  touched = new Set<Queue>();
  /** Metrics must not count replayed events again. */
  replaying = true;
  /** Unix ms. Read for each message and turn, not for each use. */
  now = 0;
  /** Routing has not caught up since the start, so its records may have been delivered before a recovery. */
  rerouting = true;
  /** Queues have entries for records that the routed offsets do not cover yet. */
  isRouting = false;
  /** Counts the changes of topics. */
  topicsVersion = 0;
  /** Callbacks that wait for a commit. */
  awaitingCommit = 0;
  /** What the timers have been shifted for. */
  #clock = { skippedMs: 0, steppedMs: 0 };
  readonly #stateLog: StateLog<CoordinatorRecord>;
  readonly #filters = new WeakMap<QueueSettings, QueueFilter>();
  #layouts: SchemaLayouts | undefined;
  /** The callbacks for which the end of this turn requests a commit. */
  readonly #waiting: (() => void)[] = [];
  /** The callbacks whose commit is complete, grouped by commit. */
  readonly #committed: (() => void)[][] = [];
  readonly #sparse: SparseReads = new SparseReads(this);
  readonly #waitingToShelve = new Set<Queue>();
  readonly #atEndOfTurn: (() => void)[] = [];
  readonly #targetsTimer: FirstDeadline;
  /** A record has been added to the log since the last checkpoint, so the next write needs another. */
  #mustCheckpoint = false;
  /** The state log passes each new record to `apply`, which must skip those of a checkpoint. */
  #checkpointing = false;
  /** One of the waiting callbacks needs an fsync, even for `interval` topics. */
  #needsFsync = false;

  constructor(
    client: BrokerClient,
    init: QueueCoordinatorInit,
    log: PartitionId,
    stateLog: StateLog<CoordinatorRecord>,
  ) {
    this.client = client;
    this.init = init;
    this.log = log;
    this.security = init.requests.security;
    this.#stateLog = stateLog;
    this.state = new QueueState(this, init.queueBudget, init.indexBudget);
    this.state.isKept = (topic) => this.kept.has(topic);
    this.turns = new DeadLetterTurns(client);
    this.arrivals = new Arrivals(client);
    this.spiller = new Spiller(this);
    this.reader = new RecordReader(client, init.recordCache);
    this.selections = new Selections(this);
    this.mover = new Mover({
      client,
      log,
      reader: this.reader,
      crc32c: init.codec.crc32c,
      propose: (record, flushIntervalMs) => this.#append(record, flushIntervalMs),
      whenLogged: (then) => this.whenLogged(then),
      whenCommitted: (then) => this.whenCommitted(then),
    });
    this.guard = new InterceptorGuard({
      client,
      reader: this.reader,
      security: this.security,
      plugins: init.requests.plugins,
    });
    this.deadLetters = new DeadLetterWriter(client, this.security, this.mover, this.guard, this.extensions);
    this.#targetsTimer = new FirstDeadline(client.context, () => this.#forgetDeletedTargets());
    this.checkpoints = new Checkpoints(client, () => this.checkpoint());
  }

  // ---- QueueEnvironment

  get full(): boolean {
    return this.init.queueBudget.full;
  }

  get isSpillFailing(): boolean {
    return this.spiller.isFailing;
  }

  get deadPerQueue(): number {
    return this.turns.deadPerQueue;
  }

  get hasRoomForMoves(): boolean {
    return this.mover.state.bytes < MOVE_BYTES_MIN || !this.init.indexBudget.full;
  }

  random(): number {
    return this.client.context.random.next();
  }

  count(total: keyof QueueTotals, messages: number): void {
    if (messages > 0 && !this.replaying) this.client.context.count(COUNTERS[total], messages);
  }

  /**
   * The users of MQTT, AMQP and RocketMQ expect a limit or an expiry that they have chosen to discard messages silently. The
   * length limit of an MQTT session is a default, so it counts.
   */
  lose(queue: Queue, lost: IndexEntry | Piece, cause: 'expired' | 'overflow' | 'damage'): void {
    const { extension, ref, settings } = queue;
    if (extension === MQTT_EXTENSION) {
      if (cause !== 'expired') this.loseFromMqtt('sessions', countAboveQos0(lost));
    } else if (cause === 'damage' || (extension === undefined && !isPopQueue(ref, settings))) {
      const losses = this.losses.get(queue) ?? new RecentLosses();
      this.losses.set(queue, losses);
      this.#addLosses(losses, 'length' in lost ? lost.length : 1);
    }
  }

  loseFromMqtt(store: 'sessions' | 'retained', messages: number): void {
    this.#addLosses(this.mqttLosses[store], messages);
  }

  #addLosses(losses: RecentLosses, messages: number): void {
    if (this.replaying || messages === 0) return;
    losses.add(messages, this.client.context.monotonic());
    this.client.context.count('unfinished_messages_discarded', messages);
  }

  #exceedsShare({ runAs }: Queue): boolean {
    const allowance = runAs && this.security.allowance(runAs);
    if (allowance === undefined) return false;
    const withMargin = { user: allowance.user, share: BACKLOG_MARGIN * allowance.share };
    return this.init.queueBudget.checkShare(withMargin, 'deliveryMemory', 'QUEUE_FULL') !== null;
  }

  isCrowding(queue: Queue): boolean {
    return !this.hasRoomFor(queue, FREE_PER_QUEUE_BYTE * queue.window.memoryBytes);
  }

  /** Whether queue memory, and the share of the queue's user, have this much room. */
  hasRoomFor({ runAs }: Queue, bytes: number): boolean {
    const { queueBudget } = this.init;
    if (bytes > queueBudget.freeBytes) return false;
    return (
      runAs === undefined ||
      queueBudget.checkShare(this.security.allowance(runAs), 'queueMemory', 'QUEUE_FULL', bytes) === null
    );
  }

  stalled(queue: Queue, slot: Slot): void {
    if (queue.settings.jobs) this.deadLetters.writeStall(queue, slot);
  }

  mayShelve(queue: Queue): boolean {
    const may = !this.spiller.lags;
    if (!may) this.#waitingToShelve.add(queue);
    return may;
  }

  /** Whether the queue has messages to shelve as soon as a write is complete. */
  waitsToShelve(queue: Queue): boolean {
    return this.#waitingToShelve.has(queue);
  }

  change(queue: Queue, change: IndexChange): void {
    if (queue.transient) this.state.apply({ id: queue.id, ...change });
    else {
      // The queue may be in the middle of its turn, so both this checkpoint and the next must cover it.
      this.state.changedQueues.add(queue);
      this.propose({ id: queue.id, ...change });
      this.state.changedQueues.add(queue);
    }
    this.state.recharge(queue);
  }

  loadHead(queue: Queue, page: Page): void {
    this.pages.loadHead(queue, page);
  }

  touch(queue: Queue): void {
    this.touched.add(queue);
    if (!queue.transient) this.state.changedQueues.add(queue);
  }

  untouch(queue: Queue): void {
    this.touched.delete(queue);
  }

  deadLetterRefused(queue: Queue, message: StoredMessage): boolean {
    return this.deadLetters.write(queue, { message, reason: 'overflow', error: '', deliveryCount: 0 }) === 'moved';
  }

  // ---- DispatchSource

  isFullFor(queue: Queue): boolean {
    return this.full || this.#exceedsShare(queue);
  }

  /** Replayed state may overdraw the budget by any amount, and must not cost consumers their allowance. */
  get isOverdrawn(): boolean {
    const { queueBudget } = this.init;
    return queueBudget.deliveryBytes > OVERDRAFT_BYTES && queueBudget.freeBytes < -OVERDRAFT_BYTES;
  }

  filterOf({ settings }: Queue): QueueFilter | undefined {
    if (settings.filter === '') return undefined;
    if (!this.#filters.has(settings)) {
      const compiled = compileFilter(settings.filter);
      if (compiled.ok) this.#filters.set(settings, this.#withLayouts(compiled.value, settings));
    }
    return this.#filters.get(settings);
  }

  #withLayouts(filter: Filter, { deadLetterTopic }: QueueSettings): QueueFilter {
    if (!filter.readsValue) return (message) => filter(message);
    this.#layouts ??= new SchemaLayouts(this.client.metadata, layoutPorts(this.client.context));
    const layouts = this.#layouts;
    let problem = '';
    const noteProblem = (reason: string): void => {
      problem = reason;
    };
    const decide = (message: StoredMessage): boolean | Unreadable => {
      problem = '';
      const matches = filter(message, layouts.of, noteProblem);
      if (matches || problem === '' || deadLetterTopic === '') return matches;
      return mayHaveFields(message.value as Uint8Array, problem) && new Unreadable(problem);
    };
    const evaluate: QueueFilter = (message, queue) => {
      const missing = layouts.missingFor(message.value);
      if (missing === null) return decide(message);
      layouts.load(missing, () => this.state.has(queue) && queue.wake(), queue);
      return 'loading';
    };
    return Object.assign(evaluate, { readsValue: true } as const);
  }

  lookup(log: PartitionId, offset: number, queue: Queue, consumer?: Consumer): Lookup {
    this.checkpoints.handles(queue, log);
    const reader = consumer?.uncommitted ? this.reader.uncommitted : this.reader;
    // Selections and sparse reads leave the batches out.
    if (consumer?.wholeBatches) return reader.lookup(log, offset, queue, true);
    const selected = queue.extension === undefined ? undefined : this.selections.messageAt(log, offset, queue);
    if (selected !== undefined) return selected;
    const sparse = queue.window.backlog.indexed ? this.#sparse.lookup(log, offset, queue) : undefined;
    return sparse ?? reader.lookup(log, offset, queue);
  }

  isStalled(log: PartitionId, offset: number): boolean {
    return this.reader.isStalled(log, offset);
  }

  topicOf(log: PartitionId): TopicId | undefined {
    return this.client.topics.ownerOf(log)?.topic.id;
  }

  // ---- definitions

  declare(
    ref: QueueRef,
    change: Partial<QueueSettings>,
    options: DeclareOptions & {
      readonly start?: readonly [PartitionId, number];
      readonly reorders?: boolean | undefined;
    } = {},
  ): Result<Queue> {
    const existing = this.state.find(ref);
    const merged = mergeQueueSettings(existing?.settings, change, !('topic' in ref), options.reorders);
    if (!merged.ok) return merged;
    const settings = merged.value;
    const runAs = options.runAs ?? existing?.runAs;
    if (settings === existing?.settings && runAs === existing.runAs) return ok(existing);

    if ('topic' in ref && this.client.topics.get(ref.topic)?.name === settings.deadLetterTopic)
      return failed(
        'INVALID_SETTING',
        `deadLetterTopic must not be ${settings.deadLetterTopic}, which the queue consumes`,
      );
    if (existing === undefined && this.full && !options.evenIfFull)
      return { ok: false, fault: this.init.queueBudget.refusal('QUEUE_FULL', 'another queue') };
    const exceeded = existing === undefined && !options.evenIfFull ? this.checkShare(runAs) : null;
    if (exceeded !== null) return { ok: false, fault: exceeded };
    // Ids follow the clock, because those of transient queues are not logged.
    const id = existing?.id ?? Math.max(this.state.lastId + 1, this.now * 1_000);
    const isFirst = options.start !== undefined && 'topic' in ref && ref.partition === 0;
    const partitionsAtStart = isFirst ? this.client.topics.get(ref.topic)?.partitions.length : undefined;
    const record = {
      type: 'declared',
      id,
      ref,
      settings: overriddenSettings(settings),
      start: options.start,
      ...(options.start && { began: options.start[1] }),
      ...(partitionsAtStart && { partitionsAtStart }),
      ...(runAs && { runAs }),
    } as const;
    if (existing?.transient ?? options.transient) this.state.apply(record, true);
    // A new queue may be declared in the middle of routing, where a checkpoint would be inconsistent.
    else if (existing === undefined) this.#append(record);
    else this.propose(record);
    const queue = this.state.queues.get(id) as Queue;
    queue.wake();
    return ok(queue);
  }

  checkShare(principal: Principal | undefined, budget: SharedBudgetName = 'queueMemory'): Fault | null {
    return principal === undefined
      ? null
      : this.init.queueBudget.checkShare(this.security.allowance(principal), budget, 'QUEUE_FULL');
  }

  /** @param own replaces the user of the dead letters that are still to be moved. */
  delete(queue: Queue, own?: DeadLetterConditions): void {
    if (!this.state.has(queue)) return;
    if (queue.kept) this.propose({ type: 'deleted', id: queue.id });
    else if (queue.owesDeadLetters && !queue.transient && !this.#isOrphaned(queue)) this.#leaveRemains(queue, own);
    else {
      if (queue.transient) this.state.apply({ type: 'deleted', id: queue.id });
      else this.propose({ type: 'deleted', id: queue.id, ...(this.#isOrphaned(queue) && { isOrphaned: true }) });
      this.count('dropped', queue.ready + queue.refused + (queue.window.shelves?.dead.length ?? 0));
    }
    queue.wake();
    const reason = this.whyDeleted(queue);
    for (const consumer of queue.consumers) consumer.cancelled(reason);
  }

  #leaveRemains(queue: Queue, own: DeadLetterConditions | undefined): void {
    const { id, window } = queue;
    const runAs = own ? own.runAs : this.deadLetters.runAsOf(queue);
    // Their timers would make further dead letters.
    for (const slot of window.slots) if (slot.state === 'leased' || slot.state === 'delayed') window.finish(slot);
    queue.wake();
    this.propose({
      type: 'deleted',
      id,
      remains: { deletedAt: this.now, ...(runAs && { runAs }), terms: own?.terms ?? null },
    });
    this.state.queues.get(id)?.wake();
  }

  /** The queue's topic is deleted. The remains of an AMQP queue would create that of their virtual host again. */
  #isOrphaned({ ref, remains, extension, settings, kept }: Queue): boolean {
    const topic = 'topic' in ref ? ref.topic : kept ? undefined : remains && extension && settings.deadLetterTopic;
    return (
      topic !== undefined &&
      this.client.topics.get(topic) === undefined &&
      !('topic' in ref && this.kept.has(ref.topic))
    );
  }

  /** @param deleted whether a topic was deleted. Its queues go with it. */
  topicsChanged(deleted: boolean): void {
    if (deleted) for (const queue of this.state.queues.values()) if (this.#isOrphaned(queue)) this.delete(queue);
    this.topicsVersion++;
    this.kept.topicsChanged(deleted);
    this.hidden.topicsChanged();
    // The metadata may already have a topic back that the coordinator still takes for deleted, so this waits.
    if (deleted && this.mover.state.targets.size > 0) this.#targetsTimer.within(DELETED_TARGETS_MS);
  }

  #forgetDeletedTargets(): void {
    const { metadata } = this.client;
    let stored: Set<PartitionId> | undefined;
    this.mover.forgetDeleted((log) => {
      stored ??= new Set([...metadata.keptTopics.keys()].flatMap((id) => metadata.storedTopic(id)?.partitions ?? []));
      return stored.has(log) || this.kept.hasLog(log);
    });
  }

  /** A worker outlives one of its topics, but not its queue, so it must be told which of them is gone. */
  whyDeleted({ ref }: Pick<Queue, 'ref'>): Fault {
    return 'topic' in ref && this.client.topics.get(ref.topic) === undefined
      ? TOPIC_GONE
      : fault('UNKNOWN_QUEUE', `queue ${ref.name} was deleted`);
  }

  // ---- state log

  apply(record: CoordinatorRecord): void {
    if (this.#checkpointing) return;
    if (record.type === 'extension') this.extensions.get(record.name)?.apply(record.record);
    else if (isMoveRecord(record)) {
      this.mover.state.apply(record);
      this.state.chargeMoves(Math.ceil(MOVE_HEAP_FACTOR * this.mover.state.bytes));
    } else this.state.apply(record);
  }

  *snapshot(): Generator<CoordinatorRecord> {
    yield* this.state.snapshot();
    yield* this.mover.state.snapshot();
    for (const [name, extension] of this.extensions)
      for (const record of extension.snapshot()) yield { type: 'extension', name, record };
  }

  /** The checkpoint comes first, so that a recovery never routes earlier records with later bindings. */
  propose(record: CoordinatorRecord, flushIntervalMs = 0): void {
    if (flushIntervalMs === 0) this.checkpoint();
    else this.#collect();
    this.#append(record, flushIntervalMs);
  }

  #append(record: CoordinatorRecord, flushIntervalMs = 0): void {
    const { checkpoints } = this;
    this.#stateLog.defer(record);
    this.#mustCheckpoint = true;
    if (flushIntervalMs > 0) checkpoints.note(flushIntervalMs);
    if (flushIntervalMs !== DEFERRED) this.#stateLog.write(flushIntervalMs);
    else if (this.#stateLog.uncommitted < DEFERRED_RECORDS_MAX) checkpoints.recordDeferred();
    else this.#stateLog.write(checkpoints.flushIntervalMs);
  }

  /** Has all changes so far written. */
  checkpoint(): void {
    this.#collect();
    this.#write(this.checkpoints.take());
  }

  #write(flushIntervalMs: number): void {
    this.#stateLog.write(flushIntervalMs);
    if (flushIntervalMs === 0 && this.#stateLog.mayBeUnsynced) this.#stateLog.propose(SYNC_RECORD);
  }

  /** Turns the changes of queues and offsets into records. */
  #collect(): void {
    assert(!this.isRouting, 'after a checkpoint during routing, a recovery would route records twice');
    this.#mustCheckpoint = false;
    if (this.state.changedQueues.size + this.state.changedOffsets.size === 0) return;
    this.#checkpointing = true;
    for (const queue of this.state.changedQueues) this.checkpoints.noteChanges(queue);
    for (const record of this.state.checkpoint()) this.#stateLog.defer(record);
    this.#checkpointing = false;
  }

  /** Calls back in a later turn, once all changes so far are on disk, and never if the commit fails. */
  whenCommitted(then: () => void): void {
    this.#needsFsync = true;
    this.whenLogged(then);
  }

  /** Like {@link whenCommitted}, but the leases and acks of `interval` topics need only be written. */
  whenLogged(then: () => void): void {
    this.#waiting.push(then);
    this.awaitingCommit++;
  }

  /** Lets one callback deal with all that a turn has collected. */
  atEndOfTurn(run: () => void): void {
    this.#atEndOfTurn.push(run);
  }

  /** Calls back once a quorum has confirmed that this coordinator still leads its log. */
  whenConfirmed(then: (failure: Fault | null) => void): void {
    this.#stateLog.whenConfirmed(then);
  }

  /** Like {@link whenConfirmed}, without waiting for the disk. */
  confirm(then: (failure: Fault | null) => void): void {
    this.#stateLog.confirm(then);
  }

  /** Whether routing should wait for the disk. */
  get isBehind(): boolean {
    return this.spiller.lags || this.#stateLog.uncommitted > UNCOMMITTED_RECORDS_MAX;
  }

  /** Leases go on after a step of the clock or a pause of the process, during which no worker could renew them. */
  readClock(): void {
    const { time } = this.client.context;
    this.now = time.now();
    const { skippedMs, steppedMs } = time;
    const [skipped, stepped] = [skippedMs - this.#clock.skippedMs, steppedMs - this.#clock.steppedMs];
    if (stepped === 0 && skipped <= SKEW_MS_MIN) return;
    this.#clock = { skippedMs, steppedMs };
    this.now = time.now();
    if (!this.replaying) this.#shiftTimers(Math.round(skipped), 0, stepped === 0);
  }

  /**
   * Call once the log is replayed. All timers follow the steps of the clock since the log was last written, and each lease
   * keeps the time that it had left then.
   */
  endReplay(): void {
    this.readClock();
    this.replaying = false;
    const { writtenAt } = this.#stateLog;
    if (writtenAt === 0) return;
    const steppedMs = this.client.context.time.steppedSince(writtenAt);
    // Timers that had ended move too, or a step back would put them into the future.
    if (steppedMs !== 0) this.#shiftTimers(steppedMs, 0, false);
    const downSince = writtenAt + steppedMs;
    if (this.now - downSince > SKEW_MS_MIN) this.#shiftTimers(this.now - downSince, downSince, true);
  }

  #shiftTimers(ms: number, from: number, isDowntime: boolean): void {
    for (const queue of this.state.queues.values()) {
      queue.shiftTimers(ms, from, isDowntime);
      if (queue.window.size > 0 || !isDowntime) queue.wake();
    }
  }

  recordForExpiry(queue: Queue, { log, logOffset, expiresAt }: IndexEntry): StoredMessage | null | undefined {
    const { time } = this.client.context;
    const needsTimestamp = time.doubtMs > 0 || time.restated(expiresAt) > this.now;
    if (!needsTimestamp && this.dateLagMs === 0) return undefined;
    const message = this.reader.lookup(log, logOffset, queue);
    if (typeof message === 'string') return null;
    return 'next' in message ? undefined : message;
  }

  get dateLagMs(): number {
    return this.client.context.time.dateLagMs;
  }

  restated(expiresAt: number, lifetimeMs: number, timestamp: number): number {
    const { time } = this.client.context;
    const byTimestamp = time.restatedSince(expiresAt, timestamp);
    if (lifetimeMs < 0) return byTimestamp;
    // After a false step, producers with a correct clock go on sending expiries that the step has passed.
    const movedMs = Math.max(time.stepsWithin(lifetimeMs), time.lagOf(expiresAt, timestamp));
    return Math.max(expiresAt + movedMs, Math.min(byTimestamp, time.restated(expiresAt)));
  }

  beginTurn(): void {
    this.readClock();
    this.#runCommitted();
    // Consumers get the memory that spilling has freed before routing does.
    this.#resumeReaders();
  }

  #resumeReaders(): void {
    this.pages.run();
    if (this.#waitingToShelve.size === 0 || this.spiller.lags) return;
    for (const queue of this.#waitingToShelve) queue.wake();
    this.#waitingToShelve.clear();
  }

  /** Must precede every call into the state log that may start a write. */
  seal(): void {
    if (this.#mustCheckpoint) this.#collect();
  }

  #runCommitted(): void {
    if (this.#committed.length === 0) return;
    for (const callbacks of this.#committed.splice(0)) {
      this.awaitingCommit -= callbacks.length;
      assert(this.awaitingCommit >= 0, 'a callback must be counted until it runs');
      for (const then of callbacks) then();
    }
  }

  /**
   * Returns true if callbacks are left for another turn.
   * @param isHeld no queue was served, so the records that were read for them are still needed.
   */
  endTurn(isHeld: boolean): boolean {
    assert(!this.isRouting, 'routing must end before its turn does');
    if (!isHeld) this.#sparse.endTurn();
    if (this.#atEndOfTurn.length > 0) for (const run of this.#atEndOfTurn.splice(0)) run();
    this.mover.flush();
    this.spiller.run();
    this.#resumeReaders();
    if (this.#waiting.length > 0) this.#commitWaiting();
    this.seal();
    if (isHeld) for (const queue of this.touched) this.checkpoints.noteChanges(queue);
    this.checkpoints.schedule();
    this.client.context.gauge('queue_memory_bytes', this.init.queueBudget.bytes + this.init.indexBudget.bytes);
    return this.#committed.length > 0;
  }

  #commitWaiting(): void {
    this.checkpoint();
    const callbacks = this.#waiting.splice(0);
    const committed = (failure: Fault | null): void => {
      if (failure === null) this.#committed.push(callbacks);
    };
    if (this.#needsFsync) this.#write(0);
    this.#stateLog.whenCommitted(committed, Number.POSITIVE_INFINITY);
    this.#needsFsync = false;
  }

  checkInvariants(): void {
    const { queues, changedQueues } = this.state;
    assert(!this.isRouting && !this.#checkpointing, 'routing and checkpoints must end within their turn');
    // The callbacks whose commit is in flight are in neither list.
    const listed = this.#waiting.length + this.#committed.flat().length;
    assert(this.awaitingCommit >= listed, 'every callback that waits for a commit must be counted');
    assert(!this.#needsFsync || this.#waiting.length > 0, 'an fsync must be requested only for a waiting callback');
    for (const queue of changedQueues) assert(!queue.transient, 'a transient queue must not be logged');
    if (this.replaying) return;
    for (const queue of queues.values())
      assert(
        queue.transient || !queue.window.hasChanges || changedQueues.has(queue),
        'the next checkpoint must include every queue with unlogged changes',
      );
  }
}
