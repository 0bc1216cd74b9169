/**
 * Runs log compaction as planned by src/core/log/compaction/plan.ts. Builds a map of each key's latest offset from the dirty
 * range, then rewrites groups of segments without the superseded records. A pool thread processes one piece at a time,
 * so memory holds only that piece, its output and the map. A failed run is retried later.
 *
 * Compaction leaves gaps between offsets, which recovery must not mistake for damage. The index entries of a rewritten
 * segment therefore carry a flag that allows such gaps.
 *
 * Compaction keeps at least the header of the last batch of each segment, and of the last batch of each producer.
 * Recovery needs these headers to rebuild the bounds of the segments and the producers' sequence numbers.
 */
import type { ArenaRef, Context } from '../../../runtime/actor.ts';
import type { DiskError } from '../../../runtime/ports.ts';
import type {
  AbortedRange,
  Filtered,
  FilterPiece,
  KeysNoted,
  KeysPiece,
} from '../../../src/core/log/compaction/cleaner.ts';
import { bytesForKeys } from '../../../src/core/log/compaction/offset-map.ts';
import {
  type CompactionPlan,
  generationOf,
  groupsOf,
  hasDamage,
  hasDamageBefore,
  isGroupIntact,
  planCompaction,
  replaceGroup,
} from '../../../src/core/log/compaction/plan.ts';
import type { ErasureRule } from '../../../src/core/log/compaction/sieve.ts';
import { ENTRY_BYTES } from '../../../src/core/log/format/entry.ts';
import { floorBlock } from '../../../src/core/log/partition/chunk.ts';
import type { Flushing } from '../../../src/core/log/partition/flushing.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import type { Segment } from '../../../src/core/log/partition/segment.ts';
import type { Producers } from '../../../src/core/log/producers/producers.ts';
import type { Offset } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';
import type { PartitionReader, Piece } from '../read/reader.ts';
import type { PartitionWriter } from '../write/writer.ts';
import type { CompactionLock } from './compaction-lock.ts';
import { SegmentOutput } from './segment-output.ts';
import { sweep } from './sweep.ts';

export interface CompactionParts {
  readonly log: PartitionLog;
  readonly flushing: Flushing;
  readonly writer: PartitionWriter;
  readonly reader: PartitionReader;
  readonly lock: CompactionLock;
  readonly producers: Producers;
  /** Whether a backup or a restore needs the records as they are. */
  keepsRecords(): boolean;
  /** Called with the segments that were removed from the log. */
  forget(gone: readonly Segment[]): void;
}

/** Segments are read in pieces, with a pause after each to leave disk bandwidth for other work. */
const PIECE_BYTES = MIB;
const PAUSE_MS = 5;
const OUTPUT_BYTES = MIB;
const TABLE_BYTES_MIN = 64 * KIB;
/** The pause after a pass whose map was too small for all dirty records. */
const NEXT_PASS_MS = 500;

const NO_TABLE = new Uint8Array(0);

/** The rewrite of one group for erasure.ts. */
interface Erasure {
  readonly rule: ErasureRule;
  replacement?: Segment;
  done(replacement: Segment | undefined): void;
}

/** State of one compaction pass. */
interface Run {
  readonly plan: CompactionPlan;
  /** Null for an erasure. */
  readonly table: ArenaRef | null;
  readonly erasure?: Erasure;
  readonly output: ArenaRef;
  keys: number;
  /** The offset map covers records below this offset. */
  to: Offset;
  /** See {@link FilterPiece}. */
  open: readonly number[];
  sealed: boolean;
  bytesBefore: number;
  bytesAfter: number;
}
const INITIAL_PROGRESS = { keys: 0, open: [], sealed: false, bytesBefore: 0, bytesAfter: 0 };
/** A group of segments and the replacement being written for it. */
interface Rewriting {
  readonly run: Run;
  readonly group: readonly Segment[];
  readonly generation: number;
  readonly output: SegmentOutput;
  entries: number;
  maxTimestamp: number;
  tombstonesUntil: number;
  removed: number;
  /** Whether a delete horizon had passed, so that tombstones or markers may have been removed. */
  purged: boolean;
  readonly markers: number[];
}

const endOf = ({ segments, from }: CompactionPlan): Offset => segments.at(-1)?.end ?? from;

