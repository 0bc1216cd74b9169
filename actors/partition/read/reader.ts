/**
 * Reads segment data that is no longer in memory. Locates batches through the segment index and verifies each against
 * its index entry. Requested reads run one at a time, in order; prefetches run alongside them.
 */
import type { ArenaRef, Context } from '../../../runtime/actor.ts';
import { ENTRY_BYTES, readEntry } from '../../../src/core/log/format/entry.ts';
import type { SegmentIndex } from '../../../src/core/log/format/segment-index.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import { checkRead, noteDamage, planRead, type ReadPlan } from '../../../src/core/log/partition/reading.ts';
import type { Segment } from '../../../src/core/log/partition/segment.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { Offset } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { journalAddress } from '../../journal/contract.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';
import type { PageCachePolicy } from './page-cache-policy.ts';
import { RANGE_BYTES_MAX, ReadAhead, type ReadBudget, type ReadBytes, type ReadPosition } from './read-ahead.ts';
import { type Allocator, type OnSegmentIndex, SegmentFiles } from './segment-files.ts';

/** Unverified segment bytes with their index. The receiver releases the arena reference. */
export interface Piece {
  readonly segmentIndex: SegmentIndex;
  readonly plan: ReadPlan;
  readonly bytes: Uint8Array;
  readonly arenaRef: ArenaRef;
}
type OnRead = (fault: Fault | null, read: ReadBytes | null) => void;
/** Limit per read, because large contiguous arena allocations often fail. */
const READ_BYTES_MAX = MIB;
/** Maximum queued reads. Further ones get OVERLOADED. */
const QUEUE_MAX = 1_000;

export class PartitionReader {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  readonly #queue: (() => void)[] = [];
  #busy = false;
  /** Whether there was a read since the last idle check. */
  #isUsed = false;
  /** Prefetched data was served and the next prefetch has not started yet. */
  #prefetchDeferred = false;
  readonly #files: SegmentFiles;
  readonly #ahead: ReadAhead;
  readonly #cachePolicy: PageCachePolicy;

  constructor(context: Context<Continuation>, log: PartitionLog, budget: ReadBudget) {
    this.#context = context;
    this.#log = log;
    this.#files = new SegmentFiles(context, log, (first, behind, why) => this.#damaged(first, behind, why));
    this.#ahead = new ReadAhead(context, log, budget);
    this.#cachePolicy = budget.rereads;
  }

  /**
   * Reads batches from the one containing `offset` up to `upTo`; yields null past the last indexed batch. If the
   * segment is removed during the read, the caller must locate the offset again.
   */
  read(segment: Segment, offset: Offset, bytesMax: number, upTo: Offset, done: OnRead): void {
    const respond: OnRead = (problem, read) => {
      if (read !== null) this.#ahead.answered(segment, offset, read.next);
      done(problem, read);
    };
    this.#isUsed = true;
    const held = this.#ahead.take(segment, offset, bytesMax, upTo);
    if (held !== null) {
      respond(null, held);
      this.#deferPrefetch();
      return;
    }
    if (this.#ahead.awaits(segment, offset, () => this.read(segment, offset, bytesMax, upTo, done))) return;
    this.#enqueue(
      (next) => this.#readNow(segment, offset, bytesMax, upTo, (problem, read) => next(() => respond(problem, read))),
      (refusal) => done(refusal, null),
    );
  }

