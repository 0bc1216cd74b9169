/** Compares the start-up cost and idle memory of default standalone nodes from two checkouts. Needs Linux's /proc. */

import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { LISTENERS } from '../../src/model/listeners.ts';
import { apiVersions } from '../../src/protocols/kafka/calls/api-versions.ts';
import { freePorts } from '../../src/testing/free-ports.ts';
import { Wire } from '../support/kafka/wire.ts';
import { root } from '../support/source.ts';

/** Past the background load of the Kafka protocol and the first evaluation of the alert rules. */
const IDLE_MS = 20_000;

/** Moves every default listener that the checkout knows to a free port. */
function freePortFlags(bin: string): string[] {
  const settings = execFileSync(process.execPath, [bin, 'config'], { encoding: 'utf8' });
  return ['admin', ...new Set(LISTENERS.map(({ protocol }) => protocol))]
    .filter((protocol) => settings.includes(`${protocol}.port`))
    .map((protocol) => `--${protocol}-port=0`);
}

/** Appends a byte to a file for each module that any thread loads. */
const moduleCounter = (file: string): string => `
  import { appendFileSync } from 'node:fs';
  import { registerHooks } from 'node:module';
  registerHooks({ load: (url, context, next) => (appendFileSync(${JSON.stringify(file)}, '.'), next(url, context)) });`;

function cpuMs(pid: number): number {
  const nanosecondsOf = (thread: string) =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10);
  return readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => sum + nanosecondsOf(thread), 0) / 1e6;
}

async function measure(checkout: string, idleMs: number, countsModules = false) {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'callboard-bench-'));
  const bin = join(checkout, 'bin', 'callboard.js');
  const counter = join(folder.path, 'modules');
  const preload = countsModules
    ? ['--import', `data:text/javascript,${encodeURIComponent(moduleCounter(counter))}`]
    : [];
  const flags = [`--data=${join(folder.path, 'data')}`, '--json', '--log-level=error', ...freePortFlags(bin)];
  const kafkaPort = await freePorts();
  flags.push(`--kafka-port=${kafkaPort}`);
  const startedAt = performance.now();
  const child = spawn(process.execPath, [...preload, bin, 'start', ...flags], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exited = once(child, 'exit');
  const sample = () => ({
    wallMs: performance.now() - startedAt,
    cpuMs: cpuMs(Number(child.pid)),
    mib: Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${child.pid}/status`, 'utf8'))?.[1]) / 1_024,
    modules: countsModules ? readFileSync(counter).length : 0,
  });
  try {
    await Promise.race([once(child.stdout, 'data'), exited]);
    if (child.exitCode !== null) throw new Error(`the node in ${checkout} did not start`);
    const ready = sample();
    const wire = await Wire.connect(kafkaPort);
    await wire.request(apiVersions, 0, {});
    const kafka = sample();
    wire.end();
    await setTimeout(idleMs);
    return { ready, kafka, idle: sample() };
  } finally {
    // Only a clean exit writes the compile cache.
    child.kill('SIGTERM');
    await exited;
  }
}

type Run = Awaited<ReturnType<typeof measure>>;
type Pair = readonly [other: Run, own: Run];

const median = (values: number[]): number => values.sort((a, b) => a - b)[values.length >> 1] ?? Number.NaN;

function row(pairs: readonly Pair[], read: (run: Run) => number) {
  const other = median(pairs.map(([run]) => read(run)));
  const own = median(pairs.map(([, run]) => read(run)));
  return { other: Math.round(other), this: Math.round(own), 'change, %': Math.round(100 * (own / other - 1)) };
}

export async function compareFootprint(other: string, rounds: number): Promise<void> {
  const together = (countsModules: boolean): Promise<Pair> =>
    Promise.all([measure(other, IDLE_MS, countsModules), measure(root, IDLE_MS, countsModules)]);
  // Counting distorts the other figures, so it gets the run that fills the compile cache.
  const counted = [await together(true)];
  const starts: Pair[] = [];
  for (let round = 0; round < rounds; round++) starts.push([await measure(other, 0), await measure(root, 0)]);
  const idled = [await together(false)];
  console.table({
    'modules when ready': row(counted, ({ ready }) => ready.modules),
    'modules when idle': row(counted, ({ idle }) => idle.modules),
    'CPU time to ready, ms': row(starts, ({ ready }) => ready.cpuMs),
    'CPU time to a Kafka response, ms': row(starts, ({ kafka }) => kafka.cpuMs),
    'wall time to ready, ms': row(starts, ({ ready }) => ready.wallMs),
    'memory when ready, MiB': row(starts, ({ ready }) => ready.mib),
    'memory when idle, MiB': row(idled, ({ idle }) => idle.mib),
  });
}