export class PartitionCompaction {
  /** Set by a replica, to keep the segments unchanged while they are repaired or copied. */
  isPostponed: (() => boolean) | null = null;
  readonly #context: Context<Continuation>;
  readonly #parts: CompactionParts;
  #busy = false;
  #awaitsLock = false;
  #stopped = false;
  /** Whether files left by a crash have been removed. */
  #swept = false;

  constructor(context: Context<Continuation>, parts: CompactionParts) {
    this.#context = context;
    this.#parts = parts;
  }

  get idle(): boolean {
    return !this.#busy;
  }

  get isStopped(): boolean {
    return this.#stopped;
  }

  get mayRewrite(): boolean {
    const { flushing, keepsRecords } = this.#parts;
    return !this.#busy && !this.#stopped && this.#swept && flushing.settled && !keepsRecords() && !this.isPostponed?.();
  }

  /** Ends the current run after its present step and prevents new runs. */
  stop(): void {
    this.#stopped = true;
  }

  /** Releases the lock when the actor stops or crashes. */
  ended(): void {
    this.#parts.lock.leave(this);
  }

  /**
   * Removes files left by a crash, once per incarnation and only while no file changes are pending. Always calls
   * `done`.
   * @param again also repeats the deletions that have failed since.
   */
  sweep(done: () => void, again = false): void {
    const { log, flushing } = this.#parts;
    if (
      (this.#swept && !again) ||
      this.#busy ||
      this.#stopped ||
      log.inMemory ||
      !flushing.settled ||
      this.isPostponed?.()
    ) {
      done();
      return;
    }
    this.#busy = true;
    sweep(this.#context, log, (error) => {
      this.#busy = false;
      this.#swept = error === null;
      const fields = { partition: log.partition, error: error?.message };
      if (error !== null) this.#context.log.warn(fields, 'failed to scan for files left by a crash');
      done();
    });
  }

