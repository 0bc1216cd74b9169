/**
 * Recovers producer and transaction state. If the snapshot is corrupt, missing or too old for the journal, the state is
 * rebuilt from batch headers and transaction markers in the segments. Batches removed by compaction cannot be recovered.
 * Corrupt ones are skipped, and leave the transactions that they may have ended unresolved.
 */
import type { Context } from '../../../runtime/actor.ts';
import { type Entry, mismatch } from '../../../src/core/log/format/entry.ts';
import { producersPath } from '../../../src/core/log/format/paths.ts';
import { readSlots } from '../../../src/core/log/format/slots.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import { damageAt } from '../../../src/core/log/partition/reading.ts';
import { Producers, type ProducersSnapshot } from '../../../src/core/log/producers/producers.ts';
import { salvage } from '../../../src/core/log/producers/salvage.ts';
import { id, type Offset } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import { PageCachePolicy } from '../read/page-cache-policy.ts';
import { ReadAheadBudget } from '../read/read-ahead.ts';
import { PartitionReader, type Piece } from '../read/reader.ts';

const PIECE_BYTES = MIB;
/** Reads are retried because memory can be scarce while all partitions start. */
const TRIES_MAX = 100;
const RETRY_MS = 50;

/** A snapshot covering the batches below `upTo`. `old` means that a newer snapshot may have been lost. */
interface RestoredSnapshot {
  readonly producers: Producers;
  readonly upTo: Offset;
  readonly old: boolean;
}

/**
 * Loads the snapshot, then applies the journal's batches. The journal may hold truncated batches without their
 * replacements, or lack batches that were fsynced only in segments. On any discontinuity, the segments are replayed
 * from the snapshot offset instead.
 */
export class ProducersRecovery {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  producers = new Producers();
  /** The snapshot was corrupt, missing or ahead of the log, and must be rewritten. */
  rebuilt = false;
  #file: Uint8Array | undefined;
  /** The snapshot offset. Without a snapshot, the first journaled offset: earlier batches have no producer state. */
  #from: Offset | null = null;
  /** Batches below this offset have been applied. */
  #fedTo = id<Offset>(0);
  /**
   * The end of the batches that the loaded snapshot covers. The journal may supply some of them again: a crash can come
   * between the snapshot and the manifest that lists their segment, and their index entries can be corrupt.
   */
  #snapshotTo = id<Offset>(0);
  /** Whether the segments have been replayed. */
  #isRead = false;

  constructor(context: Context<Continuation>, log: PartitionLog) {
    this.#context = context;
    this.#log = log;
  }

  /** @param bytes contents of the snapshot file, if it exists. */
  restore(bytes: Uint8Array | undefined, done: () => void): void {
    const { log } = this.#context;
    const file = producersPath(this.#log.partition);
    this.#file = bytes;
    const snapshot = restoreProducers(bytes, this.#log);
    if (typeof snapshot === 'string') {
      log.error({ file }, `the producer snapshot is ${snapshot}; rebuilding it from the log`);
      this.rebuilt = true;
      this.#from = id(0);
      this.#read(() => {
        this.#log.keepsProducers = !this.producers.isEmpty;
        done();
      });
      return;
    }
    if (snapshot.old) log.warn({ file }, 'a producer snapshot is corrupt; recovering from the other copy and the log');
    this.rebuilt = snapshot.old;
    this.producers = snapshot.producers;
    if (bytes !== undefined) this.#from = snapshot.upTo;
    this.#fedTo = snapshot.upTo;
    this.#snapshotTo = snapshot.upTo;
    done();
  }

  /**
   * @param to the next journaled offset, or the log end offset.
   * @returns false if the segments must be replayed first; `resume` is called afterwards.
   */
  closeGap(to: Offset, resume: () => void): boolean {
    if (this.#isContiguous(to)) return true;
    this.#read(resume);
    return false;
  }

  /** True if journal replay can continue at `to` without leaving a gap in the state. */
  #isContiguous(to: Offset): boolean {
    const indexedTo = this.#log.indexedTo();
    if (this.#from === null) {
      this.#from = Math.min(to, indexedTo) as Offset;
      this.#fedTo = this.#from;
      return true;
    }
    if (this.#file === undefined && to < this.#from) {
      this.#from = to;
      return false;
    }
    if (to >= indexedTo) return this.#fedTo >= indexedTo;
    return this.#isRead || to < this.#from || to === this.#fedTo;
  }

  /** True if a batch that is already in a segment still has to be applied. */
  wants(entry: Entry): boolean {
    return !this.#isRead && entry.base >= (this.#from ?? 0) && entry.next <= this.#log.indexedTo();
  }

