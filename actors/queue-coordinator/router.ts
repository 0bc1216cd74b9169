/** Reads the committed records of followed topics and adds them to indexed queues. */

import { assert } from '../../src/base/assert.ts';
import type { EnqueueOptions } from '../../src/core/delivery/consumer.ts';
import { type Follower, isQueueId, type NamedBinding, type Starts } from '../../src/core/delivery/following.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import type { Span } from '../../src/core/delivery/record-cache.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import { KIB } from '../../src/model/limits.ts';
import type { StoredMessage } from '../../src/model/message.ts';
import { isOrdered } from '../../src/model/topics/ordered-topics.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { RETRY_MS } from '../delivery/broker-client.ts';
import type { Waiter } from '../delivery/record-reader.ts';
import { FirstDeadline } from '../messaging/first-deadline.ts';
import { type BarrierRequest, Barriers, EVERYONE } from './barriers.ts';
import type { QueueHandle } from './extension.ts';
import type { Commits, Routing, StateWriter } from './roles.ts';
import { RoutingPermit, SUCCESSION_MS } from './routing-permit.ts';
import { Source } from './source.ts';

/** Records and index entries per turn. Every coordinator of the shard may take one before another actor does. */
const WORK_PER_TURN = 5_000;
/**
 * A broadcast to queues without consumers costs far more per queue and turn than per entry, so its turn may go on for
 * this many records, within {@link UNLOGGED_ENTRIES_MAX}.
 */
const BROADCAST_RECORDS = 16;
/** A busy turn that changes more queues is logged at once, so that not all coordinators hold such changes together. */
const UNLOGGED_QUEUES_MAX = 256;
/** Index entries that force a checkpoint, so that it fits one batch of the state log. */
const UNLOGGED_ENTRIES_MAX = 50_000;

/**
 * A router whose followers may lag rests after a turn that routed little, instead of waking for each commit.
 *
 * That applies to a coordinator that follows topics only for MQTT and has no subscriptions, so that it reads records only
 * to keep the retained messages.
 */
const REST_MS = 20;
const LIGHT_TURN_BYTES = 32 * KIB;
/** Added to the size of each record. */
const RECORD_BYTES = KIB;

/** Decides which records may enter a job queue. */
export interface Screen {
  /** The offset up to which it has decided, for now. If that is `from`, it wakes the waiter later. */
  screenedTo(queue: Queue, span: Span, from: number, waiter: Waiter): number;
  /** Null for a duplicate. */
  admit(queue: Queue, message: StoredMessage): EnqueueOptions | null;
  /** Call when a log may use its offsets again. */
  reset(): void;
}

/**
 * Adds the committed records of followed topics to indexed queues. A follower is a native queue, which gets every record of
 * its topics, or an extension, whose matcher chooses among its own queues. The followers, and each partition's routed
 * offset (the next one to route), are part of the logged state. The router's own fields are rebuilt after a replay.
 *
 * A `Source` reads one partition, or all partitions of an ordered topic, and becomes readable when it may have records. Once
 * per turn, the actor calls `route`, which visits readable sources until the turn's work is used up, and passes each record
 * to the followers of its topic. Routing waits while memory is full (`paused`), while the disk lags (`isBehind`), for the
 * commit after a broadcast, for the renewal of the `RoutingPermit`, and for a short rest if no follower is in a hurry.
 *
 * What always holds:
 * - All followers of a partition share one routed offset. It moves back only for a new follower with an earlier start
 *   (`followFrom`), whereupon the others skip what they have, or because the log has lost records (`rewound`).
 * - A record is routed to all followers in one step, and enters a queue at most once, however many bindings match.
 * - Nothing is proposed while a record is being routed. A matcher may declare a new queue, and leaves the rest to `routed`.
 * - `follow` takes effect at a barrier, so the follower gets no record that was confirmed before the call.
 * - Each partition of a followed topic has one source and a routed offset. The partitions of a deleted topic that is kept for
 *   an undo keep their offsets, and have no source.
 *
 * `Source` owns the order of records and advances the offsets, `Barriers` the waits for routing to catch up, and the `Screen`
 * the duplicates of jobs. Length limits belong in `Queue.enqueue`, and deliveries in `Dispatcher`. With `Selections`, a
 * source passes over the records that concern no follower here, so the router does not see every record.
 */
