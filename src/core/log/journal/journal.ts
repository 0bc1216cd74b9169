/**
 * State machine of a shard's journal, a write-ahead log with group commit.
 *
 * A write that bypasses the page cache could share a page with a cached write, so the journal bypasses the cache again
 * only when all groups are durable. If a full disk refuses a dense group in the middle of a block, the journal continues
 * in a new file. If a write fails while an fsync is running, or the reverse, the journal waits for both to end before it
 * abandons the file.
 *
 * A torn write to a shared block could destroy records that are already durable, so the first group after an fsync
 * begins a new block. The kernel writes cached pages in any order, so a crash can leave gaps. Recovery stops at the
 * first gap after the last group that is known to be durable.
 */
import { assert } from '../../../base/assert.ts';
import { type Fault, fault } from '../../../model/faults.ts';
import type { Offset, PartitionId } from '../../../model/ids.ts';
import { BLOCK_BYTES, BRIEF_FLUSH_MS, MIB } from '../../../model/limits.ts';
import { isControl, readMarker } from '../../../records/control.ts';
import { readEntryDurable, readEntryLength, readEntryNext } from '../format/entry.ts';
import {
  type JournalEffect,
  type JournalError,
  type JournalOptions,
  release,
  type Store,
  storageFault,
} from './effect.ts';

import { JournalFiles } from './files.ts';
import { GroupsInFlight, type InFlightGroup, type SyncMode } from './groups-in-flight.ts';
import { JournalQueue } from './queue.ts';

import { type BatchOwner, JournalUnsynced } from './unsynced.ts';

/** Maximum size of one write. Larger writes would delay other partitions' small batches. */
export const GROUP_BYTES_MAX = MIB / 2;

/** Groups go through the page cache for this long after an `interval` batch, as a synchronous write would hold up the next. */
const CACHED_MS = 120_000;
/** The fsync begins after this part of a flush interval, so that it can end within the interval. */
const SYNC_AFTER = 0.75;
const NEVER = Number.POSITIVE_INFINITY;

interface RunningSync {
  /** The last group that it covers. */
  readonly number: number;
  /** From this time on, no further group is written until the fsync has ended. */
  readonly deadline: number;
  error: JournalError | null;
}

const isAbortMarker = ({ body }: Pick<Store<unknown>, 'body'>): boolean =>
  body !== null && isControl(body) && readMarker(body) === 'abort';

/**
 * Decides when the journal writes, syncs, switches files and asks partitions to flush. It does no I/O: the journal actor
 * performs the effects in {@link effects} and reports their results. `JournalFiles` knows the files and which
 * partitions still need them, and `JournalUnsynced` knows the batches that are not durable. `Client` is the address
 * type for responses.
 *
 * A batch is queued by {@link store}, written in a numbered write group, and then durable. Batches that arrive during a
 * write form the next group, so all partitions share one write and one fsync. While all batches need an fsync, each group is
 * one synchronous write. On a shard that also gets `interval` batches, all groups go to the page cache, where those batches
 * are acknowledged, and the fsyncs run beside the writes.
 *
 * Any failed fsync or write abandons the file, and voids the groups since the last fsync. Partitions must then send the
 * acknowledged batches of those groups again. Writing waits for them, up to a timeout, and stores them as one atomic chain of
 * groups. As an exception, a write outside such a chain that finds the disk full voids only the groups in flight. Either way,
 * the write epochs of the affected partitions are fenced.
 *
 * Invariants:
 * - Groups take effect in the order of their numbers. Those up to `#durableNumber` are durable, those below `#number` are
 *   written, and the rest are in flight. `#durableNumber` only rises.
 * - A batch is reported as durable only after a synchronous write, or an fsync that began after its write had ended.
 * - At most one fsync runs, and it begins when no write is in flight. Only synchronous writes overlap each other.
 * - A file is retired only when each of its groups is durable or void.
 * - A partition's batches are queued in offset order, and none of a fenced write epoch is queued, so its log has no holes.
 * - A partition learns of a failure only when none of its writes is in flight, because it may then reuse the offsets.
 */
