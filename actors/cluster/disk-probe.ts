/**
 * Finds out whether the disk works by writing one block durably, again and again. That also covers an expired lease on
 * the data folder and a blocked thread pool. Time is counted in ticks, so that a paused process does not blame its disk.
 */
import type { Context } from '../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../runtime/ports.ts';
import { BLOCK_BYTES } from '../../src/model/limits.ts';
import type { Impairment } from '../../src/model/metadata/health.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../messaging/continuation.ts';

export const PROBE_PATH = 'probe';
const BLOCK = new Uint8Array(BLOCK_BYTES);
const PROBE_EVERY_TICKS = 2;
/** The disk is impaired when no probe has succeeded for this long, and sound again after as long without a slow one. */
const VERDICT_TICKS = 8;
const SLOW_TICKS = 3;
/** A slow probe adds 2 to the score and a quick one takes 1 away. The disk is slow from this score until it is 0. */
const SLOW_SCORE = 10;

export class DiskProbe {
  impairment: Impairment | undefined;
  /** Writes complete, but most take so long that the node makes a poor leader. */
  isSlow = false;
  #slowScore = 0;
  readonly #context: Context<Continuation>;
  #file: DiskFile | undefined;
  #isPending = false;
  #error: DiskError | null = null;
  #ticks = 0;
  /** Since the start of the first probe that has not succeeded. */
  #badTicks = 0;
  #goodTicks = 0;

  constructor(context: Context<Continuation>) {
    this.#context = context;
  }

  tick(): void {
    this.#badTicks = this.#isPending || this.#error !== null ? this.#badTicks + 1 : 0;
    this.#goodTicks = this.#error !== null || this.#badTicks >= VERDICT_TICKS / 2 ? 0 : this.#goodTicks + 1;
    if (this.#badTicks >= VERDICT_TICKS) this.impairment = this.#cause();
    else if (this.#goodTicks >= VERDICT_TICKS) this.impairment = undefined;
    if (this.#ticks++ % PROBE_EVERY_TICKS === 0 && !this.#isPending) this.#probe();
  }

  #cause(): Impairment {
    if (this.#error === null) return 'disk-stalled';
    return this.#error.code === 'ENOSPC' ? 'disk-full' : 'disk-failing';
  }

  #probe(): void {
    const { disk } = this.#context;
    this.#isPending = true;
    if (this.#file !== undefined) disk.write(this.#file, [BLOCK], 0, (error) => resume(() => this.#finish(error)));
    else
      disk.open(PROBE_PATH, { mode: 'write', durable: true }, (error, file) =>
        resume(() => {
          this.#file = file;
          if (file === undefined) this.#finish(error);
          else this.#probe();
        }),
      );
  }

  #finish(error: DiskError | null): void {
    this.#isPending = false;
    this.#error = error;
    if (error === null) {
      this.#slowScore = Math.max(0, Math.min(SLOW_SCORE, this.#slowScore + (this.#badTicks >= SLOW_TICKS ? 2 : -1)));
      this.isSlow = this.#slowScore >= (this.isSlow ? 1 : SLOW_SCORE);
      this.#badTicks = 0;
    } else if (this.#file !== undefined) {
      this.#context.disk.close(this.#file, IGNORE_RESULT);
      this.#file = undefined;
    }
  }
}