export class Router {
  screen: Screen | null = null;
  /** Told about each record that reached no queue or was refused by one. */
  onUndelivered: (message: StoredMessage, rejected: boolean) => void = () => {};
  readonly #engine: Routing & StateWriter & Commits;
  readonly #sources = new Map<PartitionId, Source>();
  /** The sources to visit, in order. One that has been closed or replaced is skipped when its turn comes. */
  readonly #readable = new Set<Source>();
  /** The offsets at which an extension has stopped routing. Not logged. */
  readonly #limits = new Map<PartitionId, number>();
  /** While a log is routed again for a new follower, the offset below which `onUndelivered` has seen its records. */
  readonly #reportedTo = new Map<PartitionId, number>();
  readonly #barriers: Barriers;
  readonly #resumeTimer: FirstDeadline;
  readonly #permit: RoutingPermit;
  #isResting = false;
  /** Waits for the commit of a broadcast's checkpoint. */
  #isLogging = false;
  /** The sources, records and index entries of this turn. */
  #work = 0;
  /** The part of the work that is entries for queues without consumers. */
  #idleWork = 0;
  #records = 0;
  #bytes = 0;
  /** Index entries since the router last forced a checkpoint. */
  #unlogged = 0;
  /** The record being routed, the followers of its topic, and its result so far. */
  #followers: ReadonlySet<Follower> = new Set();
  #starts: ReadonlyMap<Follower, Starts> | undefined;
  #message: StoredMessage | null = null;
  /** Numbers the routed records. A queue with this `routingStamp` has been offered the current one. */
  #stamp = 0;
  #matched = false;
  #rejected = false;

