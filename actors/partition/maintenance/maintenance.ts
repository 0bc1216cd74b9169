/**
 * Schedules a partition's background work: retention, compaction, record deletion, scrubbing, and releasing idle memory
 * and file handles.
 */

import type { Address, Context, Timer } from '../../../runtime/actor.ts';
import type { Flushing } from '../../../src/core/log/partition/flushing.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import {
  expiredBefore,
  removeBefore,
  retain,
  rollToReclaim,
  trim,
  uploadedTo,
  yieldsConsumed,
} from '../../../src/core/log/partition/retention.ts';
import { isSealed, type Segment } from '../../../src/core/log/partition/segment.ts';
import type { Producers } from '../../../src/core/log/producers/producers.ts';
import type { EmitMetric } from '../../../src/model/activity/metrics.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import { isTransactionLog, type Offset, type TopicId } from '../../../src/model/ids.ts';
import { COPIED_LOGS } from '../../../src/model/mirror/state.ts';
import { isPinned, isRestoring } from '../../../src/model/operations/backup.ts';
import { RELOCATION_LOG } from '../../../src/model/queues/queue.ts';
import { mayBeErased } from '../../../src/model/topics/erasure.ts';
import type { Holder } from '../../../src/model/topics/holders.ts';
import {
  isCompacted,
  isTiered,
  mayExpire,
  segmentMsOf,
  type TopicSettings,
  type WaitsFor,
} from '../../../src/model/topics/topic.ts';
import { mayHaveWork, waitsNowFor } from '../../delivery/work.ts';
import type { StorageInit } from '../../journal/contract.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import type { RetentionAnswer } from '../../queue-coordinator/contract.ts';
import type { PartitionIdentity, PartitionRequest, PartitionResponse, Reclaim } from '../contract.ts';
import type { ReadHandler } from '../read/read-handler.ts';
import type { OwnerGuard } from '../write/owner-guard.ts';
import type { PartitionWriter } from '../write/writer.ts';
import { AppLimit } from './app-limit.ts';
import { PartitionCompaction } from './compaction.ts';
import { PartitionErasure } from './erasure.ts';
import { HiddenRecords } from './hidden-records.ts';
import { HolderQueries } from './holder-queries.ts';
import { KeyIndexNotifier } from './key-index-notifier.ts';
import { RetentionLosses } from './losses.ts';
import { PartitionScrub } from './scrub.ts';
import { UnconsumedRetention } from './unconsumed.ts';

export interface MaintenanceParts {
  readonly log: PartitionLog;
  readonly flushing: Flushing;
  readonly writer: PartitionWriter;
  readonly reads: ReadHandler;
  readonly producers: Producers;
  readonly mirror: OwnerGuard;
  readonly init: StorageInit;
  readonly identity: PartitionIdentity | null;
}

/** Caches and file handles are released after this long without requests. */
const IDLE_MS = 5_000;
/** This many measured timestamps take as much heap as one item of a partition's history. */
const TIMESTAMPS_PER_ITEM = 2;
/** Bounds of the retention check interval. */
const RETENTION_MS_MIN = 1_000;
const RETENTION_MS_MAX = 300_000;
/** Maximum `trim` requests waiting for the manifest write. Further ones are rejected. */
const TRIMS_MAX = 1_000;
/** Maximum interval between compaction checks. */
const COMPACTION_MS_MAX = 15_000;
/** The settings that decide what retention deletes, or when it is checked. */
const CHECKED_SETTINGS: readonly (keyof TopicSettings)[] = [
  'retentionMs',
  'retentionBytes',
  'localRetentionMs',
  'localRetentionBytes',
  'keepUnconsumed',
  'cleanup',
  'segmentMs',
  'compactionLagMsMax',
];

export class PartitionMaintenance {
  readonly compaction: PartitionCompaction;
  /** Created when retention first has to wait for consumers. */
  unconsumed: UnconsumedRetention | null = null;
  /** Created once the log may have records to erase. */
  erasure: PartitionErasure | null = null;
  /** Whether retention deletes records. A follower adopts its leader's log start offset instead. */
  expires: boolean;
  readonly #context: Context<Continuation>;
  readonly #parts: MaintenanceParts;
  /** Segment count at the last retention check. A segment roll triggers another check. */
  #segmentsSeen = 0;
  /** A rolled segment that the last check could not delete yet. Its flush triggers another check. */
  #unsealed: Segment | null = null;
  #nextCheck: Timer | null = null;
  /** See `PartitionMemory.noteHistory`. */
  historyItems = 0;
  #keyIndex: KeyIndexNotifier | null = null;
  #warnedOfFuture = false;
  /** `trim` requests waiting for the manifest write, in ascending order of log start offset. */
  #trims: { readonly request: number; readonly from: Address; readonly begin: Offset }[] = [];
  #used = false;
  /** Log end offset at the last idle check. */
  #endSeen = -1;
  #idleTimer = false;
  #queries: HolderQueries | null = null;
  #losses: RetentionLosses | null = null;
  /** The log's first offset when {@link #countLosses} last ran. */
  #accountedTo = Number.POSITIVE_INFINITY;
  /** A command has deleted the records below this offset, so they are no losses. */
  #trimmedTo = 0;
  readonly #appLimit: AppLimit;
  readonly #hidden: HiddenRecords;

