/**
 * Mutation test of the simulation: plants each bug in a copy of the sources and runs seeds until one fails. The failure
 * must reproduce with the printed command and disappear without the bug. Usage: `npm run simulate:planted`.
 */

import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { type PlantedBug, bugs as storageBugs } from './planted/bugs.ts';
import { clusterBugs } from './planted/cluster-bugs.ts';
import { queueBugs } from './planted/queue-bugs.ts';
import { raftBugs } from './planted/raft-bugs.ts';

const bugs = [...storageBugs, ...queueBugs, ...clusterBugs, ...raftBugs];

const ROOT = join(import.meta.dirname, '../..');
const HELP = `Usage: npm run simulate:planted -- [options]
Plants each bug in a copy of the sources and reports the seed or test that catches it. Takes about 15 minutes.

  --only NAME  plant only this bug:${bugs.map(({ name }) => `\n               ${name}`).join('')}
  --seeds N    maximum seeds per bug (default 200)`;

const { values } = parseArgs({
  options: {
    seeds: { type: 'string', default: '200' },
    only: { type: 'string' },
    help: { type: 'boolean', default: false },
  },
});

/** Timeout for reproducing a failure. */
const AGAIN_MS_MAX = 300_000;

/** Copies the sources to a temporary folder. */
function copy(): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-planted-'));
  for (const part of ['bin', 'src', 'actors', 'runtime', 'test', 'ava.config.js', 'package.json', 'tsconfig.json'])
    cpSync(join(ROOT, part), join(folder, part), { recursive: true });
  symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'));
  return folder;
}

/** A checkout with the bug in it. */
function plant(bug: PlantedBug): string {
  const folder = copy();
  const path = join(folder, bug.file);
  const text = readFileSync(path, 'utf8');
  const places = text.split(bug.old).length - 1;
  if (places !== 1) throw new Error(`${bug.name}: the snippet occurs ${places} times in ${bug.file}, expected once`);
  writeFileSync(
    path,
    text.replace(bug.old, () => bug.planted),
  );
  return folder;
}

function passes(test: string, folder: string): boolean {
  const ava = join(ROOT, 'node_modules/.bin/ava');
  const { stdout, status } = spawnSync(ava, [test], { cwd: folder, encoding: 'utf8' });
  if (!/passed|failed/.test(stdout)) throw new Error(`${test} did not run: ${stdout}`);
  return status === 0;
}

/** Runs the reproduction command of a seed and returns whether it fails. */
function failsAgain(command: string, folder: string): boolean {
  const [program, ...given] = command.split(' ');
  const executable = program === 'node' ? process.execPath : String(program);
  const { status } = spawnSync(executable, given, { cwd: folder, stdio: 'ignore', timeout: AGAIN_MS_MAX });
  if (status === null) throw new Error(`${command} did not end in ${AGAIN_MS_MAX / 1_000} s`);
  return status !== 0;
}

/** Returns the test or seed that caught the bug, or null. Throws if it also fails without the bug. */
function findFailure(bug: PlantedBug, folder: string, unmodified: string): string | null {
  if (bug.test !== undefined) {
    if (!passes(bug.test, unmodified)) throw new Error(`${bug.test} fails without ${bug.name}`);
    return passes(bug.test, folder) ? null : bug.test;
  }
  const seeds = ['test/simulation/run.ts', '--seeds', values.seeds, '--until-failure', '--from', String(bug.seed ?? 1)];
  if (bug.cluster) seeds.push('--cluster');
  const { stdout, status } = spawnSync(process.execPath, seeds, { cwd: folder, encoding: 'utf8' });
  if (status === 0) return null;
  const lines = stdout.split('\n');
  const at = lines.findIndex((line) => /^seed \d+ failed/.test(line));
  const again = lines.slice(at).find((line) => /^ +again: /.test(line));
  if (at < 0 || again === undefined) return null;
  const command = again.slice(again.indexOf(':') + 2);
  if (!failsAgain(command, folder)) throw new Error(`${bug.name}: ${command} does not fail again`);
  if (failsAgain(command, unmodified)) throw new Error(`${command} fails without ${bug.name}`);
  return `${lines[at]} ${lines[at + 1]?.trim()}`;
}

function main(): boolean {
  let missed = 0;
  const unmodified = copy();
  for (const bug of bugs) {
    if (values.only !== undefined && bug.name !== values.only) continue;
    const folder = plant(bug);
    const begun = performance.now();
    try {
      const caught = findFailure(bug, folder, unmodified);
      if (caught === null) missed += 1;
      const seconds = ((performance.now() - begun) / 1_000).toFixed(0);
      console.log(`${caught === null ? 'MISSED' : 'caught'} ${bug.name} (${seconds} s): ${caught ?? bug.why}`);
    } finally {
      rmSync(folder, { recursive: true, force: true });
    }
  }
  rmSync(unmodified, { recursive: true, force: true });
  console.log(missed === 0 ? 'all were caught' : `${missed} were missed`);
  return missed === 0;
}

if (values.help) console.log(HELP);
else process.exitCode = main() ? 0 : 1;
