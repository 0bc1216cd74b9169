/**
 * Makes one pack: offers it to the partitions of the retired journal files, writes their extents, and tells them once
 * those are durable. Only then does each partition release its batches in the journal. One that has restarted meanwhile
 * may not know of the pack, so the journal must not do that by itself.
 */
import type { Address, Context } from '../../../runtime/actor.ts';
import type { Pack } from '../../../src/log/journal/pack-set.ts';
import type { Crc32c } from '../../../src/model/crc.ts';
import type { Offset, PartitionId } from '../../../src/model/ids.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import { type JournalRequest, type JournalResponse, journalClient } from '../contract.ts';
import { Canvass } from './canvass.ts';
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
  done(): void;
}

export class PackRound {
  readonly #context: Context<Continuation>;
  readonly #plan: RoundPlan;
  /** Null once the pack takes no more extents. */
  #writer: PackWriter | null;
  #canvass: Canvass;
  readonly #packed = new Map<PartitionId, { readonly from: Address; readonly upTo: Offset }>();

  constructor(context: Context<Continuation>, plan: RoundPlan) {
    this.#context = context;
    this.#plan = plan;
    this.#writer = new PackWriter(context, plan.buffer);
    this.#canvass = new Canvass({
      partitions: plan.partitions,
      window: () => ASKED_MAX,
      ask: (partition) => context.send(journalClient(context.node, partition), { type: 'offerPack' }),
      done: () => this.#finish(),
    });
  }

  begin(): void {
    this.#canvass.advance();
  }

  add({ extent, entries, bytes, lease, isLast }: JournalRequest & { readonly type: 'extent' }, from: Address): void {
    if (this.#writer === null || !this.#canvass.awaits(extent.partition)) {
      lease.release();
      return;
    }
    this.#writer.add(extent, entries, bytes, lease);
    if (!isLast) return;
    this.#packed.set(extent.partition, { from, upTo: extent.next });
    this.#canvass.responded(extent.partition);
  }

  responded(partition: PartitionId): void {
    this.#canvass.responded(partition);
  }

  /** A partition that does not respond is left to an ordinary flush. */
  remind(): void {
    this.#canvass.skipIfStalled();
  }

  #finish(): void {
    const { sequence, crc32c, written, done } = this.#plan;
    const writer = this.#writer;
    this.#writer = null;
    writer?.finish(sequence, crc32c, (pack) => {
      if (pack === null) {
        done();
        return;
      }
      written(pack);
      const partitions = [...this.#packed.keys()];
      this.#canvass = new Canvass({ partitions, window: () => ASKED_MAX, ask: (one) => this.#confirm(one), done });
      this.#canvass.advance();
    });
  }

  #confirm(partition: PartitionId): void {
    const packed = this.#packed.get(partition);
    if (packed === undefined) return;
    const response: JournalResponse = { type: 'packed', upTo: packed.upTo, keepBytes: this.#plan.keepBytes() };
    this.#context.reply(packed.from, response);
  }
}
