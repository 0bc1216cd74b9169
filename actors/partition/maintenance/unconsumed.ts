/**
 * Retention that waits for consumers. Before a segment is deleted, the coordinators of those consumers are asked for the
 * lowest offset that they need. A missing answer keeps everything.
 */

import type { Address, Context } from '../../../runtime/actor.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import { boundaryKeeping, expiredBefore, rollToReclaim } from '../../../src/core/log/partition/retention.ts';
import { ageOf } from '../../../src/core/log/partition/segment-age.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { hasPresetLimit } from '../../../src/model/mqtt/mapping.ts';
import { HOLDERS_MAX, type Holder } from '../../../src/model/topics/holders.ts';
import { type TopicSettings, waitsFor } from '../../../src/model/topics/topic.ts';
import { queueLogsInUse } from '../../delivery/in-use.ts';
import { coordinatorsOf, needsOf } from '../../delivery/work.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import type { RetentionAnswer, RetentionQuery } from '../../queue-coordinator/contract.ts';
import type { PartitionIdentity } from '../contract.ts';
import { PopGroups } from './pop-groups.ts';

export interface UnconsumedOwner {
  readonly log: PartitionLog;
  readonly identity: PartitionIdentity | null;
  readonly metadata: ShardMetadata;
  /** The offset below which a shortened retention hides records, once they are consumed. */
  expiredTo(): number;
  /** Nothing may be deleted, for example because a mirror writes the log, whose consumers are still at the source. */
  isKept(): boolean;
  deleteBefore(offset: number): void;
}

interface Round {
  readonly query: RetentionQuery;
  readonly expired: number;
  /** The log's settings, and the offset below which a shortened retention would hide records, when it began. */
  readonly settings: TopicSettings;
  readonly hiddenTo: number;
  /** Consumed records go although they have not expired. */
  readonly isEarly: boolean;
  /** The answers may then lack consumers that have arrived since, as in a promotion. */
  readonly wasKept: boolean;
  readonly coordinators: number;
  readonly answers: RetentionAnswer[];
}

/** The pause between rounds. Producers can exceed `unconsumedBytesMax` for this long. */
const ROUND_INTERVAL_MS = 500;
const ROUND_TIMEOUT_MS = 5_000;
/** From this fraction of `unconsumedBytesMax` on, rounds run continuously and sparse records are relocated. */
const NEAR_LIMIT = 0.75;
const EARLY_SEGMENTS = 2;
const AGES_MAX = 100;

export class UnconsumedRetention {
  /** Some of the consumers that needed expired records in the last round. */
  holders: readonly Holder[] = [];
  /** The size of the expired records that they keep. */
  heldBytes = 0;
  readonly #context: Context<Continuation>;
  readonly #owner: UnconsumedOwner;
  readonly #popGroups = new PopGroups();
  #round: Round | null = null;
  #rounds = 0;
  #pausing = false;
  #requested = false;
  #isEarly = false;
  #isForced = false;
  #rollsAnySize = false;
  #guestBytesMax = Number.POSITIVE_INFINITY;
  /** The results of the last complete round. */
  #lowest = 0;
  #counted = 0;
  #overLimit = false;

  constructor(context: Context<Continuation>, owner: UnconsumedOwner) {
    this.#context = context;
    this.#owner = owner;
  }

