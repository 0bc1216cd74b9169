/** `npm run bench -- cliffs`: whether the cost of an operation follows its work, at any size, in any crowd and at any age. */
import { readdirSync } from 'node:fs';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../../support/source.ts';
import { measure, report } from './measure.ts';
import { MOSQUITTO, type Workload } from './workload.ts';

const workloads = new Map<string, Workload>();
for (const file of readdirSync(join(import.meta.dirname, 'workloads')).sort())
  workloads.set(basename(file, '.ts'), (await import(`./workloads/${file}`)).workload);

const HELP = `Usage: npm run bench -- cliffs [options]
Measures the broker's CPU time per operation, with all its threads and child processes, on one shard.
The cases of a workload take turns, and the figures are medians. Needs Linux, and Mosquitto unless --no-peers is given.

  --only NAME        run only this workload; may be given several times
  --case TEXT        run only the cases whose name contains this text; may be given several times
  --rounds N         counted rounds of each case (default 5)
  --seconds N        length of a round (default 1)
  --warm N           seconds of warm-up for each case (default 3)
  --checkout FOLDER  measure another checkout, which has its packages installed
  --nodes N          measure the sum of a cluster's nodes (default 1)
  --no-peers         leave out the other brokers
  --node-flag=FLAG   start the broker with this flag of Node, such as --cpu-prof; may be given several times

${[...workloads].map(([name, { about }]) => `  ${name.padEnd(18)} ${about}`).join('\n')}`;

const { values } = parseArgs({
  options: {
    only: { type: 'string', multiple: true, default: [...workloads.keys()] },
    case: { type: 'string', multiple: true, default: [''] },
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '1' },
    warm: { type: 'string', default: '3' },
    checkout: { type: 'string', default: root },
    nodes: { type: 'string', default: '1' },
    'no-peers': { type: 'boolean', default: false },
    'node-flag': { type: 'string', multiple: true, default: [] },
    help: { type: 'boolean' },
  },
});

function positive(name: 'rounds' | 'seconds' | 'warm' | 'nodes'): number {
  if (!(Number(values[name]) > 0)) throw new Error(`--${name} must be above 0; got ${values[name]}`);
  return Number(values[name]);
}

function workloadNamed(name: string): Workload {
  const workload = workloads.get(name);
  if (workload === undefined) throw new Error(`--only takes ${[...workloads.keys()].join(', ')}; got ${name}`);
  const unknown = workload.ratios.flatMap(({ of, against }) => [of, against]).find((one) => !(one in workload.cases));
  if (unknown !== undefined) throw new Error(`a ratio of ${name} names the case "${unknown}", which does not exist`);
  return workload;
}

async function runWorkload(name: string, { cases, ratios }: Workload): Promise<void> {
  const chosen = Object.entries(cases).filter(
    ([title, { server }]) =>
      values.case.some((text) => title.includes(text)) && !(values['no-peers'] && server === MOSQUITTO),
  );
  if (chosen.length === 0) return;
  const plan = { rounds: positive('rounds'), seconds: positive('seconds'), warmSeconds: positive('warm') };
  await using cleanup = new AsyncDisposableStack();
  const { path: below } = cleanup.use(await mkdtempDisposable(join(tmpdir(), 'callboard-cliffs-')));
  const checkout = resolve(values.checkout);
  const site = { below, checkout, nodes: positive('nodes'), nodeFlags: values['node-flag'], cleanup };
  console.log(`\n## ${name}\n\n${report(await measure(site, chosen, plan), ratios)}`);
}

// Exiting kills the servers, which a signal alone would leave running.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
if (values.help) console.log(HELP);
else
  for (const [name, workload] of values.only.map((one) => [one, workloadNamed(one)] as const))
    await runWorkload(name, workload);
// Clients that a workload left open may still try to reconnect.
process.exit();
