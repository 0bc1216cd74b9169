/**
 * Reads the records that are to be routed, in order, from one partition or from all partitions of an ordered topic.
 * The lowest of the partitions' next records comes first (src/core/delivery/order.ts). A partition that has no next record
 * may still owe an earlier one. Usually the topic sequence number rules that out; otherwise the partition is asked for
 * its end.
 */

import { assert } from '../../src/base/assert.ts';
import { isSameLife, type Position, precedes } from '../../src/core/delivery/order.ts';
import { indexIn, type Span } from '../../src/core/delivery/record-cache.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { StoredMessage, TopicSequence } from '../../src/model/message.ts';
import type { Waiter } from '../delivery/record-reader.ts';
import type { Routing } from './roles.ts';
import type { Selected } from './selections.ts';

/** What the order needs of a partition's next record. It is kept because the cache may not hold all of them at once. */
interface Head extends Position {
  readonly log: PartitionId;
  /** The records below `next` were known to be committed when the cache's count of reads was `readAt`. */
  readonly next: number;
  readonly readAt: number;
  /** A topic sequence number that was issued after the record was published. */
  readonly later: TopicSequence | null;
}

/** What the router shares with its sources. */
export interface Schedule {
  /** A source adds itself when it may have more to read. */
  readonly readable: Set<Source>;
  /** The offsets at which an extension has stopped routing. */
  readonly limits: ReadonlyMap<PartitionId, number>;
  /** The offset up to which the span may be routed. If that is not past its next record, the source is woken later. */
  screenedTo(span: Span, source: Source): number;
}

/** Routes a message, and returns false to stop after it. */
type Visit = (message: StoredMessage) => boolean;

const UNLIMITED = Number.POSITIVE_INFINITY;

export class Source implements Waiter {
  readonly logs: readonly PartitionId[];
  readonly recordsWanted = UNLIMITED;
  /** The last call of {@link read} left no read in flight. */
  isAtEnd = false;
  readonly #engine: Routing;
  readonly #schedule: Schedule;
  readonly #heads = new Map<PartitionId, Head>();
  /** The first head that had a topic sequence number from the sequencer's present life. */
  #life: { readonly topicSequence: TopicSequence; readonly readAt: number } | null = null;
  /** Of the span that was looked up last: the offset from which a selection replaces it. */
  #spanEnd = UNLIMITED;

  constructor(engine: Routing, logs: readonly PartitionId[], schedule: Schedule) {
    this.#engine = engine;
    this.logs = logs;
    this.#schedule = schedule;
  }

  wake(): void {
    this.#schedule.readable.add(this);
  }

  /** Call after a log's routed offset or limit has changed. */
  reset(): void {
    this.#heads.clear();
    this.wake();
  }

  read(visit: Visit): void {
    const { logs } = this;
    const first = logs[0] as PartitionId;
    this.isAtEnd = true;
    // The topic has gained partitions. The router replaces this source when it learns of them.
    if (this.#engine.reader.widthOf(first) > logs.length) return;
    if (logs.length > 1) this.#merge(visit);
    else
      for (let span = this.#spanOf(first); span !== null && this.#run(span, span.next, null, visit); )
        span = this.#spanOf(first);
  }

  #merge(visit: Visit): void {
    for (;;) {
      let lowest: Head | null = null;
      let rival: Head | null = null;
      for (const log of this.logs) {
        const head = this.#heads.get(log) ?? this.#findHead(log);
        if (head === null) continue;
        if (lowest === null || precedes(head, lowest)) {
          rival = lowest;
          lowest = head;
        } else if (rival === null || precedes(head, rival)) rival = head;
      }
      if (lowest === null || !this.#areOthersRouted(lowest)) return;
      const span = this.#spanOf(lowest.log);
      if (span === null && this.#heads.has(lowest.log) && !this.#engine.reader.isAbsent(lowest.log)) return;
      const isCurrent = this.#heads.delete(lowest.log);
      if (span !== null && isCurrent && !this.#run(span, lowest.next, rival, visit)) return;
    }
  }

  #findHead(log: PartitionId): Head | null {
    const span = this.#spanOf(log);
    if (span === null) return null;
    const logOffset = this.#routed(log);
    const { partition, topicSequence } = span.messages[indexIn(span, logOffset)] as StoredMessage;
    const head = {
      log,
      partition,
      logOffset,
      topicSequence,
      next: span.next,
      readAt: span.readAt,
      later: topicSequence ?? span.topicSequence,
    };
    this.#heads.set(log, head);
    return head;
  }

  /** Whether the partitions without a head have no record left that was confirmed before `head` was published. */
  #areOthersRouted(head: Head): boolean {
    const { reader } = this.#engine;
    let areRouted = true;
    for (let index = 0; index < this.logs.length; index++) {
      const log = this.logs[index] as PartitionId;
      if (!this.#heads.has(log) && !this.#isRouted(log, index, head) && !reader.isAbsent(log)) areRouted = false;
    }
    return areRouted;
  }

  #isRouted(log: PartitionId, index: number, { later, readAt }: Head): boolean {
    const { reader } = this.#engine;
    const routed = this.#routed(log);
    const limit = this.#limitOf(log);
    if (limit !== UNLIMITED) return routed >= limit;
    // The sequencer knows only what was reported in its present life. One answer of the partition covers the time before.
    const isCovered = later?.ends.length === this.logs.length && routed >= (later.ends[index] as number);
    const end =
      isCovered && index === 0 ? 0 : reader.endSince(log, isCovered ? this.#lifeOf(later, readAt) : readAt, this);
    // A record that is not confirmed yet may have been delivered elsewhere, and have caused this one.
    return end !== null && this.#hasReached(log, end) && !(isCovered && this.#isReading(log, routed));
  }

  #hasReached(log: PartitionId, offset: number): boolean {
    this.#engine.selections.demand(log, offset);
    return this.#routed(log) >= offset;
  }

  /** Whether records may be on their way from a log. That is not assumed while it is being asked whether it is there. */
  #isReading(log: PartitionId, offset: number): boolean {
    return this.#lookup(log, offset) === 'loading' && !this.#engine.reader.isQueried(log);
  }

  #lookup(log: PartitionId, offset: number): Exclude<Selected, number> {
    const { reader, selections, init } = this.#engine;
    const selected = selections.find(log, offset, this);
    this.#spanEnd = typeof selected === 'number' ? selected : UNLIMITED;
    if (typeof selected !== 'number') return selected;
    const found = reader.lookup(log, offset, this);
    return typeof found === 'string' || 'next' in found ? found : (init.recordCache.spanAt(log, offset) as Span);
  }