  #readNow(segment: Segment, offset: Offset, bytesMax: number, upTo: Offset, done: OnRead): void {
    // The data may have been prefetched while this read was queued.
    const held = this.#ahead.take(segment, offset, bytesMax, upTo);
    if (held !== null) {
      done(null, held);
      return;
    }
    this.#files.withIndex(segment, offset, this.#allocate, (failure, segmentIndex) => {
      if (segmentIndex === null) {
        done(failure, null);
        return;
      }
      const plan = planRead(this.#log, segmentIndex, offset, Math.min(bytesMax, READ_BYTES_MAX), upTo);
      if (!plan.ok) done(plan.fault, null);
      else if (plan.value === null) done(null, null);
      else this.#readPlan(segment, segmentIndex, plan.value, this.#allocate, done);
    });
  }

  /**
   * Prefetches concurrently with other reads if the index and file are open, otherwise exclusively. Errors are left for
   * the consumer's own read to report.
   */
  #readAhead(): void {
    for (let position = this.#ahead.next; position !== null; position = this.#ahead.next) {
      const segmentIndex = this.#files.cachedIndex(
        position.segment,
        position.offset,
        this.#cachePolicy.isCached(position.segment),
      );
      if (segmentIndex !== null) this.#prefetchConcurrently(position, segmentIndex);
      else {
        if (!this.#busy) this.#prefetchExclusively(position);
        return;
      }
    }
  }

  #prefetchConcurrently(position: ReadPosition, segmentIndex: SegmentIndex): void {
    const plan = planAhead(this.#log, segmentIndex, position.offset);
    const reading = plan === null ? null : this.#ahead.begin(position, segmentIndex.entry(plan.to - 1).next);
    if (plan === null || reading === null) {
      this.#ahead.suspend();
      return;
    }
    // Pin the index, which a concurrent read could evict.
    const hold = this.#files.hold(position.segment);
    this.#readPlan(position.segment, segmentIndex, plan, this.#spareLease, (_problem, read) => {
      hold?.release();
      this.#ahead.end(reading, read);
      this.#advance();
    });
  }

  #prefetchExclusively(position: ReadPosition): void {
    const reading = this.#ahead.begin(position, null);
    if (reading === null) {
      this.#ahead.suspend();
      return;
    }
    this.#busy = true;
    const end = (read: ReadBytes | null): void => {
      this.#busy = false;
      this.#ahead.end(reading, read);
      this.#advance();
    };
    const { segment, offset } = position;
    this.#files.withIndex(segment, offset, this.#spareLease, (_failure, segmentIndex) => {
      const plan = segmentIndex === null ? null : planAhead(this.#log, segmentIndex, offset);
      if (segmentIndex === null || plan === null) end(null);
      else this.#readPlan(segment, segmentIndex, plan, this.#spareLease, (_problem, read) => end(read));
    });
  }

  /** Reads batches from `offset` without verifying them; yields null if none can be read. */
  piece(segment: Segment, offset: Offset, bytesMax: number, done: (piece: Piece | null) => void): void {
    this.#enqueue(
      (next) =>
        this.#files.withIndex(segment, offset, this.#allocate, (_failure, segmentIndex) => {
          const plan = segmentIndex === null ? null : planRead(this.#log, segmentIndex, offset, bytesMax);
          if (segmentIndex === null || plan?.ok !== true || plan.value === null) {
            next(() => done(null));
            return;
          }
          const found = plan.value;
          this.#files.readBytes(
            { segment, position: found.position, length: found.length, cached: false },
            this.#allocate,
            (_problem, bytes, arenaRef) =>
              next(() =>
                done(bytes === null || arenaRef === null ? null : { segmentIndex, plan: found, bytes, arenaRef }),
              ),
          );
        }),
      () => done(null),
    );
  }

  /** Records that a batch does not match its index entry. */
  noteDamage(entries: Uint8Array, index: number, why: string): void {
    const { base, next } = readEntry(entries, index * ENTRY_BYTES);
    this.#damaged(base, next, why);
  }

  /** Loads a segment's index, which is valid only during `done`. */
  segmentIndex(segment: Segment, offset: Offset, done: OnSegmentIndex): void {
    this.#enqueue(
      (next) =>
        this.#files.withIndex(segment, offset, this.#allocate, (failure, segmentIndex) =>
          next(() => done(failure, segmentIndex)),
        ),
      (refusal) => done(refusal, null),
    );
  }

  /** Reads raw, unverified bytes, which are valid only during `done`. */
  block(
    segment: Segment,
    position: number,
    length: number,
    done: (fault: Fault | null, bytes: Uint8Array | null) => void,
  ): void {
    this.#enqueue(
      (next) =>
        this.#files.readBytes(
          { segment, position, length, cached: false },
          this.#allocate,
          (failure, bytes, arenaRef) =>
            next(() => {
              done(failure, bytes?.length === length ? bytes : null);
              arenaRef?.release();
            }),
        ),
      (refusal) => done(refusal, null),
    );
  }

  /** Releases caches and file handles that no read is using. */
  releaseCaches(): void {
    this.#ahead.forget();
    if (this.#busy) return;
    this.#files.forgetAll();
  }

  /** Releases caches and file handles if there was no read since the last call. */
  releaseIfIdle(): void {
    if (!this.#isUsed) this.releaseCaches();
    this.#isUsed = false;
  }

  /** Drops cached state for segments that were removed from the log. */
  removed(segments: readonly Segment[]): void {
    this.#ahead.forget(segments);
    for (const segment of segments) this.#cachePolicy.forget(segment);
    if (this.#busy) return;
    for (const segment of segments) this.#files.forget(segment);
  }

  /** Releases shared budgets when the actor terminates. */
  ended(): void {
    this.#ahead.ended();
  }

  #enqueue(run: (next: (respond: () => void) => void) => void, refuse: (fault: Fault) => void): void {
    this.#isUsed = true;
    if (this.#queue.length >= QUEUE_MAX) {
      refuse(fault('OVERLOADED', 'too many reads of this partition are waiting'));
      return;
    }
    this.#queue.push(() =>
      run((respond) => {
        this.#busy = false;
        respond();
        this.#advance();
      }),
    );
    this.#advance();
  }

  /**
   * Defers the next prefetch until the response is on the socket, so that it overlaps with the client's work instead of
   * delaying the response. Without a `taken` hint, the next cache hit triggers it.
   */
  #deferPrefetch(): void {
    if (this.#prefetchDeferred) this.#advanceSoon();
    this.#prefetchDeferred = true;
  }

  /** Starts the deferred prefetch once the response has been written to the socket. */
  taken(): void {
    if (!this.#prefetchDeferred) return;
    this.#prefetchDeferred = false;
    this.#advance();
  }

  /** Continues through the mailbox, so that the response is handled first. */
  #advanceSoon(): void {
    const behind = resume(() => this.#advance());
    if (this.#context.send(this.#context.self, behind) === 'full') behind.run();
  }

  #advance(): void {
    if (!this.#busy) {
      const run = this.#queue.shift();
      if (run !== undefined) {
        this.#busy = true;
        run();
      }
    }
    this.#readAhead();
  }

  /** Allocates a read buffer. If memory is low, evicts this partition's caches, then asks all partitions to flush. */
  readonly #allocate = (length: number): ArenaRef | null => {
    const first = this.#context.allocate(length);
    if (first !== null) return first;
    this.#ahead.forget();
    this.#log.evict(0);
    const second = this.#context.allocate(length);
    if (second === null) this.#context.send(journalAddress(this.#context.node, this.#context.shard), { type: 'hurry' });
    return second;
  };

  /** Allocates a prefetch buffer without evicting anything. */
  readonly #spareLease = (length: number): ArenaRef | null => this.#context.allocate(length);

  #damaged(first: Offset, behind: Offset, why: string): void {
    noteDamage(this.#log, first, behind);
    const { partition } = this.#log;
    this.#context.log.error({ partition, from: first, to: behind - 1 }, `records are damaged: ${why}`);
  }

  #readPlan(segment: Segment, segmentIndex: SegmentIndex, plan: ReadPlan, allocator: Allocator, done: OnRead): void {
    const { position, length } = plan;
    const cached = this.#cachePolicy.isCached(segment);
    this.#files.readBytes({ segment, position, length, cached }, allocator, (failure, bytes, arenaRef) => {
      if (bytes === null || arenaRef === null) {
        done(failure, null);
        return;
      }
      const found = checkRead(this.#log, segmentIndex, plan, bytes);
      if (found.wrong !== null && cached) {
        // Cached pages can be stale after a direct write. Reread from disk before reporting damage.
        arenaRef.release();
        this.#cachePolicy.forget(segment);
        this.#readPlan(segment, segmentIndex, plan, allocator, done);
        return;
      }
      this.#cachePolicy.read(segment, bytes.length, this.#context.monotonic());
      this.#deliver(found, bytes, arenaRef, done);
    });
  }

  #deliver(
    { length, next, wrong }: ReturnType<typeof checkRead>,
    bytes: Uint8Array,
    arenaRef: ArenaRef,
    done: OnRead,
  ): void {
    if (wrong !== null && length > 0) noteDamage(this.#log, wrong.base, wrong.next);
    if (wrong === null || length > 0) {
      done(null, { bytes: bytes.subarray(0, length), arenaRef, next });
      return;
    }
    arenaRef.release();
    this.#damaged(wrong.base, wrong.next, 'the segment does not match its index');
    done(fault('DATA_DAMAGED', `offsets ${wrong.base} to ${wrong.next - 1} do not match their checksums`), null);
  }
}