  /** Set while new records must be refused. */
  get refusal(): Fault | null {
    if (!this.#overLimit) return null;
    const { keepUnconsumed, unconsumedOverflow } = this.#owner.log.settings;
    if (!keepUnconsumed || unconsumedOverflow === 'drop-oldest' || this.#bytesFrom(this.#counted) <= this.#bytesMax)
      return null;
    return fault(
      'QUEUE_FULL',
      `the partition has more unconsumed records than unconsumedBytesMax allows (${this.#bytesMax} bytes)`,
    );
  }

  /** No consumer needed a record below this offset in the last round. */
  get neededFrom(): number {
    return this.#lowest;
  }

  /** Asks for a round if any segment has expired, or in any case if `isForced`. */
  request(isForced = false): void {
    this.#requested = true;
    this.#isForced ||= isForced;
  }

  /**
   * Asks for a round that deletes all consumed records, whatever their age.
   * @param guestBytesMax the backlog that the guests of the topic's app may keep, if the topic drops its oldest records.
   */
  requestEarly(rollsAnySize = false, guestBytesMax = Number.POSITIVE_INFINITY): void {
    this.#guestBytesMax = guestBytesMax;
    this.#rollsAnySize = rollsAnySize;
    this.#requested = true;
    this.#isEarly = true;
  }

  /** Runs on the leader after each turn. */
  advance(): void {
    if (this.#round !== null || this.#pausing || !this.#owner.metadata.loaded) return;
    const { log } = this.#owner;
    const nearLimit = this.#bytesFrom(this.#counted) > NEAR_LIMIT * this.#bytesMax;
    if (!nearLimit && !this.#requested) return;
    this.#requested = false;
    const expired = expiredBefore(log, (limitMs) => this.#context.time.retentionTime(limitMs));
    const hidden = this.#owner.expiredTo();
    if (nearLimit || this.#isEarly || this.#isForced || expired > log.logStartOffset || hidden > log.readableFrom)
      this.#begin(Math.max(expired, hidden), nearLimit, this.#isEarly);
    else this.holders = [];
    this.#isEarly = false;
    this.#isForced = false;
  }

  answered(answer: RetentionAnswer): void {
    const round = this.#round;
    if (round?.query.request !== answer.request) return;
    this.#popGroups.answered(answer);
    if (round.answers.push(answer) === round.coordinators) this.#finish(round);
  }

  #finish(round: Round): void {
    const { log, metadata } = this.#owner;
    this.#round = null;
    // The retention may have been raised meanwhile, as by an undo, which the log's settings learn of last.
    const isOutdated = round.settings !== log.settings || round.hiddenTo > this.#owner.expiredTo();
    if (this.#popGroups.hasLostQueue || isOutdated || (round.wasKept && !this.#owner.isKept())) {
      this.request();
      return;
    }
    const { end, dropBefore } = round.query;
    const needs = needsOf(metadata, round.query, round.answers);
    const lowest =
      needs.unstarted.length > 0
        ? Math.min(round.query.sparesWork ? 0 : dropBefore, ...round.answers.map((one) => one.lowest))
        : needs.lowest;
    this.#lowest = lowest;
    this.#counted = Math.min(
      needs.unstarted.length > 0 ? lowest : end,
      ...round.answers.map((one) => one.counted ?? one.lowest),
    );
    this.#overLimit = this.#bytesFrom(this.#counted) - this.#bytesFrom(end) > this.#bytesMax;
    this.#owner.deleteBefore(Math.min(lowest, round.isEarly ? end : Math.max(round.expired, dropBefore)));
    this.heldBytes = Math.max(0, Math.round(this.#bytesFrom(0) - this.#bytesFrom(round.expired)));
    this.holders = this.heldBytes > 0 && !round.wasKept ? needs.holders.slice(0, HOLDERS_MAX) : [];
    // Only sealed segments are offered for relocation, so one forgotten message would pin an active one among the first.
    const unneededTo = log.segments.length <= EARLY_SEGMENTS ? log.logEndOffset : lowest;
    if (round.isEarly)
      rollToReclaim(log, unneededTo, this.#context.now(), this.#rollsAnySize && lowest > (log.active?.base ?? 0));
    this.#pausing = true;
    this.#context.after(ROUND_INTERVAL_MS, () => {
      this.#pausing = false;
    });
  }

  #begin(expired: number, nearLimit: boolean, isEarly: boolean): void {
    const { log, identity, metadata } = this.#owner;
    const queueLogs = queueLogsInUse(metadata);
    const usual = Math.max(expired, nearLimit ? boundaryKeeping(log, this.#bytesMax / 4) : 0);
    // Relocation needs space before it frees any. So an early round offers only two segments, of which all coordinators
    // together may copy half.
    const early = isEarly && identity !== null ? ((log.segments[EARLY_SEGMENTS] ?? log.active)?.base ?? 0) : 0;
    const before = Math.max(usual, early);
    const shares = early > usual ? Math.max(1, queueLogs.length) : 1;
    const consumers = waitsFor(log.settings);
    const mayDrop = consumers === 'all' && log.settings.unconsumedOverflow === 'drop-oldest';
    const guestsDropBefore = mayDrop && isEarly ? boundaryKeeping(log, this.#guestBytesMax) : 0;
    const query: RetentionQuery = {
      type: 'retentionQuery',
      request: ++this.#rounds,
      log: log.partition,
      identity,
      begin: log.firstOffset,
      keptFrom: log.keptFrom,
      end: log.highWatermark,
      before,
      expiredBytes: (this.#bytesFrom(this.#lowest) - this.#bytesFrom(before)) / shares,
      ages: this.#agesBefore(expired),
      dropBefore: mayDrop && this.#overLimit ? boundaryKeeping(log, this.#bytesMax) : 0,
      popGroups: this.#popGroups.beginRound(),
      isWorkOnly: consumers !== 'all',
      ...(mayDrop && hasPresetLimit(log.settings) && { sparesWork: true }),
      ...(guestsDropBefore > 0 && { guestsDropBefore }),
    };
    const coordinators = coordinatorsOf(metadata, identity === null ? 'none' : consumers);
    const wasKept = this.#owner.isKept();
    const rules = { settings: log.settings, hiddenTo: this.#owner.expiredTo() };
    this.#round = { query, expired, ...rules, isEarly, wasKept, coordinators: coordinators.length, answers: [] };
    if (coordinators.length === 0 && identity !== null) return void this.#finish(this.#round);
    for (const coordinator of coordinators) this.#context.send(coordinator as Address<RetentionQuery>, query);
    this.#context.after(ROUND_TIMEOUT_MS, () => {
      if (this.#round?.query !== query) return;
      this.#round = null;
      this.#requested = true;
    });
  }

  #agesBefore(offset: number): [number, number][] {
    const { segments, settings } = this.#owner.log;
    const now = this.#context.time.retentionTime(Math.max(0, settings.retentionMs));
    let ageMs = Number.POSITIVE_INFINITY;
    return segments.slice(0, AGES_MAX).flatMap((segment) => {
      ageMs = Math.min(ageMs, ageOf(segment, now));
      return segment.end <= offset ? [[segment.end, ageMs]] : [];
    });
  }

  get #bytesMax(): number {
    const { keepUnconsumed, unconsumedBytesMax = -1 } = this.#owner.log.settings;
    return !keepUnconsumed || unconsumedBytesMax < 0 ? Number.POSITIVE_INFINITY : unconsumedBytesMax;
  }

  /** Assumes that the records of a segment have equal sizes. */
  #bytesFrom(offset: number): number {
    let total = 0;
    const { segments, hiddenTo } = this.#owner.log;
    const from = Math.max(offset, hiddenTo);
    for (const { base, end, bytes } of segments)
      if (end > from) total += from <= base ? bytes : (bytes * (end - from)) / (end - base);
    return total;
  }
}
