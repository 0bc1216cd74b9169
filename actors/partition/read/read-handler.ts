/** Serves a partition's read-only requests: fetches from memory or disk, timestamp lookups and long-poll watches. */

import type { Address, ArenaRef, Context } from '../../../runtime/actor.ts';
import type { Chunk } from '../../../src/core/log/partition/chunk.ts';
import { packedOnly } from '../../../src/core/log/partition/packing.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import {
  bytesFrom,
  type Located,
  locate,
  locateIn,
  newestTime,
  readableBytes,
  segmentOf,
  segmentOfTime,
  timeInChunks,
} from '../../../src/core/log/partition/reading.ts';
import { expiryWith } from '../../../src/core/log/partition/retention.ts';
import type { Segment } from '../../../src/core/log/partition/segment.ts';
import {
  firstOfTime,
  isOpenForTime,
  type TimeFound,
  type TimePiece,
} from '../../../src/core/log/partition/time-in-batch.ts';
import type { Aborted, PartitionTransactions, Unresolved } from '../../../src/core/log/producers/transactions.ts';
import { type Fault, failed, fault, ok, type Result } from '../../../src/model/faults.ts';
import { type Epoch, id, type Offset } from '../../../src/model/ids.ts';
import { endOfEpoch, epochAt, epochRefusal } from '../../../src/model/topics/epoch-history.ts';
import type { Holder } from '../../../src/model/topics/holders.ts';
import { readBatchBytes, readMaxTimestamp } from '../../../src/records/batch.ts';
import type { Codecs } from '../../../src/records/batch-policy.ts';
import type { StorageInit } from '../../journal/contract.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';
import { creditAfter, NOTICE_BYTES } from '../../messaging/credit.ts';
import type {
  LogBounds,
  PartitionIdentity,
  PartitionRequest,
  PartitionResponse,
  ReplicaProgress,
} from '../contract.ts';
import { MeasuredTimestamps } from './measured-timestamps.ts';
import type { PackedRecords } from './packed-records.ts';
import { PartitionReader } from './reader.ts';
import { Sequencer } from './sequencer.ts';

type Request<Type extends PartitionRequest['type']> = PartitionRequest & { readonly type: Type };
type Read = { readonly bytes: Uint8Array; readonly next: Offset; readonly arenaRef?: ArenaRef };
type Records = Extract<PartitionResponse, { readonly type: 'records' }>;

/** A location whose batches need no packs. */
export type Readable = Exclude<Located, { readonly kind: 'packed' }>;

interface Watcher {
  readonly from: Address;
  readonly message: Request<'watch'>;
  /** A standing watch advances both with each notice. */
  offset: Offset;
  credit: number;
}
/** Callbacks of a timestamp lookup. */
interface Search {
  found(offset: Offset, timestamp: number): void;
  refuse(fault: Fault): void;
  /** Restarts the lookup after a segment was replaced or the log start offset moved. */
  again(): void;
}
/** Maximum pending watches. Further ones are rejected. */
const WATCHERS_MAX = 100_000;
/** Watchers learn of a new high watermark after this delay, so a transaction that ends sooner costs them no extra read. */
const NEW_END_DELAY_MS = 100;
const NONE_ABORTED: readonly Aborted[] = [];
const NO_BYTES = new Uint8Array(0);

export class ReadHandler {
  readonly reader: PartitionReader;
  readonly packed: PackedRecords;
  readonly timestamps: MeasuredTimestamps;
  /** Returns true if the remote store serves the read. */
  readRemote: ((message: Request<'read'>, from: Address) => boolean) | null = null;
  /** The consumers for which retention is waiting. */
  holders: () => readonly Holder[] = () => [];
  /** Set on a replica: whether damaged batches may still be repaired from its peers. */
  awaitsRepair: (() => boolean) | null = null;
  readonly #opened: Offset;
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  readonly #transactions: PartitionTransactions;
  readonly #sequencer: Sequencer | null;
  /** In arrival order. */
  #watchers: Watcher[] = [];
  #isNewEndDue = false;
  /** Incarnations of monitored readers, by actor name. Kept after a watch fires because most readers watch again. */
  readonly #readers = new Map<string, number>();

