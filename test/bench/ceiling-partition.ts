/**
 * A partition of the reference servers. Assigns offsets, writes small batches to a shared journal and large ones to its
 * own file, and serves reads from the ring buffers.
 */
import { rmSync } from 'node:fs';
import { assert } from '../../src/base/assert.ts';
import type { Epoch, Offset } from '../../src/model/ids.ts';
import { JOURNALED_BATCH_BYTES_MAX } from '../../src/model/limits.ts';
import { readLastOffsetDelta, stampBatch } from '../../src/records/batch.ts';
import { LOG_RING_BYTES, RingFile } from './ceiling-log.ts';

/** The location of a batch. */
interface Placed {
  readonly base: number;
  readonly file: RingFile;
  readonly from: number;
  readonly to: number;
}

export class Partition {
  readonly #path: string;
  readonly #journal: RingFile;
  readonly #flushMs: number;
  #log: RingFile | null = null;
  readonly #placed: Placed[] = [];
  #forgotten = 0;
  readonly #parked: (() => void)[] = [];
  end = 0;
  committed = 0;

  /** @param flushMs maximum delay before fsync. */
  constructor(path: string, journal: RingFile, flushMs: number) {
    this.#path = path;
    this.#journal = journal;
    this.#flushMs = flushMs;
  }

  append(batch: Uint8Array, done: (base: number) => void): void {
    const base = this.end;
    stampBatch(batch, 0, base as Offset, 0 as Epoch);
    this.end += readLastOffsetDelta(batch) + 1;
    const next = this.end;
    const file = batch.length < JOURNALED_BATCH_BYTES_MAX ? this.#journal : this.#file();
    this.#placed.push({ base, file, from: file.position, to: file.position + batch.length });
    if (this.#placed.length > 65_536) this.#forget();
    file.append(batch, this.#flushMs, () => {
      this.committed = next;
      done(base);
      for (const again of this.#parked.splice(0)) again();
    });
  }

  /** Returns committed batches from `offset`, up to `bytesMax` but at least one. */
  read(
    offset: number,
    bytesMax: number,
  ): { readonly views: Uint8Array[]; readonly bytes: number; readonly next: number } {
    const views: Uint8Array[] = [];
    let bytes = 0;
    let next = offset;
    for (let index = this.#indexOf(offset); index < this.#placed.length && next < this.committed; index++) {
      const { file, from, to } = this.#placed[index] as Placed;
      if (bytes > 0 && bytes + to - from > bytesMax) break;
      const parts = file.views(from, to);
      assert(parts !== null, 'the ceiling serves only what its ring holds');
      views.push(...parts);
      bytes += to - from;
      next = this.#placed[index + 1]?.base ?? this.end;
    }
    return { views, bytes, next };
  }

  /** Calls back once, after the next commit. */
  park(again: () => void): void {
    this.#parked.push(again);
  }

  close(): void {
    this.#log?.close();
    rmSync(this.#path, { force: true });
  }

  #file(): RingFile {
    this.#log ??= new RingFile(this.#path, LOG_RING_BYTES);
    return this.#log;
  }

  #indexOf(offset: number): number {
    let low = this.#forgotten;
    let high = this.#placed.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#placed[middle]?.base ?? 0) <= offset) low = middle + 1;
      else high = middle;
    }
    return Math.max(low - 1, this.#forgotten);
  }

  #forget(): void {
    this.#placed.splice(0, this.#placed.length / 2);
  }
}
