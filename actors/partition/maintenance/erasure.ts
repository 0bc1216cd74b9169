/**
 * Erases finished, expired and deleted records from the middle of a log. Each replica does so by itself, in rounds. A
 * round reads a segment only if it is new or the answer about its offsets has changed, and has compaction rewrite it only
 * if it contains such a record. A step that fails is repeated in the next round.
 *
 * No record counts as finished without an answer from its queue. A coordinator reports as needed all offsets that it has
 * not routed yet, and after a log without fsync has lost records, all offsets until it has checked where the previous
 * epoch ended. It reads a spilled page with offsets that are not consecutive to find the needed ones. Each round also
 * looks for leftover files that could not be deleted.
 *
 * The interval between rounds is a sixth of `eraseWithinMs` or, without that setting, a sixth of the age at which
 * finished records are erased by default. The interval is at least 10 s and at most an hour. Some copies of a record
 * take five rounds to leave the disk, which leaves a sixth of the time for the work itself.
 */

import type { Context } from '../../../runtime/actor.ts';
import type { Filtered } from '../../../src/core/log/compaction/cleaner.ts';
import {
  bitsOf,
  byWindow,
  cover,
  type HeldOffsets,
  holdsAll,
  type OffsetRange,
} from '../../../src/core/log/compaction/held-offsets.ts';
import { groupsOf, hasDamage } from '../../../src/core/log/compaction/plan.ts';
import {
  addSurvey,
  type ErasureRule,
  emptySurvey,
  KEEP_ALL,
  type Survey,
} from '../../../src/core/log/compaction/sieve.ts';
import { isSealed, type Segment } from '../../../src/core/log/partition/segment.ts';
import { ageOf, timestampBoundOf } from '../../../src/core/log/partition/segment-age.ts';
import type { Offset } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { adoptionOf } from '../../../src/model/mirror/state.ts';
import {
  type ErasurePolicy,
  erasurePolicyOf,
  type Holders,
  isRoundDue,
  ROUND_MS_MIN,
  roundMsOf,
} from '../../../src/model/topics/erasure.ts';
import { waitsFor } from '../../../src/model/topics/topic.ts';
import { journalAddress, type StorageInit } from '../../journal/contract.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import { runTask, type Task, wait } from '../../messaging/task.ts';
import type { PartitionIdentity } from '../contract.ts';
import type { OwnerGuard } from '../write/owner-guard.ts';
import type { CompactionParts, PartitionCompaction } from './compaction.ts';
import type { HolderQueries } from './holder-queries.ts';

export interface ErasureParts extends Pick<CompactionParts, 'log' | 'flushing' | 'producers'> {
  readonly mirror: OwnerGuard;
  readonly init: StorageInit;
  readonly identity: PartitionIdentity | null;
  readonly compaction: PartitionCompaction;
  readonly queries: HolderQueries;
  /** Advances the log start offset, unless this replica follows another. */
  deleteBefore(offset: Offset): void;
}

interface Knowledge extends Survey {
  /** By window: a checksum of the last answer under which the segment had nothing to erase. */
  readonly checked: Map<string, string>;
}

/** A job's record stays for this many of the shortest rounds, because it lets the queue recognize a repeated `add`. */
const GRACE_CHECKS = 3;
/** Frequent rolls leave small segments. So many neighbours are merged if they fit into this size. */
const MERGED_SEGMENTS_MIN = 8;
const MERGED_BYTES_MAX = 4 * MIB;
/** How long a rewrite waits for the manifest of the previous one. */
const SETTLE_MS = 20;
const SETTLE_CHECKS_MAX = 100;

/** A record with an old timestamp has not expired if it may have been appended recently. */
const ruleFor = (segment: Segment, rule: ErasureRule): ErasureRule => ({
  ...rule,
  since: timestampBoundOf(segment, rule.since),
});

export class PartitionErasure {
  readonly #context: Context<Continuation>;
  readonly #parts: ErasureParts;
  readonly #known = new WeakMap<Segment, Knowledge>();
  /** By window: the first answer of the last complete round. While that stays the same, no page is read again. */
  #probes = new Map<string, string>();
  /** The log end offsets at the latest checks, oldest first. */
  #ends: number[] = Array.from({ length: GRACE_CHECKS + 1 }, () => 0);
  #checks = 0;
  #isRunning = false;
  #policy: ErasurePolicy | null = null;
  #lastRoundAt = 0;
  /** The offset at which the journal was last asked to erase its copies. */
  #journalMark = 0;

  constructor(context: Context<Continuation>, parts: ErasureParts) {
    this.#context = context;
    this.#parts = parts;
    this.#checkLater();
  }

