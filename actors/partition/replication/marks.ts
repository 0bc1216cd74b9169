/** Reads and writes the `marks` file, which reveals a replica whose files went back in time (R9). */
import type { Context } from '../../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../../runtime/ports.ts';
import type { Crc32c } from '../../../src/base/crc.ts';
import {
  decodeMark,
  encodeMark,
  MARK_BYTES,
  MARKS_PATH,
  type Mark,
  markPosition,
  NO_MARK,
} from '../../../src/core/log/format/marks.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../../messaging/continuation.ts';

/** A quiet shard writes each mark at once. A busy one takes its partitions in turn, at a negligible cost. */
const WRITES_PER_SECOND = 200;
const BURST_WRITES = 400;
const SYNC_MS = 1_000;
const RETRY_MS = 1_000;

/** Disk errors crash the actor, which then tries again. */
export function readMark(
  { disk }: Context<Continuation>,
  partition: PartitionId,
  crc32c: Crc32c,
  done: (mark: Readonly<Mark>, slot: Uint8Array) => void,
): void {
  const bytes = new Uint8Array(MARK_BYTES);
  disk.open(MARKS_PATH, { mode: 'read' }, (error, file) =>
    resume(() => {
      if (error?.code === 'ENOENT') done(NO_MARK, bytes);
      else if (file === undefined) throw new Error(`cannot open ${MARKS_PATH}: ${error?.message}`);
      else
        disk.read(file, bytes, markPosition(partition), (failure, count) =>
          resume(() => {
            if (count === undefined) throw new Error(`cannot read ${MARKS_PATH}: ${failure?.message}`);
            disk.close(file, IGNORE_RESULT);
            done(decodeMark(partition, bytes.subarray(0, count), crc32c), bytes);
          }),
        );
    }),
  );
}

/** The marks of a shard that are newer than the file, oldest first. */
export class PendingMarks {
  readonly byPartition = new Map<PartitionId, Readonly<Mark>>();
  /** The writer is at work or has been notified, so it will find new marks by itself. */
  isWatched = false;
}

/** Writes one mark at a time, so that an older one never lands last. */
export class MarkWriter {
  readonly #context: Context<Continuation>;
  readonly #pending: PendingMarks;
  readonly #crc32c: Crc32c;
  readonly #onDurable: ((mark: Readonly<Mark>) => void) | undefined;
  #file: DiskFile | undefined;
  #isBusy = false;
  #isSyncDue = false;
  #credit = BURST_WRITES;
  #creditedAt: number;
  #whenDone: (() => void) | null = null;

  /** @param onDurable makes each write durable by itself, instead of within a second. */
  constructor(
    context: Context<Continuation>,
    pending: PendingMarks,
    crc32c: Crc32c,
    onDurable?: (mark: Readonly<Mark>) => void,
  ) {
    this.#onDurable = onDurable;
    this.#context = context;
    this.#pending = pending;
    this.#crc32c = crc32c;
    this.#creditedAt = context.monotonic();
    this.advance();
  }

  /** Writes the remaining marks without pauses, for a clean stop. */
  finish(done: () => void): void {
    this.#whenDone = done;
    this.advance();
  }

  advance(): void {
    if (this.#isBusy) return;
    const [next] = this.#pending.byPartition;
    this.#pending.isWatched = this.#isBusy = next !== undefined;
    if (next === undefined) this.#whenDone?.();
    else if (this.#file === undefined) this.#open();
    else if (this.#whenDone === null && !this.#takeCredit()) this.#continueAfter(8_000 / WRITES_PER_SECOND);
    else this.#write(this.#file, ...next);
  }

  #takeCredit(): boolean {
    const now = this.#context.monotonic();
    this.#credit = Math.min(BURST_WRITES, this.#credit + ((now - this.#creditedAt) * WRITES_PER_SECOND) / 1_000);
    this.#creditedAt = now;
    if (this.#credit < 1) return false;
    this.#credit--;
    return true;
  }

  #open(): void {
    const { disk } = this.#context;
    const named = (file: DiskFile, error: DiskError | null): void => {
      if (error === null) {
        this.#file = file;
        this.#continue();
      } else disk.close(file, () => resume(() => this.#failed()));
    };
    disk.open(MARKS_PATH, { mode: 'write', durable: this.#onDurable !== undefined }, (_error, file) =>
      resume(() => (file ? disk.syncFolder('.', (error) => resume(() => named(file, error))) : this.#failed())),
    );
  }

  #write(file: DiskFile, partition: PartitionId, mark: Readonly<Mark>): void {
    const { byPartition } = this.#pending;
    const bytes = encodeMark(partition, mark, this.#crc32c);
    byPartition.delete(partition);
    this.#context.disk.write(file, [bytes], markPosition(partition), (error) =>
      resume(() => {
        if (error === null) {
          this.#onDurable?.(mark);
          this.#continue();
        } else {
          if (!byPartition.has(partition)) byPartition.set(partition, mark);
          this.#failed();
        }
      }),
    );
    if (this.#isSyncDue || this.#onDurable) return;
    this.#isSyncDue = true;
    const sync = (): void => {
      this.#isSyncDue = false;
      this.#context.disk.sync(file, IGNORE_RESULT);
    };
    this.#context.after(SYNC_MS, sync);
  }

  /** A mark that lags is still true, so a failing disk delays neither writes nor a stop. */
  #failed(): void {
    if (this.#whenDone === null) this.#continueAfter(RETRY_MS);
    else this.#whenDone();
  }

  #continueAfter(ms: number): void {
    this.#context.after(ms, this.#continue);
  }

  readonly #continue = (): void => {
    this.#isBusy = false;
    this.advance();
  };
}
