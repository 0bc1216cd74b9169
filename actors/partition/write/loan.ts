/**
 * Lends the end of a cold log to the journal, and takes it back with the batches that were appended meanwhile. While it
 * is lent, the log is behind, and the partition must do nothing but pack.
 */
import type { Address, Context } from '../../../runtime/actor.ts';
import type { RingBatch } from '../../../src/log/journal/batch-ring.ts';
import type { Chunk } from '../../../src/log/partition/chunk.ts';
import { below, catchUp, endOf, mayLend } from '../../../src/log/partition/lending.ts';
import type { Segment } from '../../../src/log/partition/segment.ts';
import type { Offset, TopicId } from '../../../src/model/ids.ts';
import type { JournalFirst } from '../../journal/journal-first.ts';
import type { ShardPacks } from '../../journal/packs/shard-packs.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import type { Parts } from '../parts.ts';

export class EndLoan {
  readonly #context: Context<Continuation>;
  readonly #packs: ShardPacks;
  readonly #parts: Parts;
  /** Null while the partition has its end. */
  #borrower: JournalFirst | null = null;
  #row = 0;

  constructor(context: Context<Continuation>, packs: ShardPacks, parts: Parts) {
    this.#context = context;
    this.#packs = packs;
    this.#parts = parts;
  }

  get isOut(): boolean {
    return this.#borrower !== null;
  }

  /** What the log lacks. */
  get behind(): { readonly messages: number; readonly bytes: number } {
    const ends = this.#borrower?.ends;
    if (ends === undefined) return { messages: 0, bytes: 0 };
    return { messages: ends.next(this.#row) - this.#parts.log.logEndOffset, bytes: ends.bytes(this.#row) };
  }

  /** The partition must have no flush or merge to do. */
  lendIfCold(topic: TopicId): void {
    const { log, appends, reads, maintenance, producers } = this.#parts;
    const borrower = this.#packs.journalFirst[this.#context.shard];
    if (borrower === undefined || !appends.isAtRest || !maintenance.compaction.idle || !mayLend(log)) return;
    const end = endOf(log, { topic, isWatched: reads.isWatched, producers });
    this.#row = borrower.lend(log.partition, end, this.#context.self as Address);
    this.#borrower = borrower;
  }

  /**
   * Returns false if there is no memory for the batches. The journal then appends no more of them.
   * @param isUrgent a flush waits for it, which may use the memory that is kept for that.
   */
  takeBack(isUrgent: boolean): boolean {
    const { log, appends } = this.#parts;
    const borrower = this.#living();
    const { ends } = borrower;
    const row = this.#row;
    const batches = ends.batches(row);
    const chunk = batches.length === 0 ? null : this.#chunkFor(ends.bytes(row), isUrgent);
    if (batches.length > 0 && chunk === null) {
      ends.close(row);
      return false;
    }
    if (chunk !== null) this.#catchUp(batches, chunk, ends.durable(row));
    this.#borrower = null;
    appends.inherit(borrower.giveBack(log.partition, row, batches));
    return true;
  }

  #chunkFor(length: number, isUrgent: boolean): Chunk | null {
    const { log } = this.#parts;
    const lease = isUrgent ? (bytes: number) => this.#packs.leaseToFlush(this.#context, bytes) : log.tools.lease;
    return log.chunkFor(log.active as Segment, length, lease) as Chunk | null;
  }

  #catchUp(batches: readonly RingBatch[], chunk: Chunk | null, durable: Offset): void {
    const { log, appends } = this.#parts;
    const segment = log.active as Segment;
    const { end, bytes } = segment;
    catchUp(log, batches, chunk);
    log.journaled(durable, true);
    appends.journaledFirst(segment.end - end, segment.bytes - bytes);
  }

  /** The batches in the ring that may go into a pack. */
  durableBatches(): readonly RingBatch[] {
    const { ends } = this.#living();
    return below(ends.batches(this.#row), ends.durable(this.#row));
  }

  /** Lets the log catch up, without a chunk, with the batches that a pack has now. The end stays lent. */
  skipTo(packedTo: Offset): void {
    const { ends } = this.#living();
    const batches = below(ends.batches(this.#row), packedTo);
    if (batches.length === 0) return;
    this.#catchUp(batches, null, packedTo);
    ends.drop(this.#row, batches);
  }

  /** Ends the loan without its batches, because the topic was deleted or the actor has ended. */
  abandon(): void {
    const borrower = this.#borrower;
    this.#borrower = null;
    if (borrower === null || borrower.isLost) return;
    const { log, appends } = this.#parts;
    // The journal may yet confirm batches that the log will never have.
    log.writeEpoch++;
    appends.inherit(borrower.giveBack(log.partition, this.#row, borrower.ends.batches(this.#row)));
  }

  #living(): JournalFirst {
    if (this.#borrower?.isLost !== false) throw new Error('the journal of this partition terminated');
    return this.#borrower;
  }
}
