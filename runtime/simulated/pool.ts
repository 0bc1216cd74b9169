/**
 * A thread pool that runs each call synchronously after a simulated delay. Arguments and results are cloned, as they
 * are between real threads.
 */
import type { Clock, Pool } from '../ports.ts';
import type { SeededRandom } from './random.ts';

export interface SimulatedPoolOptions {
  /** The host's clock, so that a crash cancels its calls. */
  readonly clock: Clock;
  readonly random: SeededRandom;
  /** Synchronous functions, by name. */
  readonly functions: Readonly<Record<string, (argument: never) => unknown>>;
  /** Latency range per call. Default: 1 to 10. */
  readonly latencyMs?: readonly [least: number, most: number];
}

export class SimulatedPool implements Pool {
  readonly #options: SimulatedPoolOptions;
  readonly #functions: ReadonlyMap<string, (argument: never) => unknown>;

  constructor(options: SimulatedPoolOptions) {
    this.#options = options;
    this.#functions = new Map(Object.entries(options.functions));
  }

  run(functionName: string, argument: unknown, done: (error: string | null, result?: unknown) => void): void {
    const { clock, random, latencyMs = [1, 10] } = this.#options;
    clock.after(random.between(...latencyMs), () => {
      const { error, result } = this.#perform(functionName, argument);
      if (error === null) done(null, result);
      else done(error);
    });
  }

  #perform(functionName: string, argument: unknown): { readonly error: string | null; readonly result?: unknown } {
    const perform = this.#functions.get(functionName);
    if (perform === undefined) return { error: `no pool function is named ${functionName}` };
    try {
      return { error: null, result: structuredClone(perform(structuredClone(argument) as never)) };
    } catch (error) {
      // Like the real pool, report an exception as the call's error.
      return { error: error instanceof Error ? error.message : String(error) };
    }
  }
}
