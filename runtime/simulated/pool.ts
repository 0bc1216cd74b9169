/**
 * A job pool that runs each job synchronously after a simulated delay. Arguments and results are cloned, as they are
 * between real threads.
 */
import type { Clock, Pool } from '../ports.ts';
import type { SeededRandom } from './random.ts';

export interface SimulatedPoolOptions {
  /** The host's clock, so that a crash cancels its jobs. */
  readonly clock: Clock;
  readonly random: SeededRandom;
  /** Synchronous job functions, by name. */
  readonly jobs: Readonly<Record<string, (argument: never) => unknown>>;
  /** Latency range per job. Default: 1 to 10. */
  readonly latencyMs?: readonly [least: number, most: number];
}

export class SimulatedPool implements Pool {
  readonly #options: SimulatedPoolOptions;
  readonly #jobs: ReadonlyMap<string, (argument: never) => unknown>;

  constructor(options: SimulatedPoolOptions) {
    this.#options = options;
    this.#jobs = new Map(Object.entries(options.jobs));
  }

  run(job: string, argument: unknown, done: (error: string | null, result?: unknown) => void): void {
    const { clock, random, latencyMs = [1, 10] } = this.#options;
    clock.after(random.between(...latencyMs), () => {
      const { error, result } = this.#perform(job, argument);
      if (error === null) done(null, result);
      else done(error);
    });
  }

  #perform(job: string, argument: unknown): { readonly error: string | null; readonly result?: unknown } {
    const perform = this.#jobs.get(job);
    if (perform === undefined) return { error: `no job is named ${job}` };
    try {
      return { error: null, result: structuredClone(perform(structuredClone(argument) as never)) };
    } catch (error) {
      // Like the real pool, report an exception as the job's error.
      return { error: error instanceof Error ? error.message : String(error) };
    }
  }
}
