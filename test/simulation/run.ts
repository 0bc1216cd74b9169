/**
 * Runs simulation seeds in child processes: `npm run simulate -- --seeds N --from S`. Prints progress, fault coverage,
 * and a reproduction command for each failing seed.
 */

import { type ChildProcess, fork } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import type { Mode } from './cluster/workload.ts';
import type { SimulationResult } from './simulation.ts';
import { CLUSTER_SIMULATIONS, NODE_SIMULATION, type Simulation } from './simulations.ts';
import { checkCounts, orRefuse, refuse } from './usage.ts';

/** Minimum activity for a simulated hour to count. */
const ACKED_PER_HOUR_LEAST = 10_000;
const FAULTS_PER_HOUR_LEAST = 20;
/** A seed simulates just under four minutes. */
const SEEDS_PER_HOUR = 16;
const HOUR_MS = 3_600_000;
const PROCESSES_MAX = 2;
const PROGRESS_MS = 5_000;
/** A seed takes about a second, so this timeout indicates an infinite loop even on a busy machine. */
const SEED_MS_MAX = 240_000;

/** A larger young generation reduces GC copying of short-lived simulations, and later seeds reuse the bytecode. */
const NODE_OPTIONS = [...process.execArgv, '--max-semi-space-size=64', '--no-flush-bytecode'];

const HELP = `Usage: npm run simulate -- [options]
       npm run simulate:cluster -- [options]
Simulates one node or three under random faults. A seed takes a few seconds of one core.

  --cluster        run a workload; simulate:cluster and --workload imply it
  --workload NAME  the workload, or all (default partitions):
                   ${CLUSTER_SIMULATIONS.map(({ name }) => name).join(', ')}
  --mode MODE      standalone or cluster (default: every third seed is standalone, except for partitions)
  --seeds N        number of seeds (default 200)
  --hours H        run H simulated hours of one node
  --from S         the first seed (default 1)
  --packs          flush into packs in every seed, not only in the even ones
  --shards N       give every node N shards (default: 1 to 8, drawn at each start of a node)
  --until-failure  stop at the first failing seed
  --trace          run only the seed given by --from and print every event
  --digests        print the digest of each run, to check determinism`;