  /** When the first topic sequence number from this life of the sequencer was read. */
  #lifeOf(topicSequence: TopicSequence, readAt: number): number {
    if (this.#life === null || !isSameLife(this.#life.topicSequence, topicSequence))
      this.#life = { topicSequence, readAt };
    return this.#life.readAt;
  }

  /** Skips gaps, and returns the span that has the log's next record. After null, the source is woken. */
  #spanOf(log: PartitionId): Span | null {
    const { init, client } = this.#engine;
    const limit = this.#limitOf(log);
    for (let offset = this.#routed(log); offset < limit; offset = this.#routed(log)) {
      const found = this.#lookup(log, offset);
      if (found === 'loading') this.isAtEnd = false;
      if (typeof found === 'string') return null;
      if ('messages' in found) return found;
      const next = Math.min(found.next, limit);
      if (found.lost) client.context.count('queue_messages.dropped', next - offset);
      else init.auditSkipped?.(this.#engine, log, offset, next);
      this.#heads.delete(log);
      this.#advance(log, next);
    }
    return null;
  }

  /** Visits the records below `next` that share a topic sequence number and do not follow `rival`. Returns false if `visit` stopped it. */
  #run(span: Span, next: number, rival: Head | null, visit: Visit): boolean {
    const { log, messages } = span;
    const screened = this.#schedule.screenedTo(span, this);
    const routed = this.#routed(log);
    if (screened <= routed) return false;
    const end = Math.min(next, span.next, this.#limitOf(log), screened, this.#spanEnd);
    let index = indexIn(span, routed);
    let message = messages[index] as StoredMessage;
    assert(message.logOffset === routed, 'routing must continue at the routed offset');
    this.#engine.isRouting = true;
    let goesOn = visit(message);
    for (let following = messages[++index]; goesOn && following !== undefined; following = messages[++index]) {
      if (following.logOffset >= end || following.topicSequence !== message.topicSequence) break;
      if (rival !== null && precedes(rival, following)) break;
      this.#engine.init.auditSkipped?.(this.#engine, log, message.logOffset + 1, following.logOffset);
      message = following;
      goesOn = visit(message);
    }
    if (index >= messages.length) span.isPassed = true;
    this.#advance(log, message.logOffset + 1);
    this.#engine.isRouting = false;
    if (!goesOn) this.wake();
    return goesOn;
  }

  #limitOf(log: PartitionId): number {
    const { limits } = this.#schedule;
    if (limits.size === 0) return UNLIMITED;
    return limits.get(log) ?? (limits.has(this.logs[0] as PartitionId) ? 0 : UNLIMITED);
  }

  #routed(log: PartitionId): number {
    return this.#engine.state.routed.get(log) as number;
  }

  #advance(log: PartitionId, offset: number): void {
    const { routed, changedOffsets } = this.#engine.state;
    assert(offset > this.#routed(log), 'routing must advance');
    this.#engine.checkpoints.routedRecords += offset - this.#routed(log);
    routed.set(log, offset);
    changedOffsets.add(log);
  }
}
