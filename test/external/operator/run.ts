/**
 * Runs seeds of the operator's test: `npm run test:operator -- --seeds N --from S`. See docs/contributing/testing.md.
 *
 * A ledger records every acknowledgement and every delivery, and each step tells it which messages the manual allows
 * that step to drop or repeat. A refusal or a dry run allows nothing, and the numbers that a dry run reports must agree
 * with the ledger.
 *
 * Some steps let weeks pass, lock a user out, add a partition or crash a consumer. None of that is a limit or a command that
 * a user chose, so the only losses allowed are those that Kafka's groups and share groups have too.
 *
 * Some steps make a mistake and undo it, with a crash, a restart or a full disk in between. They are allowed no loss,
 * unless the entry was given up or forgotten.
 *
 * A seed also draws its tiered and archived topics, and may act as an app's user, or run with little disk or memory.
 *
 * At the end, the test resumes everything and waits for the consumers. It fails if a message is missing or repeated
 * beyond those allowances, or if a consumer's status is not true. It then runs the seed again with fewer steps, and
 * prints the shortest sequence that still fails, as commands. A seed fixes the steps but not their timing, so a failure
 * may need several runs.
 *
 * With `--cluster`, the test uses three nodes with accounts. With `--standby`, a second site mirrors the first, and
 * some steps lose or switch sites. The ledger then allows the loss and the repetition of what came after the times in
 * the mirror's status. It never allows a consumer to skip a message that the promoted site has.
 */
import { createRequire } from 'node:module';
import { parseArgs } from 'node:util';
import { type Layout, layoutOf } from '../../support/operator/layout.ts';
import { favour, plan, planWithStandby, type Step } from '../../support/operator/plan.ts';
import { describeFailure, type Result, runScenario } from '../../support/operator/scenario.ts';
import { shrink } from '../../support/operator/shrink.ts';
import { startTargets } from '../../support/operator/targets.ts';

const HELP = `Usage: npm run test:operator -- [options]
Issues an operator's commands at random on real nodes. Needs PostgreSQL and Mosquitto.
  --seeds N           how many seeds to run (default: 1)
  --from S            the first seed (default: 1)
  --steps K           the steps of each seed (default: 20, or 9 with --standby)
  --only 3,7          runs only these steps
  --favour PATTERN    makes every other step one whose name matches, such as undo
  --cluster           three nodes with accounts, instead of one
  --standby           adds a second site with a mirror, and steps that lose and switch sites
  --shards N          the shards of each node (default: 1)
  --parallel P        how many seeds run at once (default: 4, or 2 with --cluster)
  --no-shrink         does not look for a shorter sequence after a failure
  --shrink-seconds T  how long to look for one (default: 300)
  --verbose           also prints the commands of the seeds that pass, and the nodes' logs`;

const [text, flag] = [{ type: 'string' }, { type: 'boolean', default: false }] as const;
const { values } = parseArgs({
  options: {
    ...{
      seeds: text,
      from: text,
      steps: text,
      only: text,
      favour: text,
      shards: text,
      parallel: text,
      'shrink-seconds': text,
    },
    ...{ cluster: flag, standby: flag, 'no-shrink': flag, verbose: flag, help: flag },
  },
});
if (values.help) {
  console.log(HELP);
  process.exit(0);
}

function count(name: string, given: string | undefined, byDefault: number): number {
  if (given === undefined) return byDefault;
  if (/^[1-9]\d*$/.test(given)) return Number(given);
  console.error(`--${name} is "${given}"; expected a whole number from 1`);
  process.exit(2);
}

const [seeds, from, length] = [
  count('seeds', values.seeds, 1),
  count('from', values.from, 1),
  count('steps', values.steps, values.standby ? 9 : 20),
];
const only = values.only?.split(',').map((one) => count('only', one, 0));
const sites = { isCluster: values.cluster, hasStandby: values.standby, shards: count('shards', values.shards, 1) };
const parallel = count('parallel', values.parallel, sites.isCluster ? 2 : 4);
const shrinkMs = 1_000 * count('shrink-seconds', values['shrink-seconds'], 300);

