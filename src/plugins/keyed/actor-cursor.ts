/**
 * Runs the actors of one partition of the repartition topic. Rounds of messages and of alarms take turns, and each ends in a
 * transaction with whatever has finished by then.
 *
 * {@link offset} is where reading continues. Every message before it is finished, or waits in its actor's record. The
 * group's offset is the same, unless messages are held by position: then it is that of the first of them.
 */
import { setImmediate } from 'node:timers/promises';
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { PARTITION_KEY, type PartitionRecord, type StuckActors } from '../../model/components/keyed-actors.ts';
import type { Fault } from '../../model/faults.ts';
import type { Offset } from '../../model/ids.ts';
import type { OffsetStore } from '../worker/offset-store.ts';
import type { Progress } from '../worker/progress.ts';
import type { StoredValues } from '../worker/store.ts';
import type { Cursor } from '../worker/tailer.ts';
import type { ActivationScope } from './activation.ts';
import { ActorStore } from './actor-store.ts';
import { Alarms } from './alarms.ts';
import type { CrashFinder } from './crash-finder.ts';
import { type Envelope, partitionOfActor, unseal } from './envelope.ts';
import { HeldReader } from './held-reader.ts';
import { KeptReplies } from './kept-replies.ts';
import { Lookahead } from './lookahead.ts';
import type { ActorMemory } from './memory.ts';
import { type Failure, type Outgoing, Outputs, type Reply } from './outputs.ts';
import { PartitionClock } from './partition-clock.ts';
import { readBytesAfter } from './read-size.ts';
import { type Harvest, ROUND_MS, Scheduler } from './scheduler.ts';
import type { KeyedTools } from './tools.ts';
import { newerVersion, type Versions } from './versions.ts';
import type { Watermark } from './watermark.ts';

/** Alarms within the shorter time share a transaction. The longer one bounds how late a step of the clock is noticed. */
const IDLE_MS = { min: 40, max: 1_000 };
/** The time that older messages get in a round that also has new ones, whose replies wait for its commit. */
const BACKLOG_MS = 20;
const SEARCHED_OFFSETS_MIN = 100;

export interface PartitionServices {
  readonly finder: CrashFinder;
  readonly memory: ActorMemory;
  readonly watermark: Watermark;
  readonly versions: Versions;
  /** The replies that each store has beside its actors. */
  readonly replies: WeakMap<StoredValues, KeptReplies>;
  /** Those that are open. */
  readonly cursors: Set<ActorCursor>;
  committed(): void;
}

export class ActorCursor implements Cursor {
  offset: Offset;
  obstacle: string | undefined;
  progress: Progress | undefined;
  readonly #tools: KeyedTools;
  readonly #services: PartitionServices;
  readonly #partition: LedPartition;
  readonly #offsetStore: OffsetStore;
  readonly #store: ActorStore;
  readonly #time: PartitionClock;
  readonly #scope: { -readonly [Name in keyof ActivationScope]: ActivationScope[Name] };
  readonly #scheduler: Scheduler;
  readonly #reader: HeldReader;
  readonly #alarms: Alarms;
  readonly #replies: KeptReplies;
  readonly #openedAt = performance.now();
  /** As last committed. */
  #record: Omit<PartitionRecord, 'at'>;
  #committedOffset: Offset;
  #changesTo: number;
  /** The memory that the work since the last harvest has taken. */
  #reservedBytes = 0;
  /** The records that no actor has taken. */
  #failures: Failure[] = [];
  #notices: Reply[] = [];
  /** Since when a commit has been put off, in the hope that a handler finishes. */
  #putOffAt: number | undefined;
  /** Withdraws the announcement that handlers are running. */
  #withdraw: (() => void) | undefined;
  #isLoaded = false;
  #isIntact = true;
  #hasMoreAlarms = false;
  #lastReadOffsets = 0;

