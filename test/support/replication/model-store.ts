/** A replica's log for the model test. Each offset holds a unique number, and fsyncs happen when the schedule says so. */

import type { Batches, Range, ReplicaLog, ReplicaStore, Reset } from '../../../src/core/replication/protocol.ts';
import { type Epoch, id, type Offset } from '../../../src/model/ids.ts';
import { epochsBefore, NO_EPOCHS, withBatch } from '../../../src/model/topics/epoch-history.ts';

export interface StoreEnvironment {
  below(bound: number): number;
  newValue(): number;
  committed(offset: number, value: number | undefined): void;
}

export class ModelStore implements ReplicaStore, ReplicaLog {
  readonly log = this;
  readonly needsFsync = true;
  readonly purgedTo = id<Offset>(0);
  busy = false;
  epochs = NO_EPOCHS;
  values: number[] = [];
  logStartOffset = id<Offset>(0);
  highWatermark = id<Offset>(0);
  stored = id<Offset>(0);
  truncations = 0;
  #committed = 0;
  readonly #environment: StoreEnvironment;

  constructor(environment: StoreEnvironment) {
    this.#environment = environment;
  }

  get logEndOffset(): Offset {
    return id(this.values.length);
  }

  get durable(): Offset {
    return this.stored;
  }

  get storedLogStart(): number {
    return this.logStartOffset;
  }

  /** The model has no compaction, so all sources are alike. */
  copyFrom(): void {}

  push(epoch: Epoch, value = this.#environment.newValue()): void {
    this.epochs = withBatch(this.epochs, epoch, this.logEndOffset);
    this.values.push(value);
  }

  append({ start, bytes, batchEpoch }: Range): boolean {
    for (const value of new Uint32Array(bytes?.buffer ?? new ArrayBuffer(0)).subarray(this.logEndOffset - start))
      this.push(batchEpoch, value);
    return true;
  }

  appendEpochMarker(epoch: Epoch): boolean {
    this.push(epoch);
    return true;
  }

  truncate(offset: Offset): boolean {
    this.truncations++;
    this.#endAt(offset);
    return true;
  }

  #endAt(offset: Offset): void {
    this.values.length = offset;
    this.epochs = epochsBefore(this.epochs, offset);
    this.stored = id(Math.min(this.stored, offset));
  }

  /** The deleted values travel in place of the producer state, so that the checks can compare whole logs. */
  reset({ start, source, producers }: Reset): void {
    this.values = [...(producers as number[])];
    this.epochs = epochsBefore(source.epochs, start);
    this.logStartOffset = this.highWatermark = this.stored = start;
    this.busy = true;
  }

  producersAt(offset: Offset): number[] {
    return this.values.slice(0, offset);
  }

  commit(offset: number): void {
    this.#committed = Math.max(this.#committed, offset);
    for (; this.highWatermark < Math.min(this.#committed, this.stored); this.highWatermark++)
      this.#environment.committed(this.highWatermark, this.values[this.highWatermark]);
  }

  trim(offset: number): void {
    this.logStartOffset = id(Math.max(this.logStartOffset, Math.min(offset, this.highWatermark)));
  }

  read(base: Offset, limit: Offset, done: (batches: Batches) => void): void {
    const next = id<Offset>(Math.min(limit, base + 1 + this.#environment.below(3)));
    done({ base, next, payload: { bytes: new Uint8Array(Uint32Array.from(this.values.slice(base, next)).buffer) } });
  }

  fsync(count = Number.POSITIVE_INFINITY): void {
    this.stored = id(Math.min(this.logEndOffset, this.stored + count));
    this.commit(0);
  }

  /** Loses what was not fsynced, and some of the high watermark. */
  crash(): void {
    this.#endAt(this.stored);
    this.highWatermark = id(Math.max(this.logStartOffset, this.highWatermark - this.#environment.below(4)));
    this.#committed = this.highWatermark;
    this.busy = false;
  }
}