const { values } = orRefuse(() =>
  parseArgs({
    options: {
      cluster: { type: 'boolean', default: false },
      workload: { type: 'string' },
      mode: { type: 'string' },
      seeds: { type: 'string', default: '200' },
      from: { type: 'string', default: '1' },
      hours: { type: 'string' },
      packs: { type: 'boolean' },
      shards: { type: 'string' },
      trace: { type: 'boolean', default: false },
      digests: { type: 'boolean', default: false },
      'until-failure': { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
      // Internal: marks a worker process.
      child: { type: 'boolean', default: false },
    },
  }),
);

checkCounts({ seeds: values.seeds, from: values.from, hours: values.hours, shards: values.shards });

const { workload = values.cluster ? 'partitions' : undefined } = values;
const mode = values.mode as Mode | undefined;
const named =
  workload === undefined
    ? [NODE_SIMULATION]
    : CLUSTER_SIMULATIONS.filter(({ name }) => [name, 'all'].includes(workload));
const simulations = named.filter(({ modes }) => mode === undefined || modes.includes(mode));
const [first] = simulations;
const choices = { mode, packs: values.packs, shards: values.shards ? Number(values.shards) : undefined };
const choiceFlags = [
  ...(mode ? ['--mode', mode] : []),
  ...(values.packs ? ['--packs'] : []),
  ...(values.shards ? ['--shards', values.shards] : []),
];

if (values.help) console.log(HELP);
else if (named.length === 0)
  refuse(`--workload is ${workload}; expected all, ${CLUSTER_SIMULATIONS.map(({ name }) => name).join(', ')}`);
else if (first === undefined) refuse(`--mode is ${mode}; expected ${named.at(-1)?.modes.join(' or ')}`);
else if (values.trace && simulations.length > 1) refuse('--trace needs a single workload');
else if (values.hours !== undefined && workload !== undefined) refuse('--hours is for one node; use --seeds');
else if (values.child) serve(first);
else if (values.trace) {
  const result = first.simulate({ seed: Number(values.from), ...choices, trace: (line) => console.log(line) });
  console.log(JSON.stringify(result, null, 2));
  process.exitCode = result.violations.length > 0 ? 1 : 0;
} else {
  const count = values.hours === undefined ? Number(values.seeds) : Math.ceil(Number(values.hours) * SEEDS_PER_HOUR);
  for (const simulation of simulations) {
    if (simulations.length > 1) console.log(`\n==== ${simulation.name}`);
    if (!(await runAll(simulation, Number(values.from), count))) process.exitCode = 1;
  }
}

/** Worker process: runs the seeds that it receives over IPC. */
function serve(simulation: Simulation): void {
  process.on('message', (seed: number) => process.send?.(attempt(simulation, seed)));
}

/** Reports an exception in the harness as a failed seed. */
function attempt({ simulate }: Simulation, seed: number): SimulationResult {
  try {
    return simulate({ seed, ...choices });
  } catch (error) {
    return nothing(seed, `the simulation threw: ${error instanceof Error ? error.stack : String(error)}`);
  }
}

function nothing(seed: number, why: string): SimulationResult {
  const counts = { digest: '', simulatedMs: 0, acked: 0, recordsRead: 0, faults: {}, marks: {} };
  return { seed, violations: [why], chosen: [], ...counts };
}

async function runAll(simulation: Simulation, from: number, count: number): Promise<boolean> {
  const begun = performance.now();
  const results: SimulationResult[] = [];
  const progress = setInterval(() => {
    const seconds = Math.round((performance.now() - begun) / 1_000);
    console.log(`${seconds} s: ${results.length} of ${count} seeds, ${failures(results).length} failed`);
  }, PROGRESS_MS);
  let next = from;
  const give = (): number | null => {
    const enough = values['until-failure'] && failures(results).length > 0;
    return next < from + count && !enough ? next++ : null;
  };
  const take = (result: SimulationResult): void => {
    results.push(result);
    tell(simulation, result);
  };
  const processes = Math.min(PROCESSES_MAX, availableParallelism(), count);
  try {
    await Promise.all(Array.from({ length: processes }, () => work(simulation, give, take)));
  } finally {
    clearInterval(progress);
  }
  return report(simulation, results, performance.now() - begun);
}

/** Feeds seeds to a worker process, replacing the worker if it hangs or exits. */
async function work(
  { flags }: Simulation,
  give: () => number | null,
  take: (result: SimulationResult) => void,
): Promise<void> {
  for (let seed = give(); seed !== null; ) {
    const child = fork(import.meta.filename, ['--child', ...flags, ...choiceFlags], { execArgv: NODE_OPTIONS });
    const ended = new Promise((resolve) => child.once('exit', resolve));
    while (seed !== null) {
      const result = await runIn(child, seed);
      take(result ?? nothing(seed, `no result within ${SEED_MS_MAX / 1_000} s`));
      seed = give();
      if (result === null) break;
    }
    child.kill('SIGKILL');
    await ended;
  }
}

/** @returns null if the worker exits or times out. */
function runIn(child: ChildProcess, seed: number): Promise<SimulationResult | null> {
  return new Promise((resolve) => {
    const settle = (result: SimulationResult | null): void => {
      clearTimeout(timer);
      child.removeAllListeners('message');
      child.removeListener('exit', gone);
      resolve(result);
    };
    const gone = (): void => settle(null);
    const timer = setTimeout(gone, SEED_MS_MAX);
    child.on('message', (result) => settle(result as SimulationResult));
    child.on('exit', gone);
    child.send(seed);
  });
}

function failures(results: readonly SimulationResult[]): SimulationResult[] {
  return results.filter(({ violations }) => violations.length > 0);
}

function tell({ flags }: Simulation, { seed, digest, violations, chosen }: SimulationResult): void {
  if (values.digests) console.log(`${seed} ${digest}`);
  if (violations.length === 0) return;
  console.log(`seed ${seed} failed, with ${chosen.join(', ') || 'no faults'}:`);
  for (const violation of violations.slice(0, 3)) console.log(`  ${violation}`);
  console.log(`  again: node test/simulation/run.ts ${[...flags, ...choiceFlags, '--from', seed].join(' ')} --trace`);
}

/** Formats the summed counts by name, most frequent first. */
function table(counts: readonly Readonly<Record<string, number>>[]): string {
  const sums = new Map<string, number>();
  for (const each of counts)
    for (const [name, count] of Object.entries(each)) sums.set(name, (sums.get(name) ?? 0) + count);
  const rows = [...sums].sort(([a, x], [b, y]) => y - x || (a < b ? -1 : 1));
  return rows.map(([name, count]) => `  ${String(count).padStart(7)}  ${name}`).join('\n');
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}

/** Groups consecutive seeds into simulated hours. Returns how many hours had enough activity, and the total. */
function hoursOf(results: readonly SimulationResult[]): readonly [counting: number, whole: number] {
  let [counting, whole, ms, acked, faults] = [0, 0, 0, 0, 0];
  for (const result of results.toSorted((one, other) => one.seed - other.seed)) {
    ms += result.simulatedMs;
    acked += result.acked;
    faults += sum(Object.values(result.faults));
    if (ms < HOUR_MS) continue;
    const hours = ms / HOUR_MS;
    whole += 1;
    if (acked >= hours * ACKED_PER_HOUR_LEAST && faults >= hours * FAULTS_PER_HOUR_LEAST) counting += 1;
    [ms, acked, faults] = [0, 0, 0];
  }
  return [counting, whole];
}

/** Prints the summary. Returns true if all seeds passed and enough hours had the minimum activity. */
function report({ coverage }: Simulation, results: readonly SimulationResult[], ms: number): boolean {
  const hours = sum(results.map(({ simulatedMs }) => simulatedMs)) / HOUR_MS;
  const acked = sum(results.map((result) => result.acked));
  const faults = sum(results.flatMap((result) => Object.values(result.faults)));
  console.log(`\nfaults injected\n${table(results.map((result) => result.faults))}`);
  console.log(`\ncoverage markers\n${table(results.map(({ marks }) => marks))}`);
  const met = new Set(results.flatMap((result) => [...Object.keys(result.faults), ...Object.keys(result.marks)]));
  const unmet = coverage(mode).filter((name) => !met.has(name));
  console.log(`\nnever hit: ${unmet.join('; ') || 'none'}`);
  const rates = `${Math.round(acked / hours)} acknowledged operations and ${Math.round(faults / hours)} faults an hour`;
  console.log(
    `\n${results.length} seeds, ${hours.toFixed(1)} simulated hours in ${(ms / 1_000).toFixed(0)} s: ${rates}`,
  );
  const [counting, whole] = hoursOf(results);
  const least = `${ACKED_PER_HOUR_LEAST} acknowledged operations and ${FAULTS_PER_HOUR_LEAST} faults`;
  if (whole > 0) console.log(`${counting} of ${whole} simulated hours had at least ${least}`);
  const counts = counting >= Number(values.hours ?? whole);
  const failed = failures(results).map(({ seed }) => seed);
  console.log(failed.length === 0 ? 'all passed' : `failed: ${failed.sort((a, b) => a - b).join(' ')}`);
  return failed.length === 0 && counts;
}
