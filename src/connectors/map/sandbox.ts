/** Evaluates JSONata in a process with a memory limit and no environment, which starts when it is first needed. */
import { MIB } from '../../model/limits.ts';
import { MEMORY_BYTES, type Outcome, type SandboxInput, SandboxPool } from './sandbox-pool.ts';

const RESULTS_MAX = 10_000;
export const RESULT_CHARS_MAX = 4 * MIB;

export type { Outcome, SandboxInput };

const pool = new SandboxPool();

export class Sandbox {
  readonly #deadlineMs: number;
  #tail: Promise<unknown> = Promise.resolve();
  /** After the process has ended, this many inputs go alone, to find the one that ends it. */
  #alone = 0;

  constructor(deadlineMs: number) {
    this.#deadlineMs = deadlineMs;
  }

  /** Returns the outcomes of the first inputs, at least one. @throws if the process fails for another reason. */
  evaluate(expression: string, inputs: readonly SandboxInput[]): Promise<Outcome[]> {
    const result = this.#tail.then(() => this.#evaluate(expression, inputs));
    this.#tail = Promise.allSettled([result]);
    return result;
  }

  close(): void {
    pool.release(this);
  }

  async #evaluate(expression: string, all: readonly SandboxInput[]): Promise<Outcome[]> {
    const limits = { deadlineMs: this.#deadlineMs, resultCharsMax: RESULT_CHARS_MAX, resultsMax: RESULTS_MAX };
    for (;;) {
      const inputs = this.#alone > 0 ? all.slice(0, 1) : all;
      this.#alone = Math.max(0, this.#alone - 1);
      const response = await pool.evaluate(this, { expression, inputs, ...limits });
      if (typeof response !== 'string') return response;
      if (!/memory|SIGTRAP/.test(response)) throw new Error(`the process of map failed: ${response}`);
      this.#alone = inputs.length === 1 ? 0 : inputs.length;
      if (inputs.length === 1) return [`it needs more than ${MEMORY_BYTES / MIB} MiB of memory`];
    }
  }
}