  constructor(
    context: Context<Continuation>,
    log: PartitionLog,
    packed: PackedRecords,
    transactions: PartitionTransactions,
    identity: PartitionIdentity | null,
    init: StorageInit,
  ) {
    this.#context = context;
    this.#log = log;
    this.packed = packed;
    this.timestamps = new MeasuredTimestamps(log);
    this.#transactions = transactions;
    this.reader = new PartitionReader(context, log, init);
    this.#sequencer = identity?.index === 0 ? new Sequencer(context, log, identity.topic, init) : null;
    this.#opened = log.logEndOffset;
  }

  /** The last stable offset. */
  get #stable(): Offset {
    return Math.max(this.#transactions.stable(this.#log.highWatermark), this.#log.readableFrom) as Offset;
  }

  get #bounds(): LogBounds {
    const { firstOffset: begin, highWatermark: end, cleanedTo } = this.#log;
    return { begin, stable: this.#stable, end, version: `${this.#context.self.incarnation}:${cleanedTo}` };
  }

  /** The exclusive read limit for an isolation level. */
  #readLimit({ uncommitted, flushed }: { readonly uncommitted?: boolean; readonly flushed?: boolean }): Offset {
    const log = this.#log;
    if (uncommitted) return log.highWatermark;
    if (!flushed || log.settings.durability !== 'interval') return this.#stable;
    return Math.max(Math.min(this.#stable, log.durable), log.readableFrom) as Offset;
  }

  #reply(to: Address, response: PartitionResponse): void {
    this.#context.reply(to, response);
  }

