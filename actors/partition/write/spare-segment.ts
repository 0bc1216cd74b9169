/**
 * Recycles a deleted segment's file for the next segment. Durable writes to allocated space take about half as long,
 * because the file system has no metadata to update. Stale bytes past the new segment's end remain, since truncating
 * could race with writes. A partition keeps at most one spare. Compacted logs keep none, because their removed segments
 * may still be read. Nor do the catalog's log and erased logs, whose removed segments must leave the disk.
 */
import type { Context } from '../../../runtime/actor.ts';
import { sparePath } from '../../../src/core/log/format/paths.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import type { Segment } from '../../../src/core/log/partition/segment.ts';
import { CATALOG_PARTITION, type Offset } from '../../../src/model/ids.ts';
import { isCompacted } from '../../../src/model/topics/topic.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../../messaging/continuation.ts';

/** An unused spare file is deleted after this long. */
const KEPT_MS = 30_000;

export class SpareSegment {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  /**
   * Log end offset when the spare was created; segments from this offset onward have no file yet. Null without a spare.
   */
  #from: Offset | null = null;
  #busy = false;

  constructor(context: Context<Continuation>, log: PartitionLog) {
    this.#context = context;
    this.#log = log;
  }

  /** True unless a file is being renamed to become the spare. */
  get idle(): boolean {
    return !this.#busy;
  }

  /** Keeps the unreferenced file at `path` as the spare, or deletes it. */
  keep(path: string, isWanted: boolean): void {
    const { disk } = this.#context;
    const mayKeep =
      !isCompacted(this.#log.settings) && !this.#log.isErased && this.#log.partition !== CATALOG_PARTITION;
    if (!isWanted || !mayKeep || this.#busy || this.#from !== null) {
      disk.remove(path, IGNORE_RESULT);
      return;
    }
    const { logEndOffset: end, partition } = this.#log;
    this.#busy = true;
    disk.rename(path, sparePath(partition), (error) =>
      resume(() => {
        this.#busy = false;
        if (error !== null) disk.remove(path, IGNORE_RESULT);
        else this.#await(end);
      }),
    );
  }

  #await(end: Offset): void {
    this.#from = end;
    this.#context.after(KEPT_MS, () => {
      if (this.#from === end) this.drop();
    });
  }

  drop(): void {
    if (this.#from !== null) this.#context.disk.remove(sparePath(this.#log.partition), IGNORE_RESULT);
    this.#from = null;
  }

  /** Renames the spare, if any, to `path` for a segment that has no file yet. Always calls `done`. */
  give(segment: Segment, path: string, done: () => void): void {
    if (this.#log.isErased) this.drop();
    if (this.#from === null || segment.base < this.#from) {
      done();
      return;
    }
    this.#from = null;
    this.#context.disk.rename(sparePath(this.#log.partition), path, () => resume(done));
  }
}