  /** @throws if newer code has written to the partition. */
  constructor(tools: KeyedTools, services: PartitionServices, partition: LedPartition, offsetStore: OffsetStore) {
    const store = offsetStore.store as StoredValues;
    const text = store.get(PARTITION_KEY);
    const stored: PartitionRecord | undefined = text === undefined ? undefined : JSON.parse(text);
    if (stored !== undefined && stored.version > tools.version) throw newerVersion(stored.version, tools.version);
    const time = new PartitionClock(tools.clock, stored);
    this.#tools = tools;
    this.#services = services;
    this.#partition = partition;
    this.#offsetStore = offsetStore;
    this.#time = time;
    this.#record = stored ?? { steppedMs: 0, version: 1 };
    this.offset = (this.#keepsHeld ? stored?.held?.readTo : offsetStore.offset) as Offset;
    this.#committedOffset = this.offset;
    this.#changesTo = stored?.changesTo ?? 0;
    this.#replies = new KeptReplies(tools, time);
    services.replies.set(store, this.#replies);
    this.#scope = {
      ...{ tools, time, replies: this.#replies, memory: services.memory },
      search: undefined,
      releases: new Map(),
      stored: (key) => store.get(key),
      newOutputs: () => new Outputs(tools, partition.topic, partition.index),
      charge: (bytes) => this.#scheduler.charge(bytes),
      reserve: (bytes) => {
        this.#reservedBytes += bytes;
        services.memory.reservedBytes += bytes;
      },
    };
    this.#reader = new HeldReader(tools, time, partition);
    this.#scheduler = new Scheduler(this.#scope, this.#reader, partition.topic.partitions.length);
    this.#alarms = new Alarms(this.#scope, services.watermark, store, this.#scheduler.residents);
    this.#store = new ActorStore(store, this.#alarms, this.#replies);
    services.cursors.add(this);
  }

  get stuck(): StuckActors | undefined {
    return this.#store.stuck;
  }

  get dueInMs(): number {
    return this.#isLoaded && !this.#scheduler.hasWork ? Math.min(this.#alarms.dueInMs, this.#replies.dueInMs) : 0;
  }

  get idleMs(): number | undefined {
    if (this.#hasMoreAlarms || this.#scheduler.hasWork) return 0;
    const dueInMs = Math.min(this.dueInMs, this.#scheduler.running > 0 ? ROUND_MS : Number.POSITIVE_INFINITY);
    if (dueInMs === Number.POSITIVE_INFINITY) return undefined;
    // The watermark costs a request for each source partition, so it is polled less often if there are many.
    return Math.min(IDLE_MS.max, Math.max(IDLE_MS.min, this.#services.watermark.sourceCount, dueInMs));
  }

  get bytesMax(): number | undefined {
    return this.#scheduler.hasRoom('reader') ? readBytesAfter(this.#lastReadOffsets) : undefined;
  }

  get nextResult(): Promise<void> | undefined {
    return this.#scheduler.nextEnd;
  }

  async advance(messages: Iterable<ReceivedMessage>, next: Offset): Promise<number> {
    const [scheduler, alarms] = [this.#scheduler, this.#alarms];
    await this.#exclusively(async () => {
      await this.#prepare();
      const lookahead = this.#lookaheadFor(next);
      if (lookahead !== undefined) await this.#round(() => this.#scan(lookahead), false);
      else if (next > this.offset || scheduler.hasWork) await this.#round(() => this.#deliver(messages, next), true);
      this.#hasMoreAlarms = false;
      const wakes = await alarms.release(this.#partition.id, lookahead?.offset ?? this.offset);
      if (wakes) await this.#round(() => this.#wake(), false);
      if (this.#isCommitDue) await this.#commit();
      this.obstacle = this.#findObstacle(wakes);
      this.#endSearch(next, wakes);
    });
    return alarms.lookahead?.isAtEnd && this.idleMs !== 0 ? ROUND_MS : 0;
  }

  /** Lets the running handlers end, so that a key never has two. What they have done is committed, unless the partition has failed. */
  async close(): Promise<void> {
    await this.#scheduler.stop();
    if (this.#isIntact && this.#scheduler.hasChanged)
      await Promise.allSettled([this.#exclusively(() => this.#commit())]);
    this.#withdraw?.();
    this.#scope.reserve(-this.#reservedBytes);
    this.#services.cursors.delete(this);
  }

  /** False after a reset of the group. The held messages are then read again like all others, or are skipped. */
  get #keepsHeld(): boolean {
    return this.#record.held?.from === this.#offsetStore.offset;
  }

  async #exclusively(work: () => Promise<void>): Promise<void> {
    try {
      await this.#offsetStore.exclusively(() => this.#tools.failures.within('an actor', work));
    } catch (error) {
      this.#isIntact = false;
      void this.#scheduler.stop();
      throw error;
    }
  }

  async #prepare(): Promise<void> {
    if (!this.#isLoaded) await this.#store.load(this.#keepsHeld);
    this.#isLoaded = true;
    if (this.#replies.dueInMs <= 0) this.#store.stageExpiredReplies();
    if (this.#store.hasStaged) await this.#commit();
  }

  /** Runs handlers, and commits their results. If the process ends meanwhile, the host knows where to search for the cause. */
  async #round(start: () => Promise<void>, isReading: boolean): Promise<void> {
    const { finder } = this.#services;
    const scheduler = this.#scheduler;
    const until = isReading ? this.offset + SEARCHED_OFFSETS_MIN + this.#lastReadOffsets : 0;
    const stall = finder.stallOf(this.#partition, this.offset, until);
    const earlier = this.#withdraw;
    this.#scope.search = finder.isSearching ? { finder, stall } : undefined;
    this.#withdraw = finder.isSearching ? undefined : await this.#tools.stalls.announce(stall);
    earlier?.();
    this.progress?.awaits("its actors' handlers");
    scheduler.beginRound();
    await start();
    await scheduler.work(this.offset);
    // Handlers that await nothing slow finish in time for this commit.
    if (scheduler.running > 0) await setImmediate();
    if (this.#isCommitDue) await this.#commit();
    if (scheduler.running > 0) return;
    this.#withdraw?.();
    this.#withdraw = undefined;
  }

  async #deliver(records: Iterable<ReceivedMessage>, next: Offset): Promise<void> {
    const scheduler = this.#scheduler;
    const now = this.#time.steadyNow();
    let end = Math.max(next, this.offset) as Offset;
    let isFirst = true;
    for (const record of records) {
      const envelope = unseal(record);
      if (envelope === undefined) {
        const error = `only the plugin may write to ${record.topic}; send to ${this.#tools.topics.inbox}`;
        this.#failures.push({ message: record, key: '', error, attempts: 1 });
        continue;
      }
      if (this.#hasMovedAway(envelope.key, record.offset)) continue;
      if (record.offset < this.#changesTo && envelope.message.topic === this.#tools.topics.control) continue;
      const hasRoom = (isFirst || !scheduler.isFull) && scheduler.hasRoom('reader');
      const mustWait = !hasRoom && !scheduler.isBehind(envelope.key);
      if (
        this.#services.memory.isExhausted ||
        (mustWait && (scheduler.isFull || !(await scheduler.awaitRoom('reader'))))
      ) {
        end = record.offset as Offset;
        break;
      }
      isFirst = false;
      this.#deliverOne(envelope, record, now);
    }
    if (end === this.offset) return;
    this.#lastReadOffsets = end - this.offset;
    this.offset = end;
    if (this.#scope.search === undefined) scheduler.beginRound(BACKLOG_MS);
  }

  #deliverOne(envelope: Envelope, record: ReceivedMessage, now: number): void {
    const error = this.#scheduler.deliver(envelope, record, now);
    if (error !== undefined)
      this.#notices.push({ request: envelope.message, key: envelope.key, value: null, error, isRefused: true });
  }

  /** Undefined unless the reader has to wait for memory. Each lookahead scans the whole backlog, so it fires all due alarms. */
  #lookaheadFor(next: Offset): Lookahead | undefined {
    const alarms = this.#alarms;
    if (this.#services.memory.isExhausted && next > this.offset)
      alarms.lookahead ??= new Lookahead(this.#reader, this.offset);
    else if (alarms.lookahead !== undefined && !this.#hasMoreAlarms) alarms.lookahead = undefined;
    return alarms.lookahead;
  }

  /** Takes the operators' changes ahead of their turn. */
  async #scan(lookahead: Lookahead): Promise<void> {
    const { residents } = this.#scheduler;
    const holdsAlarms = (envelope: Envelope, record: ReceivedMessage): boolean => {
      const { key, message } = envelope;
      if (message.topic !== this.#tools.topics.control)
        return this.#scope.stored(key) !== undefined || residents.has(key);
      if (record.offset >= this.#changesTo && !this.#hasMovedAway(key, record.offset)) {
        this.#changesTo = record.offset + 1;
        this.#deliverOne(envelope, record, this.#time.steadyNow());
      }
      return false;
    };
    do await lookahead.scan(holdsAlarms);
    while (!lookahead.isAtEnd && !this.#scheduler.isFull);
  }

  /** Only a reset of the group leads back to the messages from before the partition was split. */
  #hasMovedAway(key: string, offset: number): boolean {
    const { topic, index } = this.#partition;
    return offset < (this.#record.growth?.end ?? 0) && partitionOfActor(key, topic.partitions.length) !== index;
  }

  async #wake(): Promise<void> {
    const scheduler = this.#scheduler;
    const keys = this.#alarms.take(this.offset);
    while (scheduler.hasRoom('due') || (await scheduler.awaitRoom('due'))) {
      const { done, value: key } = keys.next();
      if (done) return;
      scheduler.wake(key);
      if (scheduler.isFull) break;
    }
    this.#hasMoreAlarms = true;
  }

  /** While only handlers are running, a commit would store their messages as waiting, so it is put off for a round. */
  get #isCommitDue(): boolean {
    const { hasResults, hasChanged, running } = this.#scheduler;
    if (hasResults || this.#time.steppedMs !== this.#record.steppedMs) return true;
    if (!hasChanged && this.offset === this.#committedOffset) return false;
    this.#putOffAt ??= performance.now();
    return running === 0 || performance.now() - this.#putOffAt >= ROUND_MS;
  }

  /** The transaction is fenced like any other, also if it has only alarms and leaves the offset as it is. */
  async #commit(): Promise<void> {
    const reservedBytes = this.#reservedBytes;
    await this.#commitHarvest();
    this.#scope.reserve(-reservedBytes);
  }

  async #commitHarvest(): Promise<void> {
    const { memory, versions } = this.#services;
    const scheduler = this.#scheduler;
    const { hasResults } = scheduler;
    const harvests = scheduler.harvest(memory.hasRoomForCopies);
    if (scheduler.running > 0) scheduler.beginRound();
    const { outputs, deadLetters } = await this.#outputsOf(harvests);
    this.#stage(harvests.splice(0));
    const { changes, version } = this.#store.take();
    const [before, record] = [this.#record, this.#nextRecord(version)];
    if (
      changes.size > 0 ||
      record.held ||
      before.held ||
      record.changesTo !== before.changesTo ||
      record.steppedMs !== before.steppedMs
    )
      changes.set(PARTITION_KEY, JSON.stringify({ ...record, at: this.#tools.clock.now() } satisfies PartitionRecord));
    this.progress?.awaits('the commit');
    await this.#offsetStore.commit((record.held?.from ?? this.offset) as Offset, changes, outputs);
    [this.#record, this.#committedOffset, this.#putOffAt] = [record, this.offset, undefined];
    this.#alarms.compact();
    if (hasResults) this.progress?.advanced();
    this.#tools.api.count('dead_letters', deadLetters);
    this.#services.committed();
    if (record.version > before.version) await versions.record(record.version);
  }

  /** Idle actors leave memory here, because they would survive several garbage collections during the commit. */
  #stage(harvests: readonly Harvest[]): void {
    this.#store.stage(harvests, this.#tools.clock.monotonic());
    for (const harvest of harvests)
      if (this.#scheduler.release(harvest)) this.#alarms.addRetry(harvest.activation.key, harvest.record);
    this.#store.stageExcessFailures(
      this.#services.memory.failedKeysMax / this.#partition.topic.partitions.length,
      this.#scheduler.residents,
    );
  }

  #nextRecord(version: number): Omit<PartitionRecord, 'at'> {
    const { heldFrom, hotKeys } = this.#store;
    return {
      ...this.#record,
      steppedMs: this.#time.steppedMs,
      version: Math.max(version, this.#record.version),
      held: heldFrom === undefined ? undefined : { from: heldFrom, readTo: this.offset },
      changesTo: this.#changesTo > this.offset ? this.#changesTo : undefined,
      hot: hotKeys.report,
    };
  }

  /** Undoes the work of the actors whose outputs are refused. */
  async #outputsOf(harvests: readonly Harvest[]): Promise<{ outputs: Outgoing[]; deadLetters: number }> {
    const [failures, notices] = [this.#failures.splice(0), this.#notices.splice(0)];
    const maker = this.#scope.newOutputs();
    const senders = harvests.filter(({ work }) => work?.outgoing.length);
    const results = await maker.prepare(senders.flatMap(({ work }) => work?.outgoing ?? []));
    const sent: (readonly [Harvest, (Outgoing | Fault | null)[]])[] = [];
    let at = 0;
    for (const sender of senders) {
      const own = results.slice(at, at + (sender.work?.outgoing.length ?? 0));
      at += own.length;
      if (own.some((result) => result !== null && 'code' in result)) this.#undo(sender);
      else sent.push([sender, own]);
    }
    const outputs = await maker.deadLetters(failures, 'delivery-limit');
    const deadLetters = failures.length + (await this.#addDeadLetters(maker, harvests, outputs));
    for (const [{ work }, own] of sent)
      if (work !== undefined) for (const result of own) if (result !== null) outputs.push(result as Outgoing);
    for (const { work } of harvests) if (work?.notices) for (const notice of work.notices) notices.push(notice);
    return { outputs: outputs.concat(await maker.notices(notices)), deadLetters };
  }

  /** Returns their number. If they are refused, the work of their actors is undone. */
  async #addDeadLetters(maker: Outputs, harvests: readonly Harvest[], outputs: Outgoing[]): Promise<number> {
    const failed = harvests.filter(({ work }) => work?.failures !== undefined);
    const failures = failed.flatMap(({ work }) => work?.failures ?? []);
    const letters = await maker.deadLettersOrRefusal(failures);
    if (typeof letters === 'string') {
      for (const harvest of failed) this.#undo(harvest, letters);
      return 0;
    }
    for (const letter of letters) outputs.push(letter);
    return failures.length;
  }

  #undo(harvest: Harvest, letterRefusal?: string): void {
    this.#scheduler.undo(harvest, this.#services.memory.hasRoomForCopies, letterRefusal);
  }

  #findObstacle(hasWoken: boolean): string | undefined {
    if (this.#alarms.lookahead !== undefined) return 'memory, because too many keys are waiting; raise plugin.memory';
    if (hasWoken || this.#alarms.dueInMs > 0) return this.#scheduler.running > 0 ? "its actors' handlers" : undefined;
    const { obstacle } = this.#services.watermark;
    return `the messages that precede its due alarms${obstacle === undefined ? '' : `: ${obstacle}`}`;
  }

  /**
   * The search for a crash's cause ends with the round that crashed. A round of alarms has no offsets. Messages that were
   * already waiting have none either, so they are searched for a time.
   */
  #endSearch(next: Offset, hasWoken: boolean): void {
    const { stalls } = this.#tools;
    const { id } = this.#partition;
    const until = stalls.get(id)?.aloneUntil;
    if (until === undefined) return;
    const hasPassed = until === 0 ? hasWoken || this.dueInMs > 0 : this.offset >= Math.min(next, until);
    const isOver = performance.now() - this.#openedAt >= 2 * this.#tools.deadlineMs;
    if (hasPassed && (this.#scheduler.residents.size === 0 || isOver)) stalls.end(id);
  }
}
