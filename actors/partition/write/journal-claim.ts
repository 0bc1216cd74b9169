/**
 * What the journal still has of a partition, and wants in its segments before it uses the file again: takes the request,
 * and tells when it is done. Flushes nothing itself.
 */
import type { Context } from '../../../runtime/actor.ts';
import type { Flushing } from '../../../src/log/partition/flushing.ts';
import type { PartitionLog } from '../../../src/log/partition/partition-log.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import type { Continuation } from '../../continuation.ts';
import { type JournalRequest, journalAddress } from '../../journal/contract.ts';
import type { PartitionWriter } from './writer.ts';

export class JournalClaim {
  readonly #context: Context<Continuation>;
  readonly #partition: PartitionId;
  /** What is to be flushed, up to this offset; 0: nothing. */
  wanted = 0;
  /** The state of producers is being written, which the journal has, too. */
  busy = false;

  constructor(context: Context<Continuation>, partition: PartitionId) {
    this.#context = context;
    this.#partition = partition;
  }

  /** After a start, and once the end was cut back: the journal may wait for what was given up, and what comes next for the journal. */
  limit({ logEndOffset: end, inMemory }: PartitionLog): void {
    this.wanted = Math.min(this.wanted, end);
    if (!inMemory) this.#send({ type: 'ends', partition: this.#partition, at: end });
  }

  /** Tells of a flush that is done. @param then called when it has taken time. */
  settle(log: PartitionLog, flushing: Flushing, writer: PartitionWriter, then: () => void): void {
    const upTo = this.wanted;
    if (upTo === 0 || this.busy || !flushing.reached(upTo)) return;
    log.evict(log.cacheBytesMax);
    this.#snapshot(writer, (done) => {
      if (!done) return;
      // What was appended meanwhile may lie below, too: the journal can ask for more than the log had.
      if (flushing.reached(upTo)) {
        if (this.wanted === upTo) this.wanted = 0;
        this.release(upTo);
      }
      then();
    });
  }

  /** Everything below `end` is in the segments, and the partition ends. */
  leave(writer: PartitionWriter, end: number, then: () => void): void {
    this.#snapshot(writer, (done) => {
      // Without the snapshot the journal keeps what it has, and the next start reads it.
      if (done) this.release(end);
      then();
    });
  }

  /** The journal may forget what is below `upTo`; `Infinity`: the partition is gone. */
  release(upTo: number): void {
    this.#send({ type: 'flushed', partition: this.#partition, upTo });
  }

  #snapshot(writer: PartitionWriter, done: (written: boolean) => void): void {
    this.busy = true;
    writer.snapshot((written) => {
      this.busy = false;
      done(written);
    });
  }

  #send(message: JournalRequest): void {
    const { node, shard } = this.#context;
    this.#context.send(journalAddress(node, shard), message);
  }
}