  #refuse(to: Address, request: number, reason: Fault): void {
    // Consumers stop at DATA_DAMAGED and queues skip it, so it is reported only if the records are gone for good.
    const isTemporary = reason.code === 'DATA_DAMAGED' && this.awaitsRepair?.();
    const reported = isTemporary
      ? failed('UNAVAILABLE', `${reason.message}; waiting for a repair from another replica`).fault
      : reason;
    this.#reply(to, { type: 'refused', request, fault: reported });
  }

  /** Refuses a request whose leader epoch has ended while it waited, and returns true if it did. */
  #fence({ request, leaderEpoch }: PartitionRequest, from: Address): boolean {
    const refusal = this.#log.replicated ? epochRefusal(leaderEpoch, this.#log.epoch) : null;
    if (refusal !== null) this.#refuse(from, request, refusal);
    return refusal !== null;
  }

  // ---- read

  /** Locates an offset, and reads its batches first if they are only in packs. A chunk is valid during `done`. */
  locate(offset: Offset, bytesMax: number, upTo: Offset, done: (located: Result<Readable>) => void): void {
    const located = locate(this.#log, offset, bytesMax, upTo);
    if (!located.ok || located.value.kind !== 'packed') done(located as Result<Readable>);
    else
      this.packed.read(offset, bytesMax, (chunk) => {
        if (!chunk.ok) done(chunk);
        else if (chunk.value === null) this.locate(offset, bytesMax, upTo, done);
        else done(locateIn(this.#log, chunk.value, offset, bytesMax, upTo) as Result<Readable>);
      });
  }

  read(message: Request<'read'>, from: Address): void {
    const { request, offset, bytesMax } = message;
    if (offset < this.#log.hiddenTo && offset < this.#log.firstOffset) {
      const reason = `offset ${offset} is not between ${this.#log.firstOffset} and ${this.#log.logEndOffset}`;
      this.#refuse(from, request, fault('OFFSET_OUT_OF_RANGE', reason));
      return;
    }
    if (this.readRemote?.(message, from)) return;
    const unresolved = offset < this.#log.logStartOffset ? undefined : this.#unresolvedBefore(offset + 1, message);
    if (unresolved === undefined)
      this.locate(offset, bytesMax, this.#endOfRead(message), (located) => this.#read(located, message, from));
    else {
      const reason = `offsets ${unresolved[0]} to ${unresolved[1] - 1} hold a transaction whose marker may be damaged`;
      this.#refuse(from, request, fault('DATA_DAMAGED', reason));
    }
  }

  /** The first transaction of unknown outcome that a read of committed records would meet. */
  #unresolvedBefore(end: number, { offset, uncommitted }: Request<'read'>): Unresolved | undefined {
    return uncommitted ? undefined : this.#transactions.unresolvedIn(offset, end);
  }

  #endOfRead(message: Request<'read'>): Offset {
    const limit = this.#readLimit(message);
    return (this.#unresolvedBefore(limit, message)?.[0] ?? limit) as Offset;
  }

  #read(located: Result<Readable>, message: Request<'read'>, from: Address): void {
    if (!located.ok) {
      this.#refuse(from, message.request, located.fault);
      return;
    }
    const location = located.value;
    if (location.kind === 'end') this.readNothing(message, from);
    else if (location.kind === 'segment') this.#readSegment(location.segment, message, from);
    else this.replyRecords(message, from, readOf(location));
  }

  readNothing(message: Request<'read'>, from: Address): void {
    this.replyRecords(message, from, { bytes: NO_BYTES, next: message.offset });
  }

  replyRecords(message: Request<'read'>, from: Address, read: Read, remoteAborted?: readonly Aborted[]): void {
    if (this.#fence(message, from)) read.arenaRef?.release();
    else this.#reply(from, this.#records(message, read, false, remoteAborted));
  }

  #records(message: Request<'read'>, read: Read, continues: boolean, remoteAborted?: readonly Aborted[]): Records {
    const { request, offset, uncommitted = false } = message;
    const { firstOffset: begin, highWatermark: end } = this.#log;
    const aborted = uncommitted ? NONE_ABORTED : (remoteAborted ?? this.#transactions.aborted(offset, read.next));
    const topicSequence = this.#sequencer?.issueIfWide();
    const { bytes, next, arenaRef } = read;
    const stable = this.#stable;
    let response: Records = { type: 'records', request, offset, begin, end, stable, next, bytes, arenaRef, continues };
    if (aborted.length > 0) response = { ...response, aborted };
    const appendRuns = this.#log.appendTimes.within(offset, next);
    if (appendRuns !== undefined) response = { ...response, appendRuns };
    return topicSequence === undefined ? response : { ...response, ticket: topicSequence };
  }

  #readSegment(segment: Segment, message: Request<'read'>, from: Address): void {
    const { request, offset, bytesMax } = message;
    this.reader.read(segment, offset, bytesMax, this.#endOfRead(message), (problem, read) => {
      // After a compaction gap, the first batch can lie beyond the limit.
      if (read !== null && this.#unresolvedBefore(read.next, message) !== undefined) {
        read.arenaRef.release();
        this.#transactions.widenUnresolved(offset);
        this.read(message, from);
      } else if (problem === null) this.replyRecords(message, from, read ?? { bytes: NO_BYTES, next: offset });
      else if (this.#isGone(segment)) this.read(message, from);
      else this.#refuse(from, request, problem);
    });
  }

  /**
   * True if retention, record deletion or compaction removed the segment during a read. Missing files are then
   * expected: the offset is now in another segment or below the log start offset.
   */
  #isGone(segment: Segment): boolean {
    return !this.#log.segments.includes(segment);
  }

  // ---- watch

  watch(message: Request<'watch'>, from: Address): void {
    const { request, offset, credit = 0 } = message;
    const watcher = { from, message, offset, credit };
    if (offset < this.#readLimit(message) && !this.#fire(watcher)) return;
    if (this.#watchers.length >= WATCHERS_MAX) {
      this.#refuse(from, request, failed('OVERLOADED', 'too many readers are waiting for this partition').fault);
      return;
    }
    if (this.#readers.get(from.name) !== from.incarnation) {
      this.#readers.set(from.name, from.incarnation);
      this.#context.watch(from);
    }
    this.#watchers.push(watcher);
    if (this.#hasOldEnd(message)) this.#announceEndSoon();
  }

  #hasOldEnd({ end }: Request<'watch'>): boolean {
    return end !== undefined && end < this.#log.highWatermark;
  }

  #announceEndSoon(): void {
    if (this.#isNewEndDue) return;
    this.#isNewEndDue = true;
    this.#context.after(NEW_END_DELAY_MS, () => {
      this.#isNewEndDue = false;
      this.#watchers = this.#watchers.filter((watcher) => !this.#hasOldEnd(watcher.message) || this.#fire(watcher));
    });
  }

  /** Returns true if the watch continues. A partition with a remote store checks each read, so its watchers send their own. */
  #fire(watcher: Watcher): boolean {
    const { from, offset } = watcher;
    const { request, bytesMax, uncommitted = false, leaderEpoch } = watcher.message;
    if (bytesMax === undefined || this.readRemote !== null) {
      this.#reply(from, { type: 'ready', request, batchBytes: this.#recentBatchBytes(offset) });
      return false;
    }
    const message = { type: 'read', request, offset, bytesMax, uncommitted, leaderEpoch } as const;
    const limit = this.#readLimit(message);
    const located = this.#endOfRead(message) === limit ? locate(this.#log, offset, bytesMax, limit) : null;
    if (!located?.ok || located.value.kind !== 'chunk' || leaderEpoch !== undefined || offset < this.#log.hiddenTo) {
      this.read(message, from);
      return false;
    }
    const read = readOf(located.value);
    watcher.offset = read.next;
    watcher.credit = read.next < limit ? 0 : creditAfter(watcher.credit, read.bytes.length);
    const notice = this.#records(message, read, watcher.credit > 0);
    // Decoding a large notice at once would delay the journal's next write.
    if (read.bytes.length <= NOTICE_BYTES) this.#context.callBack(from, notice);
    else this.#reply(from, notice);
    return watcher.credit > 0;
  }

  #recentBatchBytes(offset: Offset): number | undefined {
    const chunk = this.#log.chunks.findLast(({ first }) => first <= offset);
    if (chunk === undefined || offset >= chunk.next) return undefined;
    const index = chunk.indexOf(offset);
    return chunk.endAt(index) - chunk.positionAt(index);
  }

  unwatch(request: number, from: Address): void {
    const at = this.#watchers.findIndex((watcher) => watcher.message.request === request && isSame(watcher.from, from));
    if (at >= 0) this.#watchers.splice(at, 1);
  }

  refuseWatches(reason: Fault): void {
    for (const { from, message } of this.#watchers.splice(0)) this.#refuse(from, message.request, reason);
  }

  /** Call when the epoch may have changed. */
  fenceWatches(): void {
    if (this.#watchers.length > 0)
      this.#watchers = this.#watchers.filter(({ message, from }) => !this.#fence(message, from));
  }

  /** Drops the watches of a terminated reader. */
  down(address: Address): void {
    if (this.#readers.get(address.name) !== address.incarnation) return;
    this.#readers.delete(address.name);
    this.#watchers = this.#watchers.filter(({ from }) => !isSame(from, address));
  }

  /** Notifies the watchers whose offset has become readable. */
  committed(): void {
    if (this.#watchers.length === 0) return;
    const { highWatermark: committed } = this.#log;
    const stable = this.#stable;
    let kept = 0;
    for (const watcher of this.#watchers) {
      const { message } = watcher;
      const limit = message.flushed ? this.#readLimit(message) : message.uncommitted ? committed : stable;
      if (watcher.offset >= limit || this.#fire(watcher)) this.#watchers[kept++] = watcher;
    }
    // Unlike a new length, this keeps the array's storage for the next watch.
    while (this.#watchers.length > kept) this.#watchers.pop();
    if (stable < committed && !this.#isNewEndDue && this.#watchers.some(({ message }) => this.#hasOldEnd(message)))
      this.#announceEndSoon();
  }

  // ---- lookups

  find(message: Request<'find'>, from: Address): void {
    const { request, at } = message;
    const seen = this.#readLimit(message);
    const topicSequence = this.#sequencer?.issueIfWide();
    const found = (offset: Offset, timestamp: number): void => {
      if (this.#fence(message, from)) return;
      const isSeen = offset < seen;
      this.#reply(from, {
        type: 'found',
        request,
        offset: isSeen ? offset : seen,
        timestamp: isSeen ? timestamp : -1,
        ...(this.#log.replicated && { epoch: this.#epochAt(Math.min(offset, seen)) }),
        ...(topicSequence && { ticket: topicSequence }),
        ...(message.withBounds && { bounds: this.#bounds }),
      });
    };
    const refuse = (problem: Fault): void => this.#refuse(from, request, problem);
    const search: Search = { found, refuse, again: () => this.find(message, from) };
    if (at === 'begin') found(this.#log.firstOffset, -1);
    else if (at === 'end') found(this.#log.highWatermark, -1);
    else if (at === 'newest') this.#findNewest(search);
    else this.#findTime(at, search);
  }

  confirm({ request, committed = [] }: Request<'confirm'>, from: Address): void {
    const { highWatermark: offset, epoch } = this.#log;
    for (const [partition, end] of committed) this.#sequencer?.report(partition, end);
    const topicSequence = this.#sequencer?.issue();
    this.#reply(from, {
      type: 'found',
      request,
      offset,
      timestamp: -1,
      epoch,
      ...(topicSequence && { ticket: topicSequence }),
    });
  }

  epochEnd({ request, epoch: wanted }: Request<'epochEnd'>, from: Address): void {
    const { epoch: current, epochs, replicated, logStartOffset, logEndOffset } = this.#log;
    const found = (epoch: number, offset: number): void =>
      this.#reply(from, { type: 'found', request, offset: offset as Offset, timestamp: -1, epoch: epoch as Epoch });
    if (wanted > current) found(-1, -1);
    else if (wanted === current) found(current, logEndOffset);
    else if (!replicated) found(wanted, logStartOffset);
    else
      found(
        epochs.findLast(([epoch]) => epoch <= wanted)?.[0] ?? wanted,
        Math.max(logStartOffset, endOfEpoch(epochs, wanted, logEndOffset)),
      );
  }

  #epochAt(offset: number): Epoch {
    return offset < this.#log.logEndOffset ? epochAt(this.#log.epochs, offset) : this.#log.epoch;
  }

  #findNewest(search: Search): void {
    const { readableFrom: begin } = this.#log;
    const first = segmentOf(this.#log, begin);
    const findFrom = (least: number): void => {
      const packed = packedOnly(this.#log);
      const find = (chunks: readonly Chunk[]): void => {
        const newest = Math.max(least, newestTime(this.#log, [...chunks, ...this.#log.chunks]));
        if (newest < 0) search.found(this.#log.highWatermark, -1);
        else this.#findTime(newest, search);
      };
      if (packed === null || packed.to <= begin) find([]);
      else this.#withPacked(Math.max(packed.from, begin) as Offset, search, (chunk) => find([chunk]));
    };
    if (first === null || first.base === begin || first.indexedTo <= begin) findFrom(-1);
    else
      this.reader.segmentIndex(first, begin, (problem, segmentIndex) => {
        if (this.#isGone(first) || begin < this.#log.readableFrom) search.again();
        else if (segmentIndex !== null) findFrom(segmentIndex.newestFrom(segmentIndex.indexOf(begin)));
        else if (problem !== null) search.refuse(problem);
      });
  }

  #withPacked(offset: Offset, { refuse, again }: Search, use: (chunk: Chunk) => void): void {
    this.packed.read(offset, Number.POSITIVE_INFINITY, (chunk) => {
      if (!chunk.ok) refuse(chunk.fault);
      else if (chunk.value === null) again();
      else use(chunk.value);
    });
  }

  #findTime(time: number, search: Search, from = this.#log.readableFrom): void {
    const { found, refuse, again } = search;
    const segment = segmentOfTime(this.#log, time, from);
    if (segment === null) {
      found(this.#log.highWatermark, -1);
      return;
    }
    const first = Math.max(segment.base, this.#log.readableFrom, from) as Offset;
    // The matching record may be below the log start offset, or further on in the segment.
    const inBatch = (base: Offset | null, searchedTo: Offset): void => {
      if (base === null) this.#findTime(time, search, searchedTo);
      else if (base >= this.#log.highWatermark) found(this.#log.highWatermark, -1);
      else this.#findInBatch(base, time, search);
    };
    const { chunks, readableFrom: begin } = this.#log;
    const { indexedTo } = segment;
    if (indexedTo <= first && first < (packedOnly(this.#log)?.to ?? 0))
      this.#withPacked(first, search, (chunk) => inBatch(timeInChunks(this.#log, [chunk], segment, time), chunk.next));
    else if (indexedTo <= first || (chunks[0] !== undefined && chunks[0].first <= first))
      inBatch(timeInChunks(this.#log, chunks, segment, time), segment.end);
    else
      this.reader.segmentIndex(segment, first, (problem, segmentIndex) => {
        if (this.#isGone(segment) || begin < this.#log.readableFrom) again();
        else if (segmentIndex !== null) {
          const { count } = segmentIndex;
          const index = segmentIndex.indexOfTime(time, segmentIndex.indexOf(first));
          const end = count === 0 ? first : segmentIndex.entry(count - 1).next;
          inBatch(index < count ? segmentIndex.entry(index).base : null, end > first ? end : indexedTo);
        } else if (problem !== null) refuse(problem);
      });
  }

  #findInBatch(base: Offset, time: number, search: Search): void {
    const { readableFrom, highWatermark } = this.#log;
    this.locate(Math.max(base, readableFrom) as Offset, 1, highWatermark, (located) => {
      if (!located.ok) search.refuse(located.fault);
      else this.#findAt(located.value, base, time, search);
    });
  }

  #findAt(location: Readable, base: Offset, time: number, search: Search): void {
    const { found, refuse, again } = search;
    const look = (batch: Uint8Array, arenaRef: ArenaRef): void => this.#searchBatch(batch, arenaRef, time, search);
    if (location.kind === 'chunk') look(location.chunk.batchAt(location.from), location.chunk.memory.retain());
    else if (location.kind === 'segment') {
      const { segment } = location;
      const { readableFrom: begin } = this.#log;
      this.reader.read(segment, base, 1, this.#log.highWatermark, (problem, read) => {
        if (this.#isGone(segment) || begin < this.#log.readableFrom) {
          read?.arenaRef.release();
          again();
        } else if (read !== null) look(read.bytes, read.arenaRef);
        else if (problem !== null) refuse(problem);
      });
    } else found(this.#log.highWatermark, -1);
  }

  /**
   * Finds the record within a batch and releases the arena reference. Compressed batches go to a pool thread; a full
   * pool queue yields OVERLOADED.
   */
  #searchBatch(bytes: Uint8Array, arenaRef: ArenaRef, time: number, { found, refuse }: Search): void {
    const batch = bytes.subarray(0, readBatchBytes(bytes));
    const piece: TimePiece = { batch, time, from: this.#log.readableFrom };
    const finish = ({ offset, timestamp }: TimeFound): void => {
      arenaRef.release();
      found(Math.max(offset, this.#log.readableFrom) as Offset, timestamp);
    };
    if (isOpenForTime(batch)) finish(firstOfTime(piece, NO_CODECS));
    else
      this.#context.run('findTime', piece, (error, result) =>
        resume(() => {
          if (error === null) finish(result as TimeFound);
          else {
            arenaRef.release();
            refuse(fault('OVERLOADED', `failed to search a compressed batch on a job thread: ${error}`));
          }
        }),
      );
  }

  measure(message: Request<'measure'>, from: Address): void {
    const { request, offset } = message;
    const { readableFrom: begin } = this.#log;
    const end = this.#stable;
    const sizeBytes = bytesFrom(this.#log, begin > this.#log.logStartOffset && begin > offset ? begin : offset);
    const done = (timestamp: number): void =>
      this.#reply(from, { type: 'measured', request, begin: this.#log.firstOffset, end, sizeBytes, timestamp });
    const at = Math.max(offset, begin) as Offset;
    const known = at >= end ? -1 : this.timestamps.get(at);
    if (known !== undefined) done(known);
    else {
      const found = this.timestamps.remembering(at, done);
      this.locate(at, 1, end, (located) => this.#timestampAt(located, at, found, () => this.measure(message, from)));
    }
  }

  #timestampAt(located: Result<Readable>, at: Offset, done: (timestamp: number) => void, again: () => void): void {
    if (!located.ok || located.value.kind === 'end') done(-1);
    else if (located.value.kind === 'chunk') done(readMaxTimestamp(located.value.chunk.batchAt(located.value.from)));
    else {
      const { segment } = located.value;
      this.reader.segmentIndex(segment, at, (_problem, segmentIndex) => {
        const index = segmentIndex?.indexOf(at) ?? 0;
        if (this.#isGone(segment)) again();
        else done(segmentIndex !== null && index < segmentIndex.count ? segmentIndex.entry(index).maxTimestamp : -1);
      });
    }
  }

  describe(
    asked: PartitionRequest & { readonly type: 'describe' },
    from: Address,
    replicas?: readonly ReplicaProgress[],
  ): void {
    const { request, settings } = asked;
    const holders = this.holders();
    const { firstOffset: begin, durable, logEndOffset: appended, segments, hiddenTo, keptFrom } = this.#log;
    const damaged = [...this.#log.damaged, ...this.#transactions.unresolved].sort((a, b) => a[0] - b[0]);
    const end = this.#stable;
    this.#reply(from, {
      type: 'described',
      request,
      begin,
      end,
      durable,
      appended,
      ...(keptFrom < begin && { keptFrom }),
      opened: this.#opened,
      sizeBytes: readableBytes(this.#log),
      hiddenBytes: this.#log.sizeBytes - readableBytes(this.#log),
      segments: segments.filter((segment) => segment.end > hiddenTo || segment === segments.at(-1)).length,
      activeFrom: segments.at(-1)?.base ?? begin,
      ...(replicas && { replicas }),
      ...(holders.length > 0 && { holders }),
      ...(this.#transactions.hasMarkers && { hasMarkers: true }),
      ...(settings && { expiry: expiryWith(this.#log, settings, (ms) => this.#context.time.retentionTime(ms)) }),
      damaged: damaged.map(([first, behind]) => [id<Offset>(first), id<Offset>(behind - 1)] as const),
    });
  }
}

function readOf({ chunk, from, to }: Located & { readonly kind: 'chunk' }): Read {
  const bytes = chunk.memory.bytes.subarray(chunk.positionAt(from) - chunk.start, chunk.endAt(to - 1) - chunk.start);
  return { bytes, arenaRef: chunk.memory.retain(), next: chunk.nextAt(to - 1) };
}

const isSame = (a: Address, b: Address): boolean =>
  a.incarnation === b.incarnation && a.name === b.name && a.node === b.node;

/** Pass-through codecs for uncompressed batches. */
const NO_CODECS: Codecs = { decompress: (_codec, bytes) => ok(bytes), compress: (_codec, bytes) => bytes };
