/** Runs in every test process before its file. Loading modules is most of the cost of a small test file. */
import { appendFileSync, readFileSync } from 'node:fs';
import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import test, { registerCompletionHandler } from 'ava';
import { installModuleResolver } from '../../runtime/module-resolver.ts';
import { setTestFile } from './stage.ts';

// AVA turns source maps on, but stripping types keeps every position.
process.setSourceMapsEnabled(false);
installModuleResolver();

const file = relative('.', fileURLToPath(test.meta.file));
setTestFile(file);

// AVA runs no hook of a file without a matching test, so a node that the file started on import would keep it alive.
if (process.env.AVA_SELECTS_TESTS) registerCompletionHandler(() => process.exit());

const { TEST_TIMES } = process.env;
if (TEST_TIMES) process.on('exit', () => appendFileSync(TEST_TIMES, timesOfFile()));

/** The CPU seconds, the elapsed seconds and the test file. */
function timesOfFile(): string {
  return `${cpuSeconds().toFixed(1)}\t${process.uptime().toFixed(1)}\t${file}\n`;
}

/** On Linux, this includes the children that have finished. */
function cpuSeconds(): number {
  const { user, system } = process.cpuUsage();
  if (process.platform !== 'linux') return (user + system) / 1e6;
  const ticks = readFileSync('/proc/self/stat', 'utf8').split(') ')[1]?.split(' ').slice(11, 15) ?? [];
  return ticks.reduce((sum, count) => sum + Number(count), 0) / 100;
}