// The nodes inherit the cache, so each source file is compiled once.
createRequire(import.meta.url)('../../../bin/compile-cache.js').enablePrivateCompileCache();
// A stock client can reject a promise of its own when its node is killed, which must not end the other seeds.
process.on('unhandledRejection', (error) => console.error(`unhandled: ${(error as Error)?.stack ?? error}`));
const targets = await startTargets();
async function exit(code: number): Promise<never> {
  await targets[Symbol.asyncDispose]();
  process.exit(code);
}
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => exit(130));

function replayCommand(seed: number, steps: readonly Step[]): string {
  const flags = [
    `--from ${seed} --steps ${length}`,
    steps.length < length && steps.length > 0 && `--only ${steps.map(({ number }) => number)}`,
    values.favour && `--favour '${values.favour}'`,
    sites.isCluster && '--cluster',
    sites.hasStandby && '--standby',
    sites.shards > 1 && `--shards ${sites.shards}`,
  ];
  return `npm run test:operator -- ${flags.filter(Boolean).join(' ')} --no-shrink`;
}

/** Looks for fewer steps that cause the first violation again. */
async function shorten(layout: Layout, steps: readonly Step[], failure: Result): Promise<[readonly Step[], Result]> {
  const [{ kind, subject } = { kind: '', subject: '' }] = failure.violations;
  const deadline = performance.now() + shrinkMs;
  let last = failure;
  async function fails(some: readonly Step[]): Promise<boolean> {
    const result = await runScenario(targets, layout, some);
    const isSame = result.violations.some((one) => one.kind === kind && one.subject === subject);
    if (isSame) last = result;
    return isSame;
  }
  const concernsSubject = ({ consumer, action }: Step) => consumer.name === subject || action.covers.length === 0;
  return [await shrink(steps, fails, () => performance.now() > deadline, [concernsSubject]), last];
}

const failed: number[] = [];
const known = new Map<string, number[]>();

async function runSeed(seed: number): Promise<void> {
  const began = performance.now();
  const layout = layoutOf(seed, sites);
  const planned = (layout.hasStandby ? planWithStandby : plan)(seed, length, layout);
  const drawn = values.favour ? favour(planned, new RegExp(values.favour), layout) : planned;
  const steps = drawn.filter(({ number }) => only?.includes(number) ?? true);
  const result = await runScenario(targets, layout, steps);
  for (const { description } of result.known) known.set(description, [...(known.get(description) ?? []), seed]);
  const verdict = result.violations.map(({ kind, subject }) => `${kind}: ${subject}`).join(', ');
  console.log(
    `seed ${seed} ${verdict ? `FAILED (${verdict})` : 'passed'} in ${Math.round((performance.now() - began) / 1_000)} s, with ${result.summary}`,
  );
  if (values.verbose) console.log(`${verdict ? '' : describeFailure(result)}\n${result.log}`);
  if (!verdict) return;
  failed.push(seed);
  const [shortest, failure] = values['no-shrink'] ? [steps, result] : await shorten(layout, steps, result);
  console.log(`\nSeed ${seed} fails with ${shortest.length} steps:\n${describeFailure(failure)}`);
  console.log(`To replay it: ${replayCommand(seed, shortest)}\n`);
}

let next = from;
const runners = Array.from({ length: parallel }, async () => {
  while (next < from + seeds) await runSeed(next++);
});
await Promise.all(runners);
for (const [description, found] of known) console.log(`Known fault, in seeds ${found.join(', ')}: ${description}`);
console.log(
  `${seeds - failed.length} of ${seeds} seeds passed${failed.length > 0 ? `; failed: ${failed.join(', ')}` : ''}.`,
);
await exit(failed.length > 0 ? 1 : 0);
