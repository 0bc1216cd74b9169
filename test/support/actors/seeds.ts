/** Runs a randomized test for a range of seeds and prints the command that reproduces each failure. */
import type { ExecutionContext } from 'ava';

interface SeededRun {
  readonly steps: readonly string[];
  /** Batches that were acknowledged. */
  readonly acks: number;
  all(): void;
}

export interface SeededTest {
  /** Environment variable that selects the seeds: `7` or `1-5000`. */
  readonly variable: string;
  /** The consecutive seeds to run if the variable is unset. */
  readonly seeds: readonly number[];
  /** Path of the test file, relative to the project root. */
  readonly file: string;
  /** Minimum average of acknowledged batches per seed, to guard against vacuous runs. */
  readonly acksLeast: number;
  readonly make: (seed: number) => SeededRun;
}

export function runSeeds(t: ExecutionContext, { variable, seeds, file, acksLeast, make }: SeededTest): void {
  const [first = 1, last = first] = (process.env[variable] ?? `${seeds[0]}-${seeds.at(-1)}`).split('-').map(Number);
  const failures: string[] = [];
  let acks = 0;
  for (let seed = first; seed <= last; seed++) {
    const run = make(seed);
    try {
      run.all();
    } catch (error) {
      if (first === last) t.log(run.steps.join('\n'));
      failures.push(`${error}; with every step: ${variable}=${seed} npx ava ${file}`);
    }
    acks += run.acks;
  }
  t.deepEqual(failures, []);
  t.true(acks > acksLeast * (last - first), `only ${acks} batches were acknowledged, too few for a meaningful test`);
}
