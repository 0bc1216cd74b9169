/**
 * Finds out whether the disk works by writing one block durably, again and again. That also covers an expired lock on
 * the data folder and a blocked thread pool. Time is counted in ticks, so that a paused process does not blame its disk.
 */

import type { Context } from '../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../runtime/ports.ts';
import { DiskComparison } from '../../src/core/catalog/cluster/disk-comparison.ts';
import { BLOCK_BYTES } from '../../src/model/limits.ts';
import type { Impairment } from '../../src/model/metadata/health.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../messaging/continuation.ts';

export const PROBE_PATH = 'probe';
const BLOCK = new Uint8Array(BLOCK_BYTES);
const PROBE_EVERY_TICKS = 2;
/** The disk is impaired when no probe has succeeded for this long, and sound again after as long without a slow one. */
const VERDICT_TICKS = 8;
const SLOW_TICKS = 3;

export class DiskProbe {
  impairment: Impairment | undefined;
  /** The impairment is a pause that all disks share, as on one storage network, so moving leaders would not help. */
  isShared = false;
  readonly comparison = new DiskComparison();
  #startedAt = 0;
  /** How long a timer took beside the last probe. A busy shard delays both, which is not the disk's fault. */
  #lagMs: number | null = null;
  readonly #context: Context<Continuation>;
  #file: DiskFile | undefined;
  #isPending = false;
  #error: DiskError | null = null;
  #ticks = 0;
  /** Since the start of the first probe that has not succeeded. */
  #badTicks = 0;
  #goodTicks = 0;
  /** Like the bad ticks, but only since the peers' disks have last been waiting too. */
  #aloneTicks = 0;

  constructor(context: Context<Continuation>) {
    this.#context = context;
  }

  get isWaiting(): boolean {
    return this.#error === null && this.#badTicks > SLOW_TICKS;
  }

  tick(arePeersWaiting = false): void {
    this.#badTicks = this.#isPending || this.#error !== null ? this.#badTicks + 1 : 0;
    this.#goodTicks = this.#error !== null || this.#badTicks >= VERDICT_TICKS / 2 ? 0 : this.#goodTicks + 1;
    this.#aloneTicks = arePeersWaiting && this.#error === null ? 0 : Math.min(this.#badTicks, this.#aloneTicks + 1);
    this.isShared = this.#aloneTicks < VERDICT_TICKS && (this.isShared || this.impairment === undefined);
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
    this.#startedAt = this.#context.monotonic();
    this.#lagMs = null;
    const noteLag = (): void => {
      this.#lagMs = this.#context.monotonic() - this.#startedAt;
    };
    this.#context.after(1, noteLag);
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
      const now = this.#context.monotonic();
      const ms = this.#lagMs === null ? 0 : Math.max(0, now - this.#startedAt - 2 * this.#lagMs);
      this.comparison.measured(ms, this.#badTicks >= SLOW_TICKS, now);
      this.#badTicks = 0;
    } else if (this.#file !== undefined) {
      this.#context.disk.close(this.#file, IGNORE_RESULT);
      this.#file = undefined;
    }
  }
}
