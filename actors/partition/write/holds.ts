/**
 * Delays the acknowledgements of a state log while a backup takes its cut. The log's owner acts on a record only once
 * it is acknowledged, so nothing elsewhere can depend on a record beyond the hold.
 */
import type { Context } from '../../../runtime/actor.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import type { Continuation } from '../../messaging/continuation.ts';

export class Holds {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  readonly #holds = new Map<string, { readonly at: number; readonly epoch: number }>();

  constructor(context: Context<Continuation>, log: PartitionLog) {
    this.#context = context;
    this.#log = log;
  }

  /** Appends beyond this offset must not be acknowledged yet. */
  get acknowledgedTo(): number {
    return Math.min(...[...this.#holds.values()].map(({ at }) => at));
  }

  /** Holds the log at its high watermark, for at most `ms`. */
  add(holder: string, ms: number): void {
    this.#holds.set(holder, { at: this.#log.highWatermark, epoch: this.#log.epoch });
    this.#context.after(ms, () => this.#holds.delete(holder));
  }

  /** An owner that replays the log learns of its records without an acknowledgement. */
  noteRead(): void {
    for (const [holder, { at }] of this.#holds) if (at < this.#log.highWatermark) this.#holds.delete(holder);
  }

  /** Returns whether the hold has lasted until now. */
  release(holder: string): boolean {
    const hold = this.#holds.get(holder);
    this.#holds.delete(holder);
    return hold?.epoch === this.#log.epoch;
  }
}