export class Journal<Client> {
  readonly effects: JournalEffect<Client>[] = [];
  readonly files: JournalFiles;
  /** Set once the shard has written in bulk. Until then, every group is padded to whole blocks. */
  isDense = false;
  readonly #options: JournalOptions;
  readonly #queue = new JournalQueue<Client>();
  /** Data that is written but not yet fsynced. */
  readonly #unsynced = new JournalUnsynced<Client>();
  /** True while an atomic chain of groups is partly written. */
  #isContinued = false;
  readonly #inFlight: GroupsInFlight<Client>;
  /** Number of the oldest in-flight group, or of the next group if none is in flight. */
  #number: number;
  #durableNumber: number;
  /** The last group with an abort marker, until a later group has recorded that it is durable; otherwise 0. */
  #unsealed = 0;
  #syncing: RunningSync | null = null;
  /** When the acknowledged batches that no fsync covers yet must be durable. */
  #deadline = NEVER;
  /** Until this time, all groups go through the page cache; see `CACHED_MS`. */
  #cachedUntil: number | null = null;
  /** Preparing the next file in advance failed; retry only when it is needed. */
  #prepareFailed = false;
  /** A written group needs its fsync as soon as possible. */
  #syncWanted = false;
  /** A client waits for that fsync. */
  #isSyncAwaited = false;
  /** Writing is paused between {@link hold} and {@link release}, while a restarted partition's batches are read. */
  #holding = false;
  readonly #writeEpochs = new WriteEpochs();
  /** The latest durable offset reported by each partition. */
  readonly durable: Map<PartitionId, Offset>;
  readonly #reuse: JournalReuse<Client>;
  /** The current file is to be retired as soon as it can be. */
  #flushForced = false;
  /** Rejections to deliver once in-flight writes have settled; see {@link #refuse}. */
  #refused: [BatchOwner<Client>, Fault][] = [];

  constructor(options: JournalOptions) {
    this.#options = options;
    this.#inFlight = new GroupsInFlight(options.memories, options.crc32c);
    this.durable = new Map(options.durable);
    this.#number = options.nextNumber;
    this.#durableNumber = options.nextNumber - 1;
    this.files = new JournalFiles(options.shard, options.fileBytes, options.filesMax, options.nextSequence);
    this.#reuse = new JournalReuse(this.files, this.effects);
  }

  get idle(): boolean {
    const isStill = this.#syncing === null && this.#inFlight.count === 0 && !this.files.isPreparing;
    return isStill && this.#queue.length === 0 && !this.#needsSync;
  }

  /** There are written groups that no finished or running fsync covers. */
  get #needsSync(): boolean {
    return (this.#syncing?.number ?? this.#durableNumber) < this.#number - 1;
  }

  /** The shard has had `interval` batches lately. */
  get writesInBulk(): boolean {
    return this.#cachedUntil !== null;
  }

  /** The next durable write is due, and further batches could join it at little cost. */
  get hasSmallQueue(): boolean {
    return this.writesInBulk ? this.#syncWanted : this.#queue.isSmall;
  }

  /** The next durable write would have only batches that no client waits for. */
  get hasOnlyBackground(): boolean {
    if (this.writesInBulk) return this.#syncWanted && !this.#isSyncAwaited;
    return this.#queue.isBackground && !this.#syncWanted;
  }

  /** True if nothing remains to be flushed or stored again. */
  get empty(): boolean {
    return this.files.empty && !this.#unsynced.anyLost;
  }