function planAhead(log: PartitionLog, segmentIndex: SegmentIndex, offset: Offset): ReadPlan | null {
  const plan = planRead(log, segmentIndex, offset, RANGE_BYTES_MAX);
  return plan.ok && plan.value !== null && plan.value.length <= RANGE_BYTES_MAX ? plan.value : null;
}

/**
 * Retry delay when memory is exhausted. Uses a timer: memory may already be free again, and then no notification would
 * come.
 */
const RETRY_MS = 20;

/** Loads the log's partial tail block, which the next append continues, then calls `done`. */
export function readTailBlock(
  context: Context<Continuation>,
  log: PartitionLog,
  reader: PartitionReader,
  done: () => void,
): void {
  const [segment, at] = [log.active, log.tailBlockPosition];
  if (segment === undefined) return;
  reader.block(segment, at, segment.bytes - at, (problem, bytes) => {
    if (problem?.code === 'OVERLOADED') context.after(RETRY_MS, () => readTailBlock(context, log, reader, done));
    else if (problem !== null && problem.code !== 'DATA_DAMAGED')
      throw new Error(`failed to read the tail block: ${problem.message}`);
    else {
      // Pad a truncated file with zeros. Reads of that range will report the damage.
      log.setTailBlock(bytes ?? new Uint8Array(segment.bytes - at));
      done();
    }
  });
}