  constructor(context: Context<Continuation>, parts: MaintenanceParts) {
    this.#context = context;
    this.#parts = parts;
    this.expires = !parts.log.replicated;
    this.#appLimit = new AppLimit(parts.init.metadata, parts.identity);
    const { log, flushing, writer, reads, producers, init } = parts;
    reads.holders = () => this.#holders();
    const check = (): void => this.#retainThroughFlush();
    const routedTo = () => this.#holderQueries.routedTo();
    this.#hidden = new HiddenRecords(context, {
      log,
      identity: parts.identity,
      metadata: init.metadata,
      check,
      routedTo,
    });
    this.#hidden.follow();
    this.compaction = new PartitionCompaction(context, {
      ...{ log, flushing, writer, reader: reads.reader, producers, lock: init.compactions },
      keepsRecords: () => this.#keepsRecords,
      forget: (gone) => this.#forget(gone),
    });
  }

  begin(): void {
    this.#accountedTo = this.#parts.log.firstOffset;
    this.used();
    this.#prepareErasure();
    this.#retainLater();
    if (
      this.#hidden.follow() &&
      (this.#hidden.isKeeping || this.#parts.log.releasedTo > this.#parts.log.logStartOffset)
    )
      this.#retainThroughFlush();
  }

  /** Applies changed settings now, and not at the check that the old ones have scheduled. */
  reconfigured(before: TopicSettings): void {
    this.#prepareErasure();
    this.#hidden.follow();
    if (this.#hidden.isKeeping || this.#parts.log.hiddenTo > this.#parts.log.logStartOffset) this.#retainThroughFlush();
    if (CHECKED_SETTINGS.some((name) => before[name] !== this.#parts.log.settings[name])) this.#check();
  }

  #prepareErasure(): void {
    const { log, identity, init } = this.#parts;
    if (this.erasure !== null || log.inMemory) return;
    const name = identity === null ? '' : (init.metadata.storedTopic(identity.topic)?.name ?? null);
    const holdsCopies =
      isTransactionLog(log.partition) || (COPIED_LOGS.includes(log.partition) && log.partition !== RELOCATION_LOG);
    // The name is unknown while the metadata cache restarts.
    if (!holdsCopies && name !== null && (identity === null || !mayBeErased({ name, settings: log.settings }))) return;
    this.erasure = new PartitionErasure(this.#context, {
      ...this.#parts,
      compaction: this.compaction,
      queries: this.#holderQueries,
      deleteBefore: (offset) => {
        if (this.expires && !this.#keepsRecords) this.advanceLogStart(offset);
      },
    });
  }

  get #holderQueries(): HolderQueries {
    const { log, identity, init } = this.#parts;
    this.#queries ??= new HolderQueries(this.#context, { log, identity, metadata: init.metadata });
    return this.#queries;
  }

  answered(answer: RetentionAnswer): void {
    this.unconsumed?.answered(answer);
    this.#queries?.answered(answer);
  }

  get #waitsFor(): WaitsFor {
    const { log, identity, init } = this.#parts;
    return waitsNowFor(init.metadata, identity, log.settings);
  }

  /** The tier's age limit spares the records from this offset on. */
  get neededFrom(): number {
    return this.#waitsFor === 'work' ? (this.unconsumed?.neededFrom ?? 0) : Number.POSITIVE_INFINITY;
  }

  /** The consumers for which retention waits. Also asks them again, because someone may be about to free the records. */
  #holders(): readonly Holder[] {
    const holders = (this.expires && this.#waitsFor !== 'none' && this.unconsumed?.holders) || [];
    if (holders.length > 0) this.unconsumed?.request();
    return holders;
  }

  metrics(emit: EmitMetric, topic: TopicId): void {
    const lost = this.#losses?.recent.at(this.#context.monotonic());
    if (lost) emit('topic_recent_discards', [topic], lost);
    if (!this.expires || !this.unconsumed?.holders.length || this.#waitsFor === 'none') return;
    for (const { kind, name } of this.unconsumed.holders)
      emit('topic_held_bytes', [topic, kind, name], this.unconsumed.heldBytes);
  }

  /** Call when records are deleted other than by retention. */
  noteTrim(offset: number): void {
    this.#trimmedTo = Math.max(this.#trimmedTo, Math.min(offset, this.#parts.log.highWatermark));
  }

  #countLosses(): void {
    const { log, identity, init, mirror } = this.#parts;
    const begin = Math.max(this.#accountedTo, this.#trimmedTo);
    this.#accountedTo = log.firstOffset;
    if (identity === null || begin >= log.firstOffset || !this.expires || mirror.isReadOnly) return;
    if (!mayHaveWork(init.metadata, identity)) return;
    this.#losses ??= new RetentionLosses(
      this.#context,
      this.#holderQueries,
      () => init.metadata.topic(identity.topic)?.name,
    );
    this.#losses.deleted(begin, log.firstOffset);
  }

  /** Whole segments of reports cannot expire, because some reports may belong to unfinished jobs. */
  get #hasReports(): boolean {
    this.#prepareErasure();
    return this.erasure?.policy?.holders?.ofReports === true;
  }

  /** Set while the topic's app may store no more. */
  get appRefusal(): Fault | null {
    return this.#appLimit.refusal;
  }

  /** A disk or the topic's app is nearly full. */
  reclaim(forApp?: Reclaim['forApp']): void {
    const { log, writer } = this.#parts;
    if (forApp === undefined) writer.dropSpare();
    rollToReclaim(log, log.logStartOffset, this.#context.now(), forApp?.isFull);
    this.#retainThroughFlush();
    if (this.expires && yieldsConsumed(log, forApp?.isMqtt || forApp?.isRepartition) && !this.#keepsRecords)
      this.unconsumed?.requestEarly(forApp?.isFull, forApp && this.#appLimit.guestBytesMax(forApp.isFull));
  }

  /** Records activity, which postpones the release of caches and file handles. */
  used(): void {
    this.#used = true;
    if (this.#idleTimer) return;
    this.#scheduleIdleCheck();
  }

  /** There was a request in the last seconds. */
  get isInUse(): boolean {
    return this.#idleTimer;
  }

  #checkIdle(): void {
    this.#idleTimer = false;
    const { log, writer, reads } = this.#parts;
    if (this.#used) {
      this.#used = false;
      // Caught-up consumers keep polling, but need neither the write buffers nor the open files.
      if (log.logEndOffset === this.#endSeen) {
        log.releaseIdleMemory(true);
        writer.closeFiles();
      }
      this.#endSeen = log.logEndOffset;
      reads.reader.releaseIfIdle();
      this.#scheduleIdleCheck();
      return;
    }
    log.releaseIdleMemory();
    reads.reader.releaseCaches();
    if (!writer.closeFiles()) this.#scheduleIdleCheck();
  }

  #scheduleIdleCheck(): void {
    this.#idleTimer = true;
    this.#context.after(IDLE_MS, () => this.#checkIdle());
  }

  /** Runs after each turn: enforces retention after a segment roll, and the limits of the heap. */
  enforceLimits(): void {
    const hasSealed = this.#unsealed !== null && isSealed(this.#unsealed);
    if (hasSealed) this.#unsealed = null;
    if (hasSealed || this.#parts.log.segments.length > this.#segmentsSeen) this.retain();
    this.#forgetAborted();
    this.#chargeHeap();
    if (this.#parts.log.settings.keepUnconsumed) this.#rollForApp();
    if (this.expires && (this.#parts.log.settings.keepUnconsumed || this.unconsumed !== null)) this.#retainUnconsumed();
    if (this.#parts.log.firstOffset !== this.#accountedTo) this.#countLosses();
    if (this.#parts.log.settings.keyIndex) this.#keyIndex ??= new KeyIndexNotifier(this.#context, this.#parts.log);
    this.#keyIndex?.advance();
    if (!this.#warnedOfFuture) this.#warnOfFutureTimestamp();
  }

  #rollForApp(): void {
    const { log } = this.#parts;
    const limit = this.#appLimit;
    if ((log.active?.bytes ?? 0) >= limit.segmentBytes && yieldsConsumed(log, limit.isMqtt))
      log.roll(log.logEndOffset, this.#context.now());
  }

  /** Until the manifest has the new log start offset, a crash brings the deleted records back, also the aborted ones. */
  #forgetAborted(): void {
    const { log, flushing, producers } = this.#parts;
    producers.transactions.trim(log.inMemory ? log.logStartOffset : Math.min(log.logStartOffset, flushing.beginOnDisk));
  }

  #warnOfFutureTimestamp(): void {
    const entry = this.#parts.log.firstFarFuture;
    if (entry === null) return;
    this.#warnedOfFuture = true;
    this.#context.log.warn(
      { partition: entry.partition, offset: entry.base, timestamp: entry.maxTimestamp },
      'record timestamp is more than a year in the future (not in milliseconds?); retention uses the append time instead',
    );
  }

  /** Saves the segment ages that recovery estimated. Otherwise every restart would postpone retention again. */
  #saveEstimatedAges(): void {
    const { log, flushing } = this.#parts;
    if (log.hasUnsavedAges) flushing.manifestDue();
    log.hasUnsavedAges = false;
  }

  #chargeHeap(): void {
    const { log, producers, reads, init } = this.#parts;
    init.producers.note(log.partition, producers);
    const items =
      Math.max(0, log.segments.length - 1) +
      producers.transactions.size +
      Math.ceil(reads.timestamps.size / TIMESTAMPS_PER_ITEM);
    init.partitionMemory.noteHistory(items - this.historyItems);
    this.historyItems = items;
  }

  /** Releases shared budgets when the actor stops or crashes. */
  ended(): void {
    this.compaction.ended();
    this.#parts.init.partitionMemory.noteHistory(-this.historyItems);
  }

  #retainLater(): void {
    const { settings } = this.#parts.log;
    const quarter = settings.retentionMs < 0 ? RETENTION_MS_MAX : Math.floor(settings.retentionMs / 4);
    const most = isCompacted(settings) ? Math.min(COMPACTION_MS_MAX, segmentMsOf(settings)) : RETENTION_MS_MAX;
    this.#nextCheck?.cancel();
    this.#nextCheck = this.#context.after(Math.min(most, Math.max(RETENTION_MS_MIN, quarter)), () => this.#check());
  }

  #check(): void {
    this.#parts.reads.timestamps.clear();
    this.compaction.sweep(() => {
      this.#saveEstimatedAges();
      this.#retainThroughFlush();
      // Only the store knows which of its objects have expired.
      if (isTiered(this.#parts.log.settings) && this.expires && this.#waitsFor === 'work') this.#waiting.request(true);
      this.compaction.runIfDue();
      this.#retainLater();
    });
  }

  /**
   * Compaction and the consumers' progress go by later records and state than a running backup or restore has. A topic
   * that is kept for undo stays as it was deleted.
   */
  get #keepsRecords(): boolean {
    const documents = this.#parts.init.metadata.documents;
    return isRestoring(documents) || isPinned(documents, this.#context.now()) || this.#parts.mirror.isKept;
  }

  retain(): void {
    const { log, mirror } = this.#parts;
    const { time } = this.#context;
    const isKnown = this.#hidden.follow();
    if (isKnown && !this.#hasReports) this.#hidden.hideExpired();
    if (isKnown && this.expires) this.#release();
    const clock = (limitMs: number): number => time.retentionTime(limitMs);
    const consumers = this.#waitsFor;
    const mayDelete = isKnown && !this.#hasReports && this.expires && consumers !== 'all';
    // A mirrored log starts where its source does, but need not keep its tier's records on the local disk.
    const expires = mayDelete && (mirror.isReadOnly ? isTiered(log.settings) && 'as copy' : true);
    // Queues and components read a tiered record from the store, so the local copy need not wait for them.
    const asks = expires === true && consumers === 'work' && !isTiered(log.settings);
    this.#forget(retain(log, time.now(), asks ? 'by size' : expires, clock));
    const hasExpired =
      (asks && expiredBefore(log, clock) > log.logStartOffset) || this.#hidden.expiredTo > log.readableFrom;
    if (this.expires && consumers !== 'none' && (consumers === 'all' || hasExpired || this.unconsumed !== null))
      this.#waiting.request();
    this.#segmentsSeen = log.segments.length;
  }

  /** Deletes the hidden records that no undo can bring back. A tier does that itself, and the local log follows it. */
  #release(): void {
    const { log, init } = this.#parts;
    const to = Math.min(log.releasedTo, uploadedTo(log), log.highWatermark);
    if (to <= log.logStartOffset || isTiered(log.settings) || isRestoring(init.metadata.documents)) return;
    rollToReclaim(log, to, this.#context.now(), to === log.logEndOffset);
    this.advanceLogStart(to as Offset);
  }

  /** Applies retention now, and again once the segment that it may have rolled can be deleted. */
  #retainThroughFlush(): void {
    this.retain();
    const { segments, inMemory } = this.#parts.log;
    const rolled = segments.at(-2);
    this.#unsealed = rolled === undefined || inMemory || isSealed(rolled) ? null : rolled;
  }

  get #keepsConsumed(): boolean {
    return this.#keepsRecords || this.#parts.mirror.isReadOnly || this.#hasReports;
  }

  #retainUnconsumed(): void {
    const { log, init } = this.#parts;
    if (log.settings.keepUnconsumed !== false && !isRestoring(init.metadata.documents)) this.#waiting.advance();
  }

  get #waiting(): UnconsumedRetention {
    const { log, identity, init } = this.#parts;
    this.unconsumed ??= new UnconsumedRetention(this.#context, {
      log,
      identity,
      metadata: init.metadata,
      expiredTo: () => this.#hidden.expiredTo,
      isKept: () => this.#keepsConsumed,
      deleteBefore: (offset) => {
        const isKept = this.#keepsConsumed;
        if (this.expires && mayExpire(log.settings) && !isKept && this.#hidden.follow()) this.#deleteConsumed(offset);
        this.#segmentsSeen = log.segments.length;
      },
    });
    return this.unconsumed;
  }

  #deleteConsumed(offset: number): void {
    const { log } = this.#parts;
    if (this.#hidden.isKeeping) this.#hidden.hideBefore(offset);
    const expired =
      log.keptSettings === null ? offset : expiredBefore(log, (ms) => this.#context.time.retentionTime(ms));
    this.#forget(removeBefore(log, Math.min(offset, expired, uploadedTo(log))));
  }

  /** Schedules file deletion for segments that were removed from the log. */
  #forget(gone: readonly Segment[]): void {
    const { flushing, reads } = this.#parts;
    reads.reader.removed(gone);
    flushing.remove(gone);
  }

  /** Advances the log start offset. Replies once the manifest with the new offset is durable. */
  trim({ request, offset, rolls }: PartitionRequest & { readonly type: 'trim' }, from: Address): void {
    const { log } = this.#parts;
    if (rolls && log.active?.entries) {
      log.roll(log.logEndOffset, this.#context.now());
      this.#retainThroughFlush();
    }
    if (offset > log.highWatermark && !rolls) {
      const reason = fault('OFFSET_OUT_OF_RANGE', `offset ${offset} is beyond the high watermark ${log.highWatermark}`);
      this.#context.reply(from, { type: 'refused', request, fault: reason } as PartitionResponse);
    } else if (this.#trims.length === TRIMS_MAX) {
      const reason = fault('OVERLOADED', 'too many record deletions are pending for this partition');
      this.#context.reply(from, { type: 'refused', request, fault: reason } as PartitionResponse);
    } else {
      this.advanceLogStart(offset);
      this.#trims.push({ request, from, begin: log.logStartOffset });
    }
  }

  advanceLogStart(offset: Offset): void {
    const { log, flushing } = this.#parts;
    this.noteTrim(offset);
    this.#forget(trim(log, offset));
    if (flushing.beginOnDisk < log.logStartOffset) flushing.manifestDue();
  }

  /** Replies to the `trim` requests whose log start offset is now durable. */
  completeTrims(): void {
    const { log, flushing } = this.#parts;
    for (let first = this.#trims[0]; first !== undefined; first = this.#trims[0]) {
      const { request, from, begin } = first;
      if (!log.inMemory && flushing.beginOnDisk < begin) return;
      this.#trims.shift();
      this.#context.reply(from, {
        type: 'trimmed',
        request,
        begin: log.hiddenTo > begin ? log.firstOffset : Math.min(begin, log.firstOffset),
      } as PartitionResponse);
    }
  }

  /** Rejects pending `trim` requests after topic deletion, since the manifest will not be written again. */
  refuseAll(reason: Fault): void {
    for (const { request, from } of this.#trims.splice(0))
      this.#context.reply(from, { type: 'refused', request, fault: reason } as PartitionResponse);
  }

  /** Verifies all sealed segments against their indexes, then replies. */
  scrub(request: number, from: Address): void {
    const { log, reads } = this.#parts;
    const done = (): void => this.#context.reply(from, { type: 'scrubbed', request } as PartitionResponse);
    new PartitionScrub(this.#context, log, reads.reader, done).run();
  }
}
