/**
 * Detects corruption early by reading sealed segments at a throttled rate and verifying each batch against its index
 * entry on a pool thread. Records damaged ranges but does not repair them.
 */
import type { Context } from '../../../runtime/actor.ts';
import { ENTRY_BYTES } from '../../../src/core/log/format/entry.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import { isSealed } from '../../../src/core/log/partition/segment.ts';
import type { Offset } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';
import type { PartitionReader } from '../read/reader.ts';

/** Read size and pause between reads, which limit scrubbing to 10 MiB/s. */
const PIECE_BYTES = MIB;
const PAUSE_MS = 100;

export class PartitionScrub {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  readonly #reader: PartitionReader;
  readonly #done: () => void;
  #next: Offset;

  constructor(context: Context<Continuation>, log: PartitionLog, reader: PartitionReader, done: () => void) {
    this.#context = context;
    this.#log = log;
    this.#reader = reader;
    this.#done = done;
    this.#next = log.logStartOffset;
  }

  /** Verifies the next piece and schedules the one after it. */
  run(): void {
    const segment = this.#log.segments.find((one) => isSealed(one) && one.end > this.#next);
    if (segment === undefined || this.#log.inMemory) {
      this.#done();
      return;
    }
    const from = Math.max(this.#next, segment.base) as Offset;
    this.#reader.piece(segment, from, PIECE_BYTES, (piece) => {
      if (piece === null) {
        this.#continueAt(segment.end);
        return;
      }
      const { segmentIndex, plan, bytes, arenaRef } = piece;
      const entries = segmentIndex.bytes.slice(plan.from * ENTRY_BYTES, plan.to * ENTRY_BYTES);
      const next = segmentIndex.entry(plan.to - 1).next;
      this.#context.run('scanSegment', { entries, bytes }, (error, result) =>
        resume(() => {
          arenaRef.release();
          if (error !== null) this.#context.log.warn({ error }, 'a segment could not be scanned');
          for (const index of Array.isArray(result) ? (result as number[]) : [])
            this.#reader.noteDamage(entries, index, 'a scan found that the segment does not match its index');
          this.#continueAt(next);
        }),
      );
    });
  }

  #continueAt(next: Offset): void {
    this.#next = next;
    this.#context.after(PAUSE_MS, () => this.run());
  }
}
