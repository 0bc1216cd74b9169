/** Times the journal's operations on the disk, for the metrics and for a warning when the disk hangs. */
import type { Context } from '../../runtime/actor.ts';
import { shardStatusAddress } from '../shard-status.ts';

/** An idle shard forgets its last duration, so that one slow write cannot keep an alert firing. */
const KEPT_MS = 60_000;

export class WriteTimer {
  /** The duration of the last durable write, and its end on the monotonic clock. */
  lastMs = 0;
  endedAt = 0;
  readonly #context: Context<never>;
  /** When each running operation began, oldest first. */
  readonly #running: number[] = [];
  /** The oldest of them at the last report. */
  #suspect: number | undefined;
  readonly #health = { writeMs: 0, stallMs: 0 };
  /** The durable writes since the last report. */
  #count = 0;
  #totalMs = 0;

  constructor(context: Context<never>) {
    this.#context = context;
  }

  /** Returns the argument for {@link end}. */
  begin(): number {
    const now = this.#context.monotonic();
    this.#running.push(now);
    return now;
  }

  end(startedAt: number, isDurableWrite: boolean): void {
    this.#running.splice(this.#running.indexOf(startedAt), 1);
    if (!isDurableWrite) return;
    this.endedAt = this.#context.monotonic();
    this.lastMs = this.endedAt - startedAt;
    this.#count++;
    this.#totalMs += this.lastMs;
    this.#context.count('journal_sync_seconds', this.lastMs / 1_000);
  }

  /** Call every few seconds. An operation must span two calls, so that a paused process does not blame its disk. */
  report(): void {
    const context = this.#context;
    const health = this.#health;
    const now = context.monotonic();
    const [oldest] = this.#running;
    const stallMs = oldest !== undefined && oldest === this.#suspect ? Math.round(now - oldest) : 0;
    if (stallMs > 0 && health.stallMs === 0)
      context.log.warn({ stallMs }, 'the disk does not complete writes; publishers are waiting for it');
    else if (stallMs === 0 && health.stallMs > 0) context.log.info({}, 'the disk completes writes again');
    health.stallMs = stallMs;
    if (this.#count > 0) health.writeMs = this.#totalMs / this.#count;
    else if (now - this.endedAt > KEPT_MS) health.writeMs = 0;
    context.gauge('disk_stall_seconds', stallMs / 1_000);
    context.gauge('disk_write_seconds', health.writeMs / 1_000);
    context.send(shardStatusAddress(context.node, context.shard), { type: 'durations', ...health });
    this.#suspect = oldest;
    this.#count = 0;
    this.#totalMs = 0;
  }
}