  checkInvariants(): void {
    assert(this.#durableNumber < this.#number, 'a group must be written before it is durable');
    if (this.#syncing !== null) {
      const { number } = this.#syncing;
      assert(this.#durableNumber < number && number < this.#number, 'an fsync covers only written groups');
      assert(this.#inFlight.count <= 1 && !this.#isContinued, 'only a single plain write may run beside an fsync');
    }
    this.#queue.checkInvariants(({ partition, era }) => this.#writeEpochs.isFenced(partition, era));
  }

  /** Queues a batch for the next write group. The outcome is a `stored` or `failed` effect. */
  store(request: Store<Client>): void {
    if (this.#writeEpochs.isFenced(request.partition, request.era)) {
      release(request);
      return;
    }
    this.#writeEpochs.note(request.partition, request.era);
    this.durable.set(request.partition, readEntryDurable(request.entry, 0));
    const refusal = this.#refusal(request.partition);
    if (refusal === null) this.#queue.add(request, this.#unsynced.returned(request));
    else {
      this.#refuse([request], refusal);
      release(request);
    }
  }

  /**
   * Fences the partitions' write epochs. They are told only after in-flight writes settle; otherwise they could reuse
   * offsets of batches that recovery would still find.
   */
  #refuse(owners: readonly BatchOwner<Client>[], reason: Fault): void {
    for (const owner of owners) {
      this.#writeEpochs.fence(owner.partition, owner.era);
      this.#unsynced.awaitResubmission(owner.partition);
      this.#refused.push([owner, reason]);
    }
    this.#dropFenced();
  }

  #refusal(partition: PartitionId): Fault | null {
    if (this.#unsynced.hasLostData(partition)) return null;
    if (!this.#queue.isFull) return null;
    return fault('OVERLOADED', 'the journal has too many batches waiting');
  }

  /** Fences the write epoch and reports the failure at once. None of its writes may be in flight. */
  #fail({ client, partition, era: writeEpoch }: BatchOwner<Client>, reason: Fault): void {
    this.#writeEpochs.fence(partition, writeEpoch);
    this.effects.push({ kind: 'failed', client, partition, era: writeEpoch, fault: reason });
  }

  #failAll(requests: readonly Store<Client>[], reason: Fault): void {
    for (const request of requests) {
      this.#fail(request, reason);
      release(request);
    }
  }

  // ---- writing, syncing and switching files

  /**
   * Starts the next operation. Call it after queuing all available batches, so that one request is not split over two
   * writes. While `isYielding`, no durable write begins unless a flush interval requires it.
   */
  advance(isYielding = false): void {
    if (isYielding && !this.writesInBulk) return;
    if (this.#syncing === null) this.#startNext(isYielding && this.#options.now() < this.#deadline);
    if (this.#syncing !== null && this.#mayWriteDuring(this.#syncing)) this.#writeGroup();
  }

  #startNext(isYielding: boolean): void {
    if (this.#inFlight.count > 0 || this.#isContinued) {
      if (this.#inFlight.count === 0 || this.#mayWriteConcurrently()) this.#writeGroup();
      return;
    }
    if (this.#flushForced && !this.#needsSync) {
      this.#flushForced = false;
      this.#retire();
    }
    const isSyncDue = this.#syncWanted && !isYielding;
    const isToSettle = isSyncDue || this.#holding || this.#refused.length > 0 || this.files.hasStaleTail;
    if (isToSettle && this.#needsSync) {
      this.#sync();
      return;
    }
    if (this.files.hasStaleTail) this.#retire();
    for (const [owner, reason] of this.#refused.splice(0)) this.#fail(owner, reason);
    if (this.#holding) this.effects.push({ kind: 'held' });
    else if (this.#queue.length === 0) this.#seal();
    else if (this.files.full(this.#queue.nextGroupBytes)) this.#changeFile();
    else if (!this.#unsynced.isAwaiting) this.#writeGroup();
  }

  /**
   * The loss of the last group looks like a torn write. For an abort marker, the producer's next commit would then cover
   * the aborted records, so an empty group follows it.
   */
  #seal(): void {
    if (this.#isSealDue && !this.files.full(BLOCK_BYTES) && !this.#unsynced.isAwaiting) this.#writeGroup();
  }

  get #isSealDue(): boolean {
    return this.#unsealed > 0 && this.#unsealed <= this.#durableNumber;
  }

  #mayWriteConcurrently(): boolean {
    if (this.#queue.bytes < this.#options.concurrentBytesMin || !this.#inFlight.admits) return false;
    if (this.files.overwritesDiscarded) return false;
    if (this.#syncWanted || this.#holding || this.#flushForced || this.#refused.length > 0) return false;
    return this.files.freeBytes - this.#inFlight.bytes >= this.#queue.nextGroupBytes;
  }

  /** A disk that is slower than its clients holds them back here: at the deadline, and at the end of the file. */
  #mayWriteDuring({ deadline }: RunningSync): boolean {
    if (this.#queue.length === 0 || this.#inFlight.count > 0 || this.files.full(this.#queue.nextGroupBytes))
      return false;
    if (this.#holding || this.#flushForced || this.#refused.length > 0) return false;
    if (this.#unsynced.anyLost || this.#queue.together > 0 || this.files.overwritesDiscarded) return false;
    return this.#options.now() < Math.min(deadline, this.#deadline);
  }

  #changeFile(): void {
    // Sync first: the next file's first group declares all earlier groups durable.
    if (this.#needsSync) {
      this.#sync();
      return;
    }
    this.#retire();
    if (this.files.isReady) {
      this.files.use();
      this.#prepareFailed = false;
      this.effects.push({ kind: 'use' });
      this.advance();
    } else if (!this.files.isPreparing) this.#prepare();
  }

  #prepare(): void {
    const plan = this.files.prepare();
    if (plan !== null) this.effects.push({ kind: 'prepare', ...plan });
  }

  #retire(): void {
    assert(
      this.#inFlight.count === 0 && this.#durableNumber === this.#number - 1,
      'a file is retired only when each of its groups is durable or void',
    );
    const retired = this.files.retire(this.#number);
    if (retired === false) return;
    this.effects.push({ kind: 'retire', ...retired });
    this.#reuse.advance();
  }

  #writeGroup(): void {
    const { files } = this;
    const ahead = this.#inFlight.bytes;
    // An atomic chain stays in one file, even past the size limit.
    const room = this.#isContinued || this.#queue.together > 0 ? GROUP_BYTES_MAX : files.freeBytes - ahead;
    // The buffer also holds the zeros after a dense group.
    const count = this.#queue.fitting(Math.min(GROUP_BYTES_MAX - (this.isDense ? BLOCK_BYTES : 0), room));
    assert(count > 0 || this.#isContinued || this.#isSealDue, 'an empty write group must end a chain or be a seal');
    const syncMode = this.#syncModeOf(count);
    if (!this.#inFlight.suits(syncMode)) return;
    const { shard, shards } = this.#options;
    const number = this.#number + this.#inFlight.count;
    const denseAt = this.isDense && syncMode !== 'write' ? files.position : undefined;
    const place = { shard, shards, sequence: files.sequence, number, durable: this.#durableNumber, denseAt };
    this.#isContinued ||= syncMode === 'next';
    const requests = this.#queue.take(count);
    if (requests.some(isAbortMarker)) this.#unsealed = number;
    else if (this.#isSealDue) this.#unsealed = 0;
    const bytes = this.#inFlight.begin(requests, syncMode, place);
    this.effects.push({
      kind: 'write',
      number,
      bytes,
      position: files.position + ahead,
      durable: syncMode === 'write',
    });
  }

  /** Chooses the sync mode. A synchronous write does not cover earlier unsynced groups, which need an fsync. */
  #syncModeOf(count: number): SyncMode {
    if (this.#queue.together > count) return 'next';
    if (this.#isContinued) return 'sync';
    const isAllDurable = this.#durableNumber === this.#number - 1;
    if (this.files.overwritesDiscarded) return isAllDurable ? 'write' : 'sync';
    return this.#usesCache(count) || !isAllDurable ? 'later' : 'write';
  }

  #usesCache(count: number): boolean {
    const intervalMs = this.#queue.longestInterval(count);
    if (intervalMs > BRIEF_FLUSH_MS) this.#cachedUntil = this.#options.now() + CACHED_MS;
    else if (this.#cachedUntil !== null && this.#options.now() >= this.#cachedUntil) this.#cachedUntil = null;
    return intervalMs > 0 || this.writesInBulk;
  }

  /** Handles the completion of a write. The caller then advances the journal. */
  written(error: JournalError | null, number: number): void {
    this.#inFlight.complete(number - this.#number, error);
    for (let next = this.#inFlight.takeWritten(); next !== undefined; next = this.#inFlight.takeWritten())
      this.#groupWritten(next);
    this.#handleFailure();
  }

  /** A write and an fsync may run together. If either fails, the other must end first. */
  #handleFailure(): void {
    const { failure, count } = this.#inFlight;
    if (this.#syncing !== null) {
      if (this.#syncing.error !== null && (count === 0 || failure !== null)) this.#failFile(this.#syncing.error);
    } else if (failure?.full === true && !this.#isContinued) this.#refuseGroups(failure);
    else if (failure !== null) this.#failFile(failure);
  }

  #groupWritten({ requests, bytes, syncMode }: InFlightGroup<Client>): void {
    this.#number++;
    for (const request of requests) {
      const directBytes = request.body === null ? readEntryLength(request.entry, 0) : 0;
      this.files.wrote(request.partition, readEntryNext(request.entry, 0), directBytes);
      this.#unsynced.wrote(request);
    }
    this.#isContinued = syncMode === 'next';
    if (this.files.advance(bytes, this.#number, this.#isContinued)) this.effects.push({ kind: 'replaced' });
    if (this.files.wantsNext && !this.#prepareFailed) this.#prepare();
    if (syncMode === 'write') this.#settle(this.#cover());
    else if (syncMode === 'sync') this.#sync(-NEVER);
    else if (syncMode === 'later') this.#acknowledgeWritten(requests);
    for (const request of requests) release(request);
  }

  #acknowledgeWritten(requests: readonly Store<Client>[]): void {
    for (const { client, partition, era: writeEpoch, upTo } of this.#unsynced.ack(requests))
      this.effects.push({ kind: 'stored', client, partition, era: writeEpoch, upTo, durable: false });
    let intervalMs = NEVER;
    for (const { flushIntervalMs, isBackground } of requests) {
      if (flushIntervalMs === 0) this.#syncWanted = true;
      else intervalMs = Math.min(intervalMs, flushIntervalMs);
      this.#isSyncAwaited ||= flushIntervalMs === 0 && !isBackground;
    }
    // A seal has no batches.
    this.#syncWanted ||= requests.length === 0;
    if (intervalMs === NEVER) return;
    this.#deadline = Math.min(this.#deadline, this.#options.now() + intervalMs);
    this.effects.push({ kind: 'syncLater', ms: Math.floor(SYNC_AFTER * intervalMs) });
  }

  /** Makes the written groups durable. Call it at the `syncLater` timer. */
  syncDue(): void {
    this.#syncWanted ||= this.#needsSync;
    this.advance();
  }

  #sync(deadline = this.#deadline): void {
    assert(this.#syncing === null && this.#inFlight.count === 0, 'an fsync begins only when no I/O is in flight');
    this.#syncing = { number: this.#cover(), deadline, error: null };
    this.#syncWanted = this.#isSyncAwaited = false;
    this.#deadline = NEVER;
    this.effects.push({ kind: 'sync' });
  }

  /** An fsync covers only the writes that have ended before it begins. Returns the number of the last. */
  #cover(): number {
    this.#unsynced.beginSync();
    this.files.beginSync();
    return this.#number - 1;
  }

  synced(error: JournalError | null): void {
    const sync = this.#syncing;
    assert(sync !== null, 'nothing was being synced');
    sync.error = error;
    if (error === null) {
      this.#syncing = null;
      this.#settle(sync.number);
    }
    this.#handleFailure();
  }

  /** Marks the covered groups as durable and notifies their partitions. */
  #settle(number: number): void {
    assert(number > this.#durableNumber, 'groups must become durable in order');
    this.#durableNumber = number;
    for (const stored of this.#unsynced.settle()) this.effects.push(stored);
    this.files.synced();
  }

  prepared(error: JournalError | null): void {
    assert(this.files.isPreparing, 'nothing was being prepared');
    this.files.prepared(error === null);
    this.#prepareFailed = error !== null;
    if (error !== null && !this.files.isOpen) this.#failQueue(storageFault(error));
    this.advance();
  }

  // ---- failures

  /**
   * Rejects the in-flight groups after ENOSPC; earlier groups remain valid. A single failed group is overwritten by the
   * next. Several force a new file, because recovery could find the later ones.
   */
  #refuseGroups(error: JournalError): void {
    this.files.discard(this.#inFlight.count);
    const requests = this.#inFlight.discard();
    this.#refuse(requests, storageFault(error));
    for (const request of requests) release(request);
  }

  /** Abandons the file after an I/O error. Groups since the last fsync are void, and their numbers are reused. */
  #failFile(error: JournalError): void {
    const reason = storageFault(error);
    for (const written of this.#unsynced.lose()) this.#fail(written, reason);
    this.#syncing = null;
    this.#syncWanted = this.#isSyncAwaited = false;
    this.#deadline = NEVER;
    this.#isContinued = false;
    this.#number = this.#durableNumber + 1;
    this.files.discard(this.#inFlight.count);
    this.#failAll(this.#inFlight.discard(), reason);
    this.#failQueue(reason);
    this.files.failed();
    this.#retire();
  }

  #failQueue(reason: Fault): void {
    this.#failAll(this.#queue.take(this.#queue.length), reason);
    this.#unsynced.awaitAll();
  }

  /** Drops queued batches of fenced epochs, which would leave a hole in the log. */
  #dropFenced(): void {
    this.#queue.dropIf(({ partition, era: writeEpoch }) => this.#writeEpochs.isFenced(partition, writeEpoch));
  }

  // ---- partition restarts

  /** Whether the journal may have stored or in-flight data for the partition. */
  knows(partition: PartitionId): boolean {
    return this.#writeEpochs.knows(partition) || this.files.holding(partition).size > 0;
  }

  /** Whether the partition has stored a batch, or has begun to replay its own, since the journal started. */
  hasMet(partition: PartitionId): boolean {
    return this.#writeEpochs.knows(partition);
  }

  /** Pauses writing, and emits `held` once all writes are durable. */
  hold(): void {
    this.#holding = true;
    this.advance();
  }

  /** Resumes writing after {@link hold}. */
  release(): void {
    this.#holding = false;
    this.advance();
  }

  /** Fences a write epoch at the partition's request, after a segment failure. Results in a `failed` effect. */
  abandon(partition: PartitionId, writeEpoch: number, reason: Fault, client: Client): void {
    if (this.#writeEpochs.isFenced(partition, writeEpoch)) return;
    this.#refuse([{ client, partition, era: writeEpoch }], reason);
  }

  /**
   * Drops a restarted partition's queued batches. Returns its new write epoch, and the offset up to which it must store
   * acknowledged data again.
   */
  forget(partition: PartitionId): { readonly era: number; readonly owed: Offset } {
    const writeEpoch = this.#writeEpochs.renew(partition);
    const owed = this.#unsynced.awaitResubmission(partition);
    this.#dropFenced();
    return { era: writeEpoch, owed };
  }

  /** Lowers the offset up to which the partition must store lost data again; 0 means none. */
  limitResubmission(partition: PartitionId, upTo: number): void {
    this.#unsynced.limit(partition, upTo);
  }

  // ---- retired files

  /** Frees unneeded files, such as one left empty by a full disk, so that they do not count against the file limit. */
  collect(): void {
    this.#reuse.collect();
  }

  /** Records that the partition has flushed up to `upTo`. Infinity means that it was deleted. */
  flushed(partition: PartitionId, upTo: number): void {
    this.files.flushed(partition, upTo);
    this.#unsynced.clearLost(partition, upTo);
    if (upTo === Number.POSITIVE_INFINITY) {
      this.#writeEpochs.delete(partition);
      this.durable.delete(partition);
    }
    this.#reuse.advance();
    this.advance();
  }

  /** The partitions that were not packed are now asked to flush, or get another pack if this one was cut short. */
  packEnded(isComplete: boolean): void {
    this.files.packEnded(isComplete);
    this.#reuse.advance();
    this.advance();
  }

  /** The tail cache that a partition may keep after a flush. */
  get keepBytes(): number {
    return this.#reuse.keepBytes;
  }

  /** Forces partitions to flush because memory is short. */
  forceFlush(): void {
    this.#flushForced ||= this.files.old === 0;
    this.#reuse.forceFlush();
    this.advance();
  }

  /** Has all files that contain batches flushed and deleted. The reminders continue that. */
  erase(): void {
    this.files.erase();
    this.#reuse.advance();
    this.#retireErased();
    this.advance();
  }

  /** It waits while other files are being flushed, so that writes do not run out of files. */
  #retireErased(): void {
    if (!this.files.erasesNext || this.files.old > 1) return;
    if (!this.files.isOpen) {
      this.files.use();
      this.effects.push({ kind: 'use' });
    }
    this.#flushForced = true;
    this.#syncWanted ||= this.#needsSync;
  }

  /** Repeats flush requests, in case a partition crashed before responding. */
  remind(): void {
    this.#retireErased();
    this.#reuse.remind();
    this.#unsynced.remind();
    this.advance();
  }
}

/**
 * Tracks each partition's write epoch. After a failure the epoch is fenced: storing its remaining batches would leave a
 * hole after the discarded ones.
 */
class WriteEpochs {
  /** Epoch of each partition's latest store request. */
  readonly #last = new Map<PartitionId, number>();
  /** Highest fenced epoch, which may never have stored anything. */
  readonly #fenced = new Map<PartitionId, number>();

  knows(partition: PartitionId): boolean {
    return this.#last.has(partition) || this.#fenced.has(partition);
  }

  note(partition: PartitionId, writeEpoch: number): void {
    this.#last.set(partition, writeEpoch);
  }

  isFenced(partition: PartitionId, writeEpoch: number): boolean {
    return (this.#fenced.get(partition) ?? 0) >= writeEpoch;
  }

  fence(partition: PartitionId, writeEpoch: number): void {
    if (!this.isFenced(partition, writeEpoch)) this.#fenced.set(partition, writeEpoch);
  }

  /** Fences all known epochs and returns the first epoch for the restarted partition. */
  renew(partition: PartitionId): number {
    const writeEpoch = Math.max(this.#last.get(partition) ?? 0, this.#fenced.get(partition) ?? 0);
    this.fence(partition, writeEpoch);
    this.note(partition, writeEpoch);
    return writeEpoch + 1;
  }

  delete(partition: PartitionId): void {
    this.#last.delete(partition);
    this.#fenced.delete(partition);
  }
}

/** Reclaims retired journal files: asks partitions to flush their data, then recycles or deletes the files. */
class JournalReuse<Client> {
  readonly #files: JournalFiles;
  readonly #effects: JournalEffect<Client>[];
  /** Under memory pressure, partitions drop their tail cache when they flush. */
  #lowMemory = false;

  constructor(files: JournalFiles, effects: JournalEffect<Client>[]) {
    this.#files = files;
    this.#effects = effects;
  }

  /** Call after a file is retired or a partition has flushed. */
  advance(): void {
    this.collect();
    this.#askToFlush();
  }

  collect(): void {
    for (const name of this.#files.collect()) this.#effects.push({ kind: 'remove', name });
  }

  forceFlush(): void {
    this.#lowMemory = true;
    this.#askToPack();
  }

  #askToPack(): void {
    const partitions = this.#files.toPack(this.#lowMemory);
    if (partitions !== null) this.#effects.push({ kind: 'pack', partitions });
  }

  /** Repeats all outstanding flush requests. */
  remind(): void {
    this.#files.clearFlushRequests();
    this.#askToFlush();
  }

  get keepBytes(): number {
    return this.#lowMemory ? 0 : this.#files.keepBytes;
  }

  #askToFlush(): void {
    if (this.#files.old === 0) this.#lowMemory = false;
    const { keepBytes } = this;
    this.#askToPack();
    for (const [partition, upTo] of this.#files.toFlush(this.#lowMemory))
      this.#effects.push({ kind: 'flush', partition, upTo, keepBytes });
  }
}
