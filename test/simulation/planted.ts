/**
 * Mutation test: plants each bug in a copy of the sources, and runs its test or simulation until that fails. The same
 * test or seed must pass without the bug. Usage: `npm run simulate:planted`.
 *
 * For the bugs that a simulation must catch, planted/seeds.json has the seed that last did so, which is tried first. After
 * a change of the broker's timing, the same seed can produce a different run, which misses the bug. The command then
 * searches for another seed, and `--record` saves the result. A bug that names a workload is searched for on a simulated
 * cluster, unless it has `mode: 'standalone'`.
 */

import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { PLANTED_BUGS, readSeeds, SEEDS_FILE } from './planted/all.ts';
import type { PlantedBug } from './planted/bugs.ts';
import { checkCounts, orRefuse, refuse } from './usage.ts';

const ROOT = join(import.meta.dirname, '../..');
const HELP = `Usage: npm run simulate:planted -- [options]
Plants each bug in a copy of the sources and reports the seed or test that catches it. The seed that caught a bug
last time is tried first.

  --only TEXT  plant only the bugs whose name or file contains this text; may be given several times:
${PLANTED_BUGS.map(({ name }) => `               ${name}`).join('\n')}
  --seeds N    maximum seeds to search per bug (default 200)
  --record     save the seeds that caught the bugs`;

const { values } = orRefuse(() =>
  parseArgs({
    options: {
      seeds: { type: 'string', default: '200' },
      only: { type: 'string', multiple: true, default: [''] },
      record: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  }),
);

checkCounts({ seeds: values.seeds });

interface Failure {
  /** Absent if a test failed. */
  readonly seed?: number;
  readonly description: string;
}

/** A copy of the sources. */
class Checkout {
  readonly #folder = mkdtempSync(join(tmpdir(), 'callboard-planted-'));
  /** The tests and seeds that pass without a bug. Many bugs share one. */
  readonly #passing = new Set<string>();

  constructor() {
    for (const part of ['bin', 'src', 'actors', 'runtime', 'test', 'ava.config.js', 'package.json', 'tsconfig.json'])
      cpSync(join(ROOT, part), join(this.#folder, part), { recursive: true });
    symlinkSync(join(ROOT, 'node_modules'), join(this.#folder, 'node_modules'));
  }

  remove(): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }

  /** Null if the bug is missed. Throws if the failure is not due to the bug. */
  catch(bug: PlantedBug, recorded: number | undefined): Failure | null {
    const path = join(this.#folder, bug.file);
    const text = readFileSync(path, 'utf8');
    const parts = text.split(bug.old);
    if (parts.length !== 2)
      throw new Error(`the snippet occurs ${parts.length - 1} times in ${bug.file}, expected once`);
    writeFileSync(path, parts.join(bug.planted));
    let failure: Failure | null;
    try {
      failure = bug.test === undefined ? this.#search(bug, recorded) : this.#test(bug.test);
    } finally {
      writeFileSync(path, text);
    }
    const key = bug.test ?? `${flagsOf(bug)} ${failure?.seed}`;
    if (failure === null || this.#passing.has(key)) return failure;
    const unplanted = bug.test === undefined ? this.#simulate(bug, failure.seed as number, 1) : this.#test(bug.test);
    if (unplanted !== null) throw new Error(`it also fails without the bug: ${unplanted.description}`);
    this.#passing.add(key);
    return failure;
  }

  #search(bug: PlantedBug, recorded: number | undefined): Failure | null {
    const known = recorded === undefined ? null : this.#simulate(bug, recorded, 1);
    if (known !== null) return known;
    const found = this.#simulate(bug, bug.seed ?? 1, Number(values.seeds));
    if (found !== null && this.#simulate(bug, found.seed as number, 1) === null)
      throw new Error(`seed ${found.seed} does not fail again`);
    return found;
  }

  #simulate(bug: PlantedBug, from: number, count: number): Failure | null {
    const range = ['--from', String(from), '--seeds', String(count), '--until-failure'];
    const output = this.#node(['test/simulation/run.ts', ...flagsOf(bug), ...range]);
    const [, seed, violation] = /^seed (\d+) failed.*\n +(.*)/m.exec(output) ?? [];
    if (seed === undefined && !output.includes('all passed')) throw new Error(`the simulation did not run: ${output}`);
    // An overloaded machine must not pass for a caught bug.
    if (violation?.startsWith('no result')) throw new Error(`seed ${seed}: ${violation}`);
    return seed === undefined ? null : { seed: Number(seed), description: `seed ${seed}, ${violation?.slice(0, 200)}` };
  }

  #test(file: string): Failure | null {
    const output = this.#node([join(ROOT, 'node_modules/.bin/ava'), '--fail-fast', file]);
    if (/\d+ tests? (failed|remained pending)/.test(output)) return { description: file };
    if (!/\d+ tests? passed/.test(output)) throw new Error(`${file} did not run: ${output}`);
    return null;
  }

  #node(args: readonly string[]): string {
    const env = { ...process.env, NODE_COMPILE_CACHE: join(this.#folder, '.cache') };
    const { stdout, stderr } = spawnSync(process.execPath, args, { cwd: this.#folder, encoding: 'utf8', env });
    return stdout + stderr;
  }
}

function flagsOf({ workload, cluster, mode = 'cluster' }: PlantedBug): string[] {
  return workload === undefined ? (cluster ? ['--cluster'] : []) : ['--workload', workload, '--mode', mode];
}

function main(): boolean {
  const matches = ({ name, file }: PlantedBug, text: string): boolean => name.includes(text) || file.includes(text);
  for (const text of values.only)
    if (!PLANTED_BUGS.some((bug) => matches(bug, text)))
      refuse(`--only is ${text}; no bug has that in its name or file`);
  const bugs = PLANTED_BUGS.filter((bug) => values.only.some((text) => matches(bug, text)));
  const checkout = new Checkout();
  let missed = 0;
  for (const bug of bugs) {
    const begun = performance.now();
    const tell = (verdict: string, detail: string): void =>
      console.log(`${verdict} ${bug.name} (${((performance.now() - begun) / 1_000).toFixed(0)} s): ${detail}`);
    try {
      const failure = checkout.catch(bug, readSeeds()[bug.name]);
      if (failure === null) missed++;
      tell(failure === null ? 'MISSED' : 'caught', failure?.description ?? bug.why);
      if (values.record && failure?.seed !== undefined)
        writeFileSync(SEEDS_FILE, `${JSON.stringify({ ...readSeeds(), [bug.name]: failure.seed }, null, 2)}\n`);
    } catch (error) {
      missed++;
      tell('BROKEN', (error as Error).message);
    }
  }
  checkout.remove();
  console.log(missed === 0 ? 'all were caught' : `${missed} were not caught`);
  return missed === 0;
}

if (values.help) console.log(HELP);
else process.exitCode = main() ? 0 : 1;