  constructor(engine: Routing & StateWriter & Commits) {
    this.#engine = engine;
    this.#permit = new RoutingPermit(engine);
    engine.selections.wake = (log) => this.#sources.get(log)?.wake();
    this.#barriers = new Barriers(engine, (log) => {
      const start = this.#startsOf(log) && engine.state.routed.get(log);
      return (end) => this.#checkStart(log, start, end);
    });
    this.#resumeTimer = new FirstDeadline(engine.client.context, () => {
      this.#isResting = false;
    });
  }

  /** Routing has stopped for longer than a write takes. */
  get paused(): boolean {
    const { spiller } = this.#engine;
    return spiller.isFailing && spiller.lags;
  }

  get busy(): boolean {
    return (
      (this.#readable.size > 0 &&
        !this.paused &&
        !this.#engine.isBehind &&
        !this.#isResting &&
        !this.#isLogging &&
        !this.#permit.isAwaited) ||
      this.#barriers.isDue
    );
  }

  /** After false, the coordinator gets a message when it should ask again. */
  mayDeliver(): boolean {
    return this.#permit.check();
  }

  /** Lets the renewal of the permit overlap an append or a barrier's lookups, instead of following them. */
  prepare(isPublishing: boolean): void {
    if (isPublishing || this.#barriers.isAwaited) this.#permit.renewIfDue();
  }

  get pendingBarriers(): number {
    return this.#barriers.pending;
  }

  advanceBarriers(): void {
    this.#barriers.advance(this.paused);
  }

  /** Routes again from the checkpoint. */
  start(): void {
    const engine = this.#engine;
    for (const source of this.#sources.values()) source.wake();
    for (const topic of engine.state.following.starts.keys()) this.#dropStartsWhenPassed(topic);
    this.#whenCaughtUp(() => {
      const { client, state, extensions } = engine;
      const recovering: Queue[] = [];
      engine.rerouting = false;
      for (const queue of state.queues.values()) {
        if (client.metadata.clustered && extensions.get(queue.extension ?? '')?.marksRedeliveries)
          recovering.push(queue);
        else queue.endRecovery();
      }
      const endRecovery = (): void => {
        for (const queue of recovering) queue.endRecovery();
      };
      if (recovering.length > 0) client.after(SUCCESSION_MS, () => this.#whenCaughtUp(endRecovery));
    });
  }

  #whenCaughtUp(then: () => void): void {
    this.barrier(EVERYONE, (failure) => {
      const isStalled = [...this.#engine.state.routed.keys()].some((log) => this.waitsForStore(log));
      if (failure === null && !this.paused && !isStalled) then();
      else this.#engine.client.after(RETRY_MS, () => this.#whenCaughtUp(then));
    });
  }

  /** While routing is paused, it passes at once, so that queues can still be consumed, purged and deleted. */
  barrier(follower: Follower, then: (failure: Fault | null) => void): void {
    this.#barriers.add(follower, { topics: [], passed: (failure) => then(failure) });
  }

  /** A barrier for a request that concerns only this queue. */
  barrierOf({ id, extension }: Queue, then: (failure: Fault | null) => void): void {
    if (extension !== undefined) this.barrier(extension, then);
    else this.#barriers.add(id, { topics: [], only: id, passed: (failure) => then(failure) });
  }

  follow(follower: Follower, topics: readonly TopicId[], then: (failure: Fault | null) => void): void {
    const { state, client } = this.#engine;
    const passed: BarrierRequest['passed'] = (failure, ends) => {
      const unknown = topics.find((topic) => client.topics.get(topic) === undefined);
      const added = topics.filter((topic) => !state.followers.get(topic)?.has(follower));
      if (failure !== null) return then(failure);
      if (unknown !== undefined) return then(fault('UNKNOWN_TOPIC', `topic ${unknown} does not exist`));
      if (this.paused && added.length > 0) return then(this.#engine.init.queueBudget.refusal('QUEUE_FULL'));
      for (const topic of added) {
        this.#engine.propose({ type: 'followed', topic, follower });
        this.#open(topic, ends);
      }
      then(null);
    };
    this.#barriers.add(follower, { topics, passed });
  }

  /**
   * All followers of a partition share one routed offset. If that is past the new follower's start, it moves back, and
   * the others skip what they already have.
   * @param offsets by partition index; 0 where it has none.
   */
  followFrom(follower: Follower, topic: TopicId, offsets: readonly number[]): void {
    const engine = this.#engine;
    const { followers, routed } = engine.state;
    if (followers.get(topic)?.has(follower)) return;
    const { partitions } = engine.client.topics.get(topic) as Topic;
    const starts = partitions.map((log, index) => [log, offsets[index] ?? 0] as const);
    const passed = starts.filter(([log, start]) => (routed.get(log) ?? 0) > start);
    if (passed.length > 0) {
      for (const other of followers.get(topic) ?? []) {
        const reached = partitions.map((log) => [log, this.routedTo(other, log) ?? 0] as const);
        engine.propose({ type: 'followed', topic, follower: other, starts: reached });
      }
      for (const [log] of passed) {
        this.#reportedTo.set(log, Math.max(this.#reportedTo.get(log) ?? 0, routed.get(log) as number));
        this.#sources.get(log)?.reset();
        engine.selections.reset(log);
      }
      engine.propose({ type: 'routed', offsets: passed });
    }
    engine.propose({ type: 'followed', topic, follower, starts: starts.filter(([, start]) => start > 0) });
    this.#open(topic, new Map(starts));
    this.#dropStartsWhenPassed(topic);
  }

  /** The next offset that the follower gets. */
  routedTo(follower: Follower, log: PartitionId): number | undefined {
    const routed = this.#engine.state.routed.get(log);
    return routed === undefined ? undefined : Math.max(routed, this.#startsOf(log)?.get(follower)?.get(log) ?? 0);
  }

  #startsOf(log: PartitionId): ReadonlyMap<Follower, Starts> | undefined {
    const { state, client } = this.#engine;
    const { starts } = state.following;
    return starts.size === 0 ? undefined : starts.get(client.topics.ownerOf(log)?.topic.id as TopicId);
  }

  /** They must not stay, because a log without fsync may use its offsets again. */
  #dropStartsWhenPassed(topic: TopicId): void {
    const { starts } = this.#engine.state.following;
    const pending = [...(starts.get(topic) ?? [])];
    if (pending.length === 0) return;
    this.#whenCaughtUp(() => {
      // A barrier does not wait for a kept topic.
      if (this.#engine.kept.has(topic)) return;
      for (const [follower, own] of pending)
        if (starts.get(topic)?.get(follower) === own)
          this.#engine.propose({ type: 'followed', topic, follower, starts: [] });
      for (const log of this.#reportedTo.keys()) if (this.#startsOf(log) === undefined) this.#reportedTo.delete(log);
    });
  }

  /** A start is beyond the end of its log if the log has lost records since the start was chosen. */
  #checkStart(log: PartitionId, start: number | undefined, end: number): void {
    if (start === undefined || start <= end || this.#engine.state.routed.get(log) !== start) return;
    this.#engine.propose({ type: 'routed', offsets: [[log, end]] });
    this.rewound(log, end);
  }

  /** @param binding is kept for the next topic of its name. */
  unfollow(follower: Follower, topic: TopicId, binding?: NamedBinding): void {
    const { followers } = this.#engine.state;
    if (!followers.get(topic)?.has(follower)) return;
    this.#engine.propose({ type: 'unfollowed', topic, follower, ...(binding && { binding }) });
    if (!followers.has(topic)) this.#closeUnfollowed();
    else for (const log of this.#engine.client.topics.get(topic)?.partitions ?? []) this.#engine.selections.reset(log);
  }

  /** Forgets deleted topics, and reads added partitions from their beginning. A kept topic is routed again if it returns. */
  topicsChanged(): void {
    const { state, client } = this.#engine;
    const { kept } = this.#engine;
    for (const [topic, followers] of state.followers) {
      if (client.topics.get(topic) !== undefined) this.#open(topic, new Map());
      else
        for (const follower of followers) {
          const queue = isQueueId(follower) ? state.queues.get(follower) : undefined;
          if (kept.has(topic)) state.noteLoss(queue, topic);
          else this.unfollow(follower, topic, state.following.bindings.get(follower)?.get(topic));
        }
    }
    for (const log of this.#sources.keys()) if (kept.hasLog(log)) this.#close(log);
  }

  limit(log: PartitionId, offset: number): void {
    if (offset === (this.#limits.get(log) ?? Number.POSITIVE_INFINITY)) return;
    if (offset === Number.POSITIVE_INFINITY) this.#limits.delete(log);
    else this.#limits.set(log, offset);
    this.#sources.get(log)?.reset();
  }

  waitsForStore(log: PartitionId): boolean {
    return this.#barriers.waitsForStore(log);
  }

  /** Call after a log's routed offset has moved back. */
  rewound(log: PartitionId, end: number): void {
    this.#sources.get(log)?.reset();
    this.#engine.selections.reset(log);
    this.screen?.reset();
    this.#barriers.rewound(log, end);
  }

  #open(topic: TopicId, starts: ReadonlyMap<PartitionId, number>): void {
    const { state, client } = this.#engine;
    const { partitions, settings } = client.topics.get(topic) as Topic;
    const added = partitions.filter((log) => !state.routed.has(log));
    if (added.length > 0)
      this.#engine.propose({ type: 'routed', offsets: added.map((log) => [log, starts.get(log) ?? 0]) });
    for (const logs of isOrdered(settings) ? [partitions] : partitions.map((log) => [log])) {
      const known = this.#sources.get(logs[0] as PartitionId);
      // A new follower needs the records that the others have had no use for.
      known?.reset();
      if (known?.logs.length === logs.length) continue;
      const source = new Source(this.#engine, logs, {
        readable: this.#readable,
        limits: this.#limits,
        screenedTo: this.#screenedTo,
      });
      for (const log of logs) this.#sources.set(log, source);
      source.wake();
    }
  }

  #closeUnfollowed(): void {
    const { state, client, kept } = this.#engine;
    const isFollowed = (log: PartitionId): boolean =>
      this.#followersOf(log) !== undefined || state.followers.has(kept.topicOf(log) as TopicId);
    const logs = [...state.routed.keys()].filter((log) => !isFollowed(log));
    this.#engine.propose({ type: 'routed', offsets: logs.map((log) => [log, -1]) });
    for (const log of logs) {
      this.#close(log);
      if (client.topics.ownerOf(log) === undefined && !kept.hasLog(log)) this.#dropEntries(log);
    }
  }

  #close(log: PartitionId): void {
    this.#sources.delete(log);
    this.#engine.selections.reset(log);
  }

  /** The messages of a deleted topic would count as waiting until their turn came. */
  #dropEntries(log: PartitionId): void {
    const { state, pages } = this.#engine;
    const range = { log, before: Number.MAX_SAFE_INTEGER };
    const affected = [...state.queues.values()].filter(({ window }) => {
      const usage = { lowest: range.before, bytes: 0 };
      if (window.backlog.indexed) window.measure(range, usage);
      return usage.bytes > 0;
    });
    if (affected.length === 0) return;
    this.#engine.propose({ type: 'trimmed', log, begin: range.before });
    pages.refreshStale();
    for (const queue of affected) queue.wake();
  }

  #followersOf(log: PartitionId): ReadonlySet<Follower> | undefined {
    const owner = this.#engine.client.topics.ownerOf(log);
    return owner && this.#engine.state.followers.get(owner.topic.id);
  }

  // ---- routing

  /** @param isAwaited a publisher waits for its messages to be routed. */
  route(isAwaited: boolean): void {
    const isUrgent = isAwaited || this.#barriers.isAwaited;
    if ((this.#isResting && !isUrgent) || this.#isLogging || this.#engine.isBehind) return;
    if (this.#readable.size > 0 && !this.#permit.check()) return;
    const isAtEnd = this.#routeReadable();
    if (this.#records > 0) this.#engine.client.context.count('queue_records_matched', this.#records);
    if (this.#work > 0) for (const extension of this.#engine.extensions.values()) extension.routed?.();
    this.#planRest(isAtEnd && !isUrgent);
    this.#logIfLarge();
  }

  /** Routes one turn's share of records. Returns true if no read is in flight for the sources that it has visited. */
  #routeReadable(): boolean {
    this.#work = 0;
    this.#idleWork = 0;
    this.#records = 0;
    this.#bytes = 0;
    let isAtEnd = true;
    for (const source of this.#readable) {
      if (this.paused || this.#work >= WORK_PER_TURN) break;
      this.#readable.delete(source);
      this.#routeSource(source);
      isAtEnd &&= source.isAtEnd;
    }
    return isAtEnd;
  }

  #planRest(mayRest: boolean): void {
    this.#isResting = mayRest && this.#bytes > 0 && this.#bytes <= LIGHT_TURN_BYTES && this.mayLag;
    if (this.#isResting) this.#resumeTimer.within(REST_MS);
    // Other coordinators may free the memory, so check again in a later turn.
    if (this.paused) this.#resumeTimer.within(RETRY_MS);
  }

  /** Routing waits for the commit after a broadcast, and takes a checkpoint before it would outgrow a batch. */
  #logIfLarge(): void {
    const engine = this.#engine;
    this.#isLogging = 2 * this.#idleWork >= WORK_PER_TURN && engine.state.changedQueues.size > UNLOGGED_QUEUES_MAX;
    if (this.#isLogging)
      engine.whenLogged(() => {
        this.#isLogging = false;
      });
    if (this.#unlogged < UNLOGGED_ENTRIES_MAX) return;
    this.#unlogged = 0;
    engine.checkpoint();
  }

  /** No follower needs the new records at once. */
  get mayLag(): boolean {
    const { state, extensions } = this.#engine;
    for (const followers of state.followers.values())
      for (const follower of followers) if (isQueueId(follower) || !extensions.get(follower)?.mayLag) return false;
    return true;
  }

  #routeSource(source: Source): void {
    const log = source.logs[0] as PartitionId;
    const followers = this.#followersOf(log);
    if (followers === undefined || this.#sources.get(log) !== source) return;
    const { kept, client } = this.#engine;
    if (kept.held.size > 0 && kept.held.has(client.topics.ownerOf(log)?.topic.id as TopicId)) return;
    this.#followers = followers;
    this.#starts = this.#startsOf(log);
    this.#work++;
    source.read(this.#routeMessage);
  }

  readonly #screenedTo = (span: Span, source: Source): number => {
    const { state } = this.#engine;
    let end = Number.POSITIVE_INFINITY;
    for (const follower of this.#followers) {
      const queue = isQueueId(follower) ? state.queues.get(follower) : undefined;
      if (!queue?.settings.jobs) continue;
      const from = this.routedTo(follower, span.log) as number;
      if (from < span.next) end = Math.min(end, this.screen?.screenedTo(queue, span, from, source) ?? end);
    }
    return end;
  };

  /** Returns false if routing must stop for this turn. */
  readonly #routeMessage = (message: StoredMessage): boolean => {
    assert(this.#message === null, 'records must be routed one at a time');
    this.#message = message;
    this.#stamp++;
    this.#matched = false;
    this.#rejected = false;
    for (const follower of this.#followers) {
      if (this.#isBeforeStart(follower, message)) continue;
      if (isQueueId(follower)) this.#routeToQueue(follower, message);
      else this.#routeToExtension(follower, message);
    }
    this.#message = null;
    this.#bytes += RECORD_BYTES + (message.value?.length ?? 0);
    if ((!this.#matched || this.#rejected) && !this.#isRepeated(message)) this.onUndelivered(message, this.#rejected);
    const exempt = ++this.#records < BROADCAST_RECORDS ? Math.min(this.#idleWork, UNLOGGED_ENTRIES_MAX) : 0;
    return ++this.#work - exempt < WORK_PER_TURN && !this.paused;
  };

  /** A job that its queue drops as a duplicate has reached that queue all the same. */
  #routeToQueue(id: number, message: StoredMessage): void {
    const queue = this.#engine.state.queues.get(id);
    const options = queue?.settings.jobs ? this.screen?.admit(queue, message) : undefined;
    if (options === null) this.#matched = true;
    else this.#add(queue, options);
  }

  #routeToExtension(name: string, message: StoredMessage): void {
    const elsewhere = this.#engine.extensions.get(name)?.route?.(message, this.#add);
    this.#matched ||= elsewhere !== undefined;
    this.#rejected ||= elsewhere === 'rejected';
  }

  #isBeforeStart(follower: Follower, { log, logOffset }: StoredMessage): boolean {
    return this.#starts !== undefined && logOffset < (this.#starts.get(follower)?.get(log) ?? 0);
  }

  #isRepeated({ log, logOffset }: StoredMessage): boolean {
    return this.#starts !== undefined && logOffset < (this.#reportedTo.get(log) ?? 0);
  }

  readonly #add = (handle: QueueHandle | undefined, options?: EnqueueOptions): boolean => {
    const queue = handle as Queue | undefined;
    if (queue === undefined || queue.routingStamp === this.#stamp) return true;
    queue.routingStamp = this.#stamp;
    this.#matched = true;
    this.#work++;
    if (queue.consumers.length === 0) this.#idleWork++;
    this.#unlogged++;
    const message = this.#message;
    assert(message !== null, 'a matcher must add to queues only while it is called');
    this.#engine.checkpoints.handles(queue, message.log);
    const isAccepted = queue.enqueue(message, options);
    if (!isAccepted) this.#rejected = true;
    return isAccepted;
  };

  /** Call only while the coordinator serves, because the sources are opened when it starts. */
  checkInvariants(): void {
    const { state, client, kept } = this.#engine;
    assert(this.#message === null, 'a record must be routed within one turn');
    for (const log of this.#sources.keys())
      assert(state.routed.has(log) && !kept.hasLog(log), 'a source must read only partitions that are being routed');
    for (const source of new Set(this.#sources.values()))
      for (const log of source.logs) assert(this.#sources.get(log) === source, 'a partition must have one source');
    for (const topic of state.followers.keys())
      for (const log of client.topics.get(topic)?.partitions ?? [])
        assert(this.#sources.has(log), 'every partition of a followed topic must have a source');
  }
}