  /** Starts a compaction if one is due, once the shard's earlier ones have ended. */
  runIfDue(): void {
    const { lock } = this.#parts;
    const plan = this.#awaitsLock ? null : this.#plan();
    if (plan === null) return;
    if (lock.enter(this)) {
      this.#busy = true;
      this.#snapshot(plan);
      return;
    }
    this.#whenUnlocked(() => {
      this.runIfDue();
      if (!this.#busy) lock.leave(this);
    });
  }

  /** Replaces the group with one segment that lacks the rule's records, once the shard's earlier compactions have ended. */
  erase(group: readonly Segment[], rule: ErasureRule, done: Erasure['done']): void {
    const { log, lock, writer } = this.#parts;
    if (this.#awaitsLock) done(undefined);
    else if (!lock.enter(this)) this.#whenUnlocked(() => this.erase(group, rule, done));
    else {
      const output = this.mayRewrite && isGroupIntact(log, group) ? this.#context.allocate(OUTPUT_BYTES) : null;
      if (output === null) {
        if (!this.#busy) lock.leave(this);
        done(undefined);
        return;
      }
      const plan = { from: log.logStartOffset, segments: group };
      const run: Run = { plan, table: null, erasure: { rule, done }, output, to: plan.from, ...INITIAL_PROGRESS };
      this.#busy = true;
      writer.snapshot((written) => {
        if (written) this.#writeGroup(run, group, () => this.#end(run));
        else this.#failed(run, 'failed to write the producer snapshot', null);
      });
    }
  }

  /** Filters one piece without writing it. Calls back with the result and the next offset, or with null after a failure. */
  tryOut(segment: Segment, offset: Offset, rule: ErasureRule, done: (found: [Filtered, Offset] | null) => void): void {
    const { reader } = this.#parts;
    if (this.#stopped) done(null);
    else
      reader.piece(segment, offset, PIECE_BYTES, (piece) => {
        if (piece === null) return done(null);
        const input = { ...this.#inputOf(piece, [segment]), tombstonesMayGo: false, erasure: rule };
        const next = piece.segmentIndex.entry(piece.plan.to - 1).next;
        this.#context.run('filterSegment', input, (error, result) =>
          resume(() => {
            piece.arenaRef.release();
            const filtered = result as Filtered;
            if (error !== null || this.#noteDamage(filtered.bad, input.entries)) done(null);
            else this.#later(() => done([filtered, next]));
          }),
        );
      });
  }

  #whenUnlocked(then: () => void): void {
    this.#awaitsLock = true;
    this.#context.when<void>(
      (wake) => this.#parts.lock.wait(this, wake),
      () =>
        resume(() => {
          this.#awaitsLock = false;
          then();
        }),
    );
  }

  #plan(): CompactionPlan | null {
    const { log, producers } = this.#parts;
    if (!this.mayRewrite) return null;
    const now = this.#context.time.retentionTime(
      Math.max(log.settings.tombstoneRetentionMs, log.settings.compactionLagMsMin),
    );
    return planCompaction(log, producers.transactions.stable(log.highWatermark), now);
  }

  #end(run: Run | null): void {
    run?.table?.release();
    run?.output.release();
    this.#busy = false;
    this.#parts.lock.leave(this);
    run?.erasure?.done(run.erasure.replacement);
  }

  #failed(run: Run | null, what: string, error: DiskError | string | null): void {
    const { partition } = this.#parts.log;
    const reason = typeof error === 'string' ? error : (error?.message ?? '');
    this.#context.log.warn({ partition, error: reason }, `compaction postponed: ${what}`);
    this.#end(run);
  }

  /** Persists producer state first, because recovery cannot rebuild it from batches that compaction removed. */
  #snapshot(plan: CompactionPlan): void {
    this.#parts.writer.snapshot((written) => {
      if (!written) this.#failed(null, 'failed to write the producer snapshot', null);
      else this.#begin(plan);
    });
  }

  #begin(plan: CompactionPlan): void {
    const dirtyOffsets = Math.max(0, endOf(plan) - plan.from);
    const table = this.#allocateTable(
      floorBlock(Math.min(this.#parts.lock.tableBytesMax, TABLE_BYTES_MIN + bytesForKeys(dirtyOffsets))),
    );
    const output = table === null ? null : this.#context.allocate(OUTPUT_BYTES);
    if (table === null || output === null) {
      table?.release();
      this.#failed(null, 'not enough free memory', null);
      return;
    }
    table.bytes.fill(0);
    this.#buildOffsetMap({ plan, table, output, to: plan.from, ...INITIAL_PROGRESS });
  }

  #allocateTable(bytes: number): ArenaRef | null {
    // A smaller map is better than one that leaves no room for the pieces and the output.
    const arenaRef = this.#context.allocate(bytes, bytes > TABLE_BYTES_MIN ? 2 * PIECE_BYTES + OUTPUT_BYTES : 0);
    return arenaRef !== null || bytes <= TABLE_BYTES_MIN
      ? arenaRef
      : this.#allocateTable(Math.max(TABLE_BYTES_MIN, floorBlock(bytes / 2)));
  }

  // ---- building the offset map

  #buildOffsetMap(run: Run): void {
    const { log, reader, producers } = this.#parts;
    const segment = run.plan.segments.find(({ end }) => end > run.to);
    if (this.#stopped) this.#end(run);
    else if (segment === undefined) this.#rewrite(run);
    else if (hasDamage(log, segment) || producers.transactions.unresolvedIn(segment.base, segment.end)) {
      run.to = segment.end;
      this.#buildOffsetMap(run);
    } else
      reader.piece(segment, Math.max(run.to, segment.base) as Offset, PIECE_BYTES, (piece) => {
        if (piece === null) this.#failed(run, `segment ${segment.base} could not be read`, null);
        else this.#mapPiece(run, piece);
      });
  }

  #abortedIn({ from, to }: Piece['plan'], segmentIndex: Piece['segmentIndex']): readonly AbortedRange[] {
    return this.#parts.producers.transactions.abortedRanges(
      segmentIndex.entry(from).base,
      segmentIndex.entry(to - 1).next,
    );
  }

  #mapPiece(run: Run, { segmentIndex, plan, bytes, arenaRef }: Piece): void {
    const entries = segmentIndex.bytes.slice(plan.from * ENTRY_BYTES, plan.to * ENTRY_BYTES);
    const end = segmentIndex.entry(plan.to - 1).next;
    const piece: KeysPiece = {
      entries,
      bytes,
      table: run.table?.bytes ?? NO_TABLE,
      count: run.keys,
      from: run.to,
      aborted: this.#abortedIn(plan, segmentIndex),
    };
    this.#context.run('noteSegmentKeys', piece, (error, result) =>
      resume(() => {
        arenaRef.release();
        if (error !== null) this.#failed(run, 'failed to build the offset map', error);
        else this.#onMapped(run, result as KeysNoted, entries, end);
      }),
    );
  }

  #onMapped(run: Run, { bad, count, to }: KeysNoted, entries: Uint8Array, end: Offset): void {
    if (this.#foundDamage(run, bad, entries)) return;
    run.keys = count;
    run.to = to;
    // The map is full; the next run handles the remaining records.
    if (to < end) this.#rewrite(run);
    else this.#later(() => this.#buildOffsetMap(run));
  }

  #foundDamage(run: Run, bad: readonly number[], entries: Uint8Array): boolean {
    if (this.#noteDamage(bad, entries)) this.#failed(run, 'records are damaged', null);
    return bad.length > 0;
  }

  #noteDamage(bad: readonly number[], entries: Uint8Array): boolean {
    for (const index of bad)
      this.#parts.reader.noteDamage(entries, index, 'compaction found that the segment does not match its index');
    return bad.length > 0;
  }

  #later(run: () => void, ms = PAUSE_MS): void {
    this.#context.after(ms, run);
  }

  // ---- rewriting segments

  #rewrite(run: Run): void {
    this.#nextGroup(run, groupsOf(this.#parts.log, run.plan.segments, run.to));
  }

  #nextGroup(run: Run, groups: readonly (readonly Segment[])[]): void {
    const [group, ...others] = groups;
    const { log, flushing } = this.#parts;
    if (this.#stopped) this.#end(run);
    else if (group === undefined) {
      const { partition } = log;
      const { bytesBefore, bytesAfter, keys, to } = run;
      log.cleanedTo = run.to;
      flushing.manifestDue();
      this.#context.log.info({ partition, to, keys, bytesBefore, bytesAfter }, 'a partition was compacted');
      this.#end(run);
      if (to < endOf(run.plan)) this.#later(() => this.runIfDue(), NEXT_PASS_MS);
    } else this.#writeGroup(run, group, () => this.#nextGroup(run, others));
  }

  #writeGroup(run: Run, group: readonly Segment[], done: () => void): void {
    const { partition } = this.#parts.log;
    const generation = generationOf(group);
    const base = (group[0] as Segment).base;
    const output = new SegmentOutput(this.#context, { partition, base, generation }, run.output);
    const counts = { entries: 0, maxTimestamp: -1, tombstonesUntil: -1, removed: 0, purged: false, markers: [] };
    const rewriting: Rewriting = { run, group, generation, output, ...counts };
    output.begin((error) => {
      if (error !== null) this.#abort(rewriting, 'a segment could not be created', error);
      else this.#nextPiece(rewriting, base, done);
    });
  }

  #abort({ run, output }: Rewriting, what: string, error: DiskError | string | null): void {
    output.discard(() => (this.#stopped ? this.#end(run) : this.#failed(run, what, error)));
  }

  #nextPiece(rewriting: Rewriting, offset: Offset, done: () => void): void {
    const { group } = rewriting;
    const { log, reader } = this.#parts;
    const segment = group.find(({ end }) => end > offset);
    if (this.#stopped || !isGroupIntact(log, group)) this.#abort(rewriting, 'its segments were deleted', null);
    else if (segment === undefined) this.#finish(rewriting, done);
    else
      reader.piece(segment, offset, PIECE_BYTES, (piece) => {
        if (piece === null) this.#abort(rewriting, `segment ${segment.base} could not be read`, null);
        else this.#filter(rewriting, piece, done);
      });
  }

  /** The pool call's input for the first piece of a run that has no table. */
  #inputOf({ segmentIndex, plan, bytes }: Piece, group: readonly Segment[]): FilterPiece {
    const { log, producers } = this.#parts;
    const { partition, settings } = log;
    const end = (group.at(-1) as Segment).end;
    const entries = segmentIndex.bytes.slice(plan.from * ENTRY_BYTES, plan.to * ENTRY_BYTES);
    const next = segmentIndex.entry(plan.to - 1).next;
    return {
      entries,
      bytes,
      table: NO_TABLE,
      aborted: this.#abortedIn(plan, segmentIndex),
      partition,
      segment: (group[0] as Segment).base,
      position: 0,
      end,
      now: this.#context.now(),
      expiryTime: this.#context.time.expiryTime(settings.tombstoneRetentionMs),
      tombstoneRetentionMs: settings.tombstoneRetentionMs,
      tombstonesMayGo: !hasDamageBefore(log, end),
      open: [],
      afterUndecodable: false,
      last: producers.latestBatchOffsets(segmentIndex.entry(plan.from).base, next),
    };
  }

  #filter(rewriting: Rewriting, read: Piece, done: () => void): void {
    const { run, group, output } = rewriting;
    const next = read.segmentIndex.entry(read.plan.to - 1).next;
    const piece: FilterPiece = {
      ...this.#inputOf(read, group),
      table: run.table?.bytes ?? NO_TABLE,
      position: output.bytes,
      open: run.open,
      afterUndecodable: run.sealed,
      ...(run.erasure && { tombstonesMayGo: false, erasure: run.erasure.rule }),
    };
    this.#context.run('filterSegment', piece, (error, result) =>
      resume(() => {
        read.arenaRef.release();
        const filtered = result as Filtered;
        if (error !== null) this.#abort(rewriting, 'a segment could not be filtered', error);
        else if (filtered.bad.length > 0) output.discard(() => this.#foundDamage(run, filtered.bad, piece.entries));
        else this.#add(rewriting, filtered, () => this.#later(() => this.#nextPiece(rewriting, next, done)));
      }),
    );
  }

  #add(rewriting: Rewriting, filtered: Filtered, done: () => void): void {
    rewriting.entries += filtered.entries.length / ENTRY_BYTES;
    rewriting.maxTimestamp = Math.max(rewriting.maxTimestamp, filtered.maxTimestamp);
    rewriting.removed += filtered.removed;
    rewriting.purged ||= filtered.purged;
    rewriting.markers.push(...filtered.markers);
    rewriting.run.open = filtered.open;
    rewriting.run.sealed = filtered.afterUndecodable;
    const times = [rewriting.tombstonesUntil, filtered.tombstonesUntil].filter((time) => time >= 0);
    rewriting.tombstonesUntil = times.length === 0 ? -1 : Math.min(...times);
    rewriting.output.add(filtered.bytes, filtered.entries, (error) => {
      if (error === null) done();
      else this.#abort(rewriting, 'a segment could not be written', error);
    });
  }

  #finish(rewriting: Rewriting, done: () => void): void {
    const { run, group, output, removed, tombstonesUntil } = rewriting;
    const before = group.reduce((sum, { bytes }) => sum + bytes, 0);
    run.bytesBefore += before;
    // Keep the original segment if nothing changed.
    if (group.length === 1 && removed === 0 && tombstonesUntil === group[0]?.tombstonesUntil) {
      run.bytesAfter += before;
      output.discard(done);
      return;
    }
    output.finish((error) => {
      if (error !== null) this.#abort(rewriting, 'a segment could not be written', error);
      else this.#forgetMarkers(rewriting, () => this.#replace(rewriting, done));
    });
  }

  /**
   * A consumer that is told about an aborted transaction waits for its marker. The transaction must therefore be
   * durably removed from the aborted list before the marker is deleted.
   */
  #forgetMarkers(rewriting: Rewriting, then: () => void): void {
    const { producers, writer } = this.#parts;
    if (rewriting.markers.length === 0) {
      then();
      return;
    }
    producers.transactions.forget(rewriting.markers);
    writer.snapshot((written) => {
      if (written) then();
      else this.#abort(rewriting, 'failed to write the producer snapshot', null);
    }, true);
  }

  #replace(rewriting: Rewriting, done: () => void): void {
    const { log, forget } = this.#parts;
    const { run, group, output, generation, entries, maxTimestamp, tombstonesUntil } = rewriting;
    if (this.#stopped || !isGroupIntact(log, group)) {
      this.#abort(rewriting, 'its segments were deleted', null);
      return;
    }
    const { bytes } = output;
    run.bytesAfter += bytes;
    if (rewriting.purged) {
      // Even a purge below `purgedTo` raises it, so that a replica with an unfinished copy starts over.
      const raised = Math.min(log.purgedTo + 1, log.highWatermark);
      log.purgedTo = Math.max(log.purgedTo, raised, (group.at(-1) as Segment).end) as Offset;
    }
    const replacement = replaceGroup(log, group, { generation, bytes, entries, maxTimestamp, tombstonesUntil });
    if (run.erasure !== undefined) run.erasure.replacement = replacement;
    forget(group);
    done();
  }
}