  /** Applies a batch, first rolling back the state of any truncated batches at or above its offset. */
  feed(entry: Entry, batch: Uint8Array): void {
    if (this.#rollBackFor(entry)) this.producers.append(batch);
    this.#fedTo = Math.max(entry.next, this.#snapshotTo) as Offset;
  }

  /** Applies what can be proved of a damaged batch. */
  feedDamaged(entry: Entry, body: Uint8Array | null): void {
    if (this.#rollBackFor(entry)) salvage(entry, body ?? new Uint8Array(0), this.producers, this.#log.tools.crc32c);
    this.#fedTo = Math.max(entry.next, this.#snapshotTo) as Offset;
  }

  /** Accounts for damaged offsets between the last applied batch and `to`, of which not even an entry is left. */
  #skipTo(to: Offset): void {
    const from = this.#fedTo;
    if (from < to && this.#log.damaged.some(([first, end]) => first < to && from < end)) this.producers.lose(from);
  }

  /**
   * Returns false if the snapshot covers the batch. Its state must stay, since it does not show which transactions were
   * open at an earlier offset.
   */
  #rollBackFor({ base }: Entry): boolean {
    this.producers.truncate(Math.max(base, this.#snapshotTo) as Offset);
    this.#skipTo(base);
    return base >= this.#snapshotTo;
  }

  /** Fits the state to the recovered log. */
  finish(): void {
    const { logEndOffset, highWatermark, replicated } = this.#log;
    this.rebuilt ||= logEndOffset < this.#snapshotTo;
    this.producers.truncate(logEndOffset);
    this.#skipTo(logEndOffset);
    this.producers.commit(replicated ? highWatermark : logEndOffset);
    if (replicated) this.#log.lastCompleteProducers = this.#lastComplete();
    for (const [from, end] of this.producers.transactions.unresolved)
      this.#context.log.error(
        { partition: this.#log.partition, from, to: end - 1 },
        'records are damaged: the outcome of their transaction is unknown',
      );
  }

  /** If corrupt batches were skipped, returns the state from which to recover again after their repair. */
  #lastComplete(): ProducersSnapshot | null {
    const from = this.#from ?? id<Offset>(0);
    if (!this.#log.damaged.some(([, end]) => end > from)) return null;
    const snapshot = restoreProducers(this.#file, this.#log);
    return (typeof snapshot === 'string' ? new Producers() : snapshot.producers).snapshot(from);
  }

  /** Resets the state to the snapshot and replays the segments. */
  #read(done: () => void): void {
    const snapshot = restoreProducers(this.#file, this.#log);
    const begin = this.#log.segments[0]?.base ?? this.#log.indexedTo();
    // Discard a snapshot older than the first segment. A producer whose batches were all deleted may resume at any
    // sequence and has no open transaction.
    const isKnown = typeof snapshot !== 'string' && snapshot.upTo >= begin;
    this.producers = isKnown ? snapshot.producers : new Producers();
    this.#snapshotTo = isKnown ? snapshot.upTo : id(0);
    const from = Math.max(this.#from ?? 0, begin) as Offset;
    readProducers(this.#context, this.#log, this.producers, from, () => {
      this.#fedTo = this.#log.indexedTo();
      this.#isRead = true;
      done();
    });
  }
}

/** @returns the decoded snapshot, or 'missing' or 'damaged'. */
function restoreProducers(bytes: Uint8Array | undefined, log: PartitionLog): RestoredSnapshot | string {
  if (bytes === undefined)
    return log.keepsProducers ? 'missing' : { producers: new Producers(), upTo: id<Offset>(0), old: false };
  const { state, faults } = readSlots(bytes, log.partition, log.tools.crc32c);
  const restored = state === undefined ? null : Producers.restore(state);
  if (restored?.ok !== true) return 'damaged';
  return { producers: restored.value, upTo: (state as ProducersSnapshot).upTo as Offset, old: faults.length > 0 };
}

/** Applies all indexed batches starting at `from` to the producer state. */
function readProducers(
  context: Context<Continuation>,
  log: PartitionLog,
  producers: Producers,
  from: Offset,
  done: () => void,
): void {
  const to = log.indexedTo();
  const reader = new PartitionReader(context, log, {
    readAhead: new ReadAheadBudget(0),
    rereads: new PageCachePolicy(0),
  });
  const readFrom = (offset: Offset, tries = 0): void => {
    const segment = log.segments.find(({ end }) => end > offset);
    const damage = damageAt(log, offset);
    if (segment === undefined || offset >= to) {
      reader.releaseCaches();
      done();
    } else if (damage !== null || segment.base > offset) {
      producers.lose(offset);
      readFrom(damage?.[1] ?? segment.base);
    } else
      reader.piece(segment, offset, PIECE_BYTES, (piece) => {
        if (piece !== null) readFrom(feed(piece));
        else if (damageAt(log, offset) !== null) readFrom(offset);
        else if (tries === TRIES_MAX)
          throw new Error(`failed to read segment ${segment.base} to rebuild producer state`);
        else context.after(RETRY_MS, () => readFrom(offset, tries + 1));
      });
  };
  readFrom(from);

  function feed({ segmentIndex, plan, bytes, arenaRef }: Piece): Offset {
    let at = 0;
    for (let index = plan.from; index < plan.to; index++) {
      const entry = segmentIndex.entry(index);
      const batch = bytes.subarray(at, at + entry.length);
      if (mismatch(entry, batch, 0, log.tools.crc32c) === null) producers.append(batch);
      else {
        reader.noteDamage(segmentIndex.bytes, index, 'the segment does not match its index');
        salvage(entry, batch, producers, log.tools.crc32c);
      }
      at += entry.length;
    }
    arenaRef.release();
    const { next } = segmentIndex.entry(plan.to - 1);
    producers.commit(next);
    return next;
  }
}
