/**
 * Remembers the timestamps of committed batches that are only on disk. Monitoring measures each group's lag every few
 * seconds, so a group that has stopped would otherwise cost a read of a pack or an index in each of its partitions.
 */
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import { segmentOf } from '../../../src/core/log/partition/reading.ts';
import type { Segment } from '../../../src/core/log/partition/segment.ts';
import type { Offset } from '../../../src/model/ids.ts';

const ENTRIES_MAX = 16;

export class MeasuredTimestamps {
  readonly #log: PartitionLog;
  /** Oldest first. An entry is valid as long as its segment is, because committed batches change only with their segment. */
  #entries: { readonly offset: Offset; readonly segment: Segment; readonly timestamp: number }[] | null = null;

  constructor(log: PartitionLog) {
    this.#log = log;
  }

  get size(): number {
    return this.#entries?.length ?? 0;
  }

  get(offset: Offset): number | undefined {
    const entry = this.#entries?.findLast((one) => one.offset === offset);
    return entry !== undefined && entry.segment === segmentOf(this.#log, offset) ? entry.timestamp : undefined;
  }

  /** Wraps the callback of a lookup that begins now. The lookup gives -1 if it fails. */
  remembering(offset: Offset, done: (timestamp: number) => void): (timestamp: number) => void {
    const isInMemory = offset >= (this.#log.chunks[0]?.first ?? Number.POSITIVE_INFINITY);
    const segment = isInMemory ? null : segmentOf(this.#log, offset);
    if (segment === null) return done;
    return (timestamp) => {
      if (timestamp >= 0)
        this.#entries = [...(this.#entries ?? []), { offset, segment, timestamp }].slice(-ENTRIES_MAX);
      done(timestamp);
    };
  }

  clear(): void {
    this.#entries = null;
  }
}