  /** A metadata cache knows no topics while it restarts, so the last policy stays in force. */
  get policy(): ErasurePolicy | null {
    const { log, identity, init } = this.#parts;
    const topic = identity === null ? undefined : init.metadata.topic(identity.topic);
    if (identity === null) {
      const withinMs = init.metadata.eraseWithinMs();
      this.#policy = withinMs === undefined ? null : { withinMs, holders: null, finishedMs: 0, retentionMs: -1 };
    } else if (topic !== undefined)
      this.#policy = erasurePolicyOf(
        init.metadata,
        { ...topic, settings: log.keptSettings ?? topic.settings },
        identity.index,
      );
    log.isErased ||= this.#policy !== null;
    return this.#policy;
  }

  /** The policy depends on other topics and on queue definitions, of whose changes the partition is not told. */
  #checkLater(): void {
    this.#context.after(ROUND_MS_MIN, () => this.#check());
  }

  #check(): void {
    const { policy } = this;
    const now = this.#context.monotonic();
    this.#ends = [...this.#ends.slice(1), this.#parts.log.logEndOffset];
    this.#checkLater();
    if (policy === null || this.#isRunning) return;
    // The first rounds come at once, or frequent restarts would postpone a long bound for ever.
    if (++this.#checks > GRACE_CHECKS + 2 && !isRoundDue(now - this.#lastRoundAt, policy.withinMs ?? policy.finishedMs))
      return;
    this.#lastRoundAt = now;
    this.#isRunning = true;
    runTask(this.#round(policy), () => {
      this.#isRunning = false;
    });
  }

  *#round(policy: ErasurePolicy): Task {
    const { log, compaction, mirror, init } = this.#parts;
    if (policy.withinMs !== undefined) this.#eraseFromJournal(policy.withinMs);
    yield* wait((then) => compaction.sweep(then, policy.withinMs !== undefined));
    if (mirror.isReadOnly || adoptionOf(init.metadata.documents) !== undefined || !(yield* this.#settled())) return;
    const { holders, withinMs, retentionMs } = policy;
    const spares = retentionMs >= 0 && waitsFor(log.settings) === 'work';
    const neededFrom = spares ? yield* this.#parts.queries.lowestOfWork() : Infinity;
    const rule: ErasureRule = {
      begin: withinMs === undefined ? 0 : log.logStartOffset,
      since: retentionMs < 0 ? 0 : this.#context.time.retentionTime(retentionMs) - retentionMs,
      neededFrom,
      held: null,
      ofReports: holders?.ofReports === true,
    };
    const mustRoll = withinMs !== undefined && (yield* this.#mustRoll(holders, rule));
    if (mustRoll && log.active?.entries && !compaction.isStopped) log.roll(log.logEndOffset, this.#context.now());
    for (const segment of this.#candidates(policy, false)) {
      // The owner of an internal log deletes only from its start.
      if (holders === null && segment.base >= rule.begin) break;
      const known = this.#known.get(segment);
      if (
        known === undefined ||
        known.firstOffset < rule.begin ||
        (known.oldestTimestamp < ruleFor(segment, rule).since && known.firstOffset < neededFrom)
      )
        yield* this.#clean(segment, rule);
    }
    if (holders === null) return;
    yield* this.#eraseFinished(policy, holders, rule);
    this.#deleteEmpty();
    const candidates = this.#candidates(policy, false);
    for (const group of groupsOf(log, candidates, log.highWatermark, MERGED_BYTES_MAX))
      if (group.length >= MERGED_SEGMENTS_MIN) yield* this.#rewrite(group, rule);
  }

  /** An internal log has something to erase only once its owner has deleted records. */
  #eraseFromJournal(withinMs: number): void {
    const { log, identity } = this.#parts;
    const mark = identity === null ? log.logStartOffset : log.logEndOffset;
    if (mark === this.#journalMark) return;
    const journal = journalAddress(this.#context.node, this.#context.shard);
    if (this.#context.send(journal, { type: 'erase', withinMs: roundMsOf(withinMs) }) !== 'full')
      this.#journalMark = mark;
  }

  /** Whether the active segment may have a record to erase. Only sealed segments can be read and rewritten. */
  *#mustRoll(holders: Holders | null, { begin, since, neededFrom = Infinity, ofReports }: ErasureRule): Task<boolean> {
    const { active, partition, highWatermark } = this.#parts.log;
    if (active === undefined || active.entries === 0) return false;
    if (ofReports || active.rolled || active.base < begin || (active.openedAt < since && active.base < neededFrom))
      return true;
    if (holders === null) return false;
    for (const range of byWindow({ log: partition, from: active.base, before: highWatermark })) {
      const held = yield* this.#parts.queries.ask(holders, range, false);
      if (held !== null && (held.unread !== 0 || !holdsAll(held))) return true;
    }
    return false;
  }

  /** The leading segments that may be rewritten. */
  #candidates({ finishedMs }: ErasurePolicy, hasGrace: boolean): Segment[] {
    const { log, producers } = this.#parts;
    const now = this.#context.time.retentionTime(finishedMs);
    const end = Math.min(producers.transactions.stable(log.highWatermark), hasGrace ? (this.#ends[0] ?? 0) : Infinity);
    const isLater = (segment: Segment): boolean =>
      segment === log.active ||
      !isSealed(segment) ||
      segment.end > end ||
      (finishedMs > 0 && ageOf(segment, now) <= finishedMs);
    return log.segments.slice(0, log.segments.findIndex(isLater));
  }

  *#eraseFinished(policy: ErasurePolicy, holders: Holders, rule: ErasureRule): Task {
    const candidates = () => this.#candidates(policy, holders.includesOthers && policy.finishedMs === 0);
    const windows = new Map<string, OffsetRange>();
    for (const segment of candidates())
      for (const range of this.#known.get(segment)?.ranges.values() ?? []) cover(windows, range);
    const probes = this.#probes;
    this.#probes = new Map();
    for (const [window, range] of windows) {
      const segments = candidates().filter((segment) => this.#known.get(segment)?.ranges.has(window));
      let held = yield* this.#parts.queries.ask(holders, range, false);
      if (held === null) continue;
      const probe = `${this.#checksumOf(held, range)} ${held.unread} ${segments.length} ${segments.at(-1)?.end}`;
      const isUnchanged = probes.get(window) === probe;
      if (!isUnchanged && held.unread !== 0) held = yield* this.#parts.queries.ask(holders, range, true);
      if (held === null) continue;
      if (isUnchanged || ((yield* this.#cleanAll(segments, window, { ...rule, held })) && held.unread === 0))
        this.#probes.set(window, probe);
    }
  }

  /** Returns false if a segment may still have a finished record of the window. */
  *#cleanAll(segments: readonly Segment[], window: string, rule: ErasureRule & { held: HeldOffsets }): Task<boolean> {
    let isClean = true;
    for (const segment of segments) {
      const checksumFor = (known: Knowledge | undefined): string => {
        const range = known?.ranges.get(window);
        return range === undefined ? '' : this.#checksumOf(rule.held, range);
      };
      const before = this.#known.get(segment);
      if (before?.checked.get(window) === checksumFor(before)) continue;
      const after = yield* this.#clean(segment, rule);
      after?.checked.set(window, checksumFor(after));
      isClean &&= after !== undefined;
    }
    return isClean;
  }

  #checksumOf(held: HeldOffsets, range: OffsetRange): string {
    return `${range.from} ${(range.from - held.from) % 8} ${this.#parts.log.tools.crc32c(bitsOf(held, range))}`;
  }

  /** Rewrites the segment if the rule erases any of its records. Describes what is left, unless a step has failed. */
  *#clean(segment: Segment, ofRound: ErasureRule): Task<Knowledge | undefined> {
    const rule = ruleFor(segment, ofRound);
    const found = yield* this.#scan(segment, rule);
    if (found === null) return undefined;
    const result = found.removed === 0 ? segment : yield* this.#rewrite([segment], rule);
    if (result === undefined) return undefined;
    const known = { ...found.survey, checked: new Map(this.#known.get(segment)?.checked) };
    this.#known.set(result, known);
    return known;
  }

  /** Applies the rule without writing anything. */
  *#scan(segment: Segment, rule: ErasureRule): Task<{ survey: Survey; removed: number } | null> {
    const { log, compaction } = this.#parts;
    const found = { survey: emptySurvey(), removed: 0 };
    for (let offset = segment.base; offset < segment.end; ) {
      if (!log.segments.includes(segment) || hasDamage(log, segment)) return null;
      const piece = yield* wait<[Filtered, Offset] | null>((then) => compaction.tryOut(segment, offset, rule, then));
      if (piece?.[0].survey === undefined) return null;
      addSurvey(found.survey, piece[0].survey);
      found.removed += piece[0].removed;
      offset = piece[1];
    }
    return found;
  }

  /** Returns the replacement, or undefined if the group has stayed. */
  *#rewrite(group: readonly Segment[], rule: ErasureRule): Task<Segment | undefined> {
    const { compaction } = this.#parts;
    if (!(yield* this.#settled())) return undefined;
    const mergesOnly = group.length > 1;
    return yield* wait<Segment | undefined>((then) => compaction.erase(group, mergesOnly ? KEEP_ALL : rule, then));
  }

  *#settled(): Task<boolean> {
    const { compaction, flushing } = this.#parts;
    for (let checks = 0; !flushing.settled && checks < SETTLE_CHECKS_MAX; checks++)
      yield* wait((then) => this.#context.after(SETTLE_MS, then));
    return compaction.mayRewrite;
  }

  #deleteEmpty(): void {
    const { log, compaction } = this.#parts;
    const isEmpty = (segment: Segment): boolean =>
      segment.generation > 0 && this.#known.get(segment)?.firstOffset === Infinity;
    const first = log.segments.find((segment) => !isEmpty(segment));
    if (first !== undefined && first.base > log.logStartOffset && !compaction.isStopped)
      this.#parts.deleteBefore(first.base);
  }
}
