/**
 * Makes one pack: offers it to the partitions of the retired journal files, writes their extents, and tells them once
 * those are durable. Only then does each partition release its batches in the journal. One that has restarted meanwhile
 * may not know of the pack, so the journal must not do that by itself.
 */
import type { Address, Context } from '../../../runtime/actor.ts';
import type { Crc32c } from '../../../src/base/crc.ts';
import type { Pack } from '../../../src/core/log/journal/pack-set.ts';
import type { Offset, PartitionId } from '../../../src/model/ids.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import { type JournalRequest, type JournalResponse, journalClient } from '../contract.ts';
import { ScatterGather } from './scatter-gather.ts';
import { PackWriter } from './writer.ts';

/** Partitions that are asked at a time, so that appends are served in between. */
const ASKED_MAX = 1_024;

export interface RoundPlan {
  readonly partitions: readonly PartitionId[];
  readonly sequence: number;
  readonly buffer: Uint8Array;
  readonly crc32c: Crc32c;
  /** The tail cache that each partition may keep. */
  keepBytes(): number;
  /** Called when the pack is durable, before any partition learns of it. */
  written(pack: Pack): void;
  /** @param isComplete all partitions were offered the pack. */
  done(isComplete: boolean): void;
}

export class PackRound {
  readonly #context: Context<Continuation>;
  readonly #plan: RoundPlan;
  /** Null once the pack takes no more extents. */
  #writer: PackWriter | null;
  #scatterGather: ScatterGather;
  /** The partition of the last extent, if that was added. The extents of one response arrive in a row. */
  #lastAdded: PartitionId | null = null;
  #narrowed: (() => void) | null = null;
  readonly #packed = new Map<PartitionId, { readonly from: Address; readonly upTo: Offset }>();

  constructor(context: Context<Continuation>, plan: RoundPlan) {
    this.#context = context;
    this.#plan = plan;
    this.#writer = new PackWriter(context, plan.buffer);
    this.#scatterGather = this.#offer(plan.partitions);
  }

  #offer(partitions: readonly PartitionId[]): ScatterGather {
    const context = this.#context;
    return new ScatterGather({
      partitions,
      window: () => ASKED_MAX,
      ask: (partition) => context.send(journalClient(context.node, partition), { type: 'offerPack' }),
      done: () => this.#finish(),
    });
  }

  /**
   * Offers the pack only to these partitions from now on. Returns false if it is too late for that.
   * @param then receives those of them that were not packed.
   */
  narrow(partitions: readonly PartitionId[], then: (left: readonly PartitionId[]) => void): boolean {
    if (this.#writer === null) return false;
    const notPacked = (): readonly PartitionId[] => partitions.filter((partition) => !this.#packed.has(partition));
    this.#narrowed = () => then(notPacked());
    this.#scatterGather = this.#offer(notPacked());
    this.#scatterGather.advance();
    return true;
  }

  begin(): void {
    this.#scatterGather.advance();
  }

  /** Returns false if the extent is not wanted. Otherwise it takes ownership of its memory. */
  add(message: JournalRequest & { readonly type: 'extent' }, from: Address): boolean {
    const { extent, entries, bytes, arenaRef } = message;
    // A late response may become wanted halfway through, and would then leave a gap.
    const isWhole = message.isFirst || this.#lastAdded === extent.partition;
    const isWanted = this.#writer !== null && isWhole && this.#scatterGather.awaits(extent.partition);
    this.#lastAdded = isWanted ? extent.partition : null;
    if (!isWanted) return false;
    this.#writer?.add(extent, entries, bytes, arenaRef);
    if (!message.isLast) return true;
    this.#packed.set(extent.partition, { from, upTo: extent.next });
    this.#scatterGather.responded(extent.partition);
    return true;
  }

  responded(partition: PartitionId): void {
    this.#scatterGather.responded(partition);
  }

  /** A partition that does not respond is left to an ordinary flush. */
  remind(): void {
    this.#scatterGather.skipIfStalled();
  }

  #finish(): void {
    const { sequence, crc32c, written } = this.#plan;
    const done = (): void => {
      this.#narrowed?.();
      this.#plan.done(this.#narrowed === null);
    };
    const writer = this.#writer;
    this.#writer = null;
    writer?.finish(sequence, crc32c, (pack) => {
      if (pack === null) {
        this.#packed.clear();
        done();
        return;
      }
      written(pack);
      const partitions = [...this.#packed.keys()];
      this.#scatterGather = new ScatterGather({
        partitions,
        window: () => ASKED_MAX,
        ask: (one) => this.#confirm(one),
        done,
      });
      this.#scatterGather.advance();
    });
  }

  #confirm(partition: PartitionId): void {
    const packed = this.#packed.get(partition);
    if (packed === undefined) return;
    const response: JournalResponse = { type: 'packed', upTo: packed.upTo, keepBytes: this.#plan.keepBytes() };
    this.#context.reply(packed.from, response);
  }
}
