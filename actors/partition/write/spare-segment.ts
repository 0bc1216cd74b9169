/**
 * The file of a segment that was removed, kept for a moment: the log's next segment is written over it. Durable writes into
 * space that a file has already take about half as long as into new space, for which the file system must write, too. What
 * the new segment does not reach stays behind its end: to cut it off could hit what is being written. One for a partition at
 * most; none of a compacted log, whose removed segments may still be read. A plain class inside the partition's actor.
 */
import type { Context } from '../../../runtime/actor.ts';
import { sparePath } from '../../../src/log/format/paths.ts';
import type { PartitionLog } from '../../../src/log/partition/partition-log.ts';
import type { Segment } from '../../../src/log/partition/segment.ts';
import type { Offset } from '../../../src/model/ids.ts';
import { isCompacted } from '../../../src/model/topic.ts';
import { type Continuation, resume } from '../../continuation.ts';

/** A log that fills no segment in so long gives the room back, ms. */
const KEPT_MS = 30_000;

export class SpareSegment {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  /** Where the log ended when it was put aside: what begins there or behind has no file yet. Null: there is none. */
  #from: Offset | null = null;
  #busy = false;

  constructor(context: Context<Continuation>, log: PartitionLog) {
    this.#context = context;
    this.#log = log;
  }

  /** No file is being put aside. */
  get idle(): boolean {
    return !this.#busy;
  }

  /** Takes the file at `path`, which nobody names any more: puts it aside or removes it. */
  keep(path: string, isWanted: boolean): void {
    const { disk } = this.#context;
    if (!isWanted || this.#busy || this.#from !== null || isCompacted(this.#log.settings)) {
      disk.remove(path, () => resume(() => {}));
      return;
    }
    const { logEndOffset: end, partition } = this.#log;
    this.#busy = true;
    disk.rename(path, sparePath(partition), (error) =>
      resume(() => {
        this.#busy = false;
        if (error !== null) disk.remove(path, () => resume(() => {}));
        else this.#await(end);
      }),
    );
  }

  #await(end: Offset): void {
    this.#from = end;
    this.#context.after(
      KEPT_MS,
      resume(() => {
        if (this.#from !== end) return;
        this.#from = null;
        this.#context.disk.remove(sparePath(this.#log.partition), () => resume(() => {}));
      }),
    );
  }

  /** Puts the file at `path`, where there is none yet, for a segment that nothing was written of; then `done`, with or without one. */
  give(segment: Segment, path: string, done: () => void): void {
    if (this.#from === null || segment.base < this.#from) {
      done();
      return;
    }
    this.#from = null;
    this.#context.disk.rename(sparePath(this.#log.partition), path, () => resume(done));
  }
}
