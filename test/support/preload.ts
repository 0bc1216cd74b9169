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

/** The CPU seconds of this process and its finished children, the elapsed seconds, and the test file. Needs Linux. */
function timesOfFile(): string {
  const ticks = readFileSync('/proc/self/stat', 'utf8').split(') ')[1]?.split(' ').slice(11, 15) ?? [];
  const cpuSeconds = ticks.reduce((sum, count) => sum + Number(count), 0) / 100;
  return `${cpuSeconds.toFixed(1)}\t${process.uptime().toFixed(1)}\t${file}\n`;
}
