/** Test runner settings; see docs/contributing/testing.md. */
import { availableParallelism } from 'node:os';
import { crc32 } from 'node:zlib';
import { enablePrivateCompileCache } from './bin/compile-cache.js';

// Test processes and the nodes that they start inherit the cache, so each source file is compiled once.
enablePrivateCompileCache();

/** These files take longest. They start early, so that the run does not end with one of them on its own. */
const LONGEST = [
  'apps/charges',
  'apps/shares',
  'cluster/workloads',
  'connections/real',
  'cross-protocol/delivery',
  'docs/pages',
  'heap/mixes',
  'older-release',
  'operator/operator',
  'package/package',
  'portal/portal',
  'rolling-upgrade',
  'seeds',
];
/** The part of the queue that has only simulations. */
const SIMULATIONS_ONLY = 0.15;

/**
 * A fixed shuffle, which spreads the files of each stage and subject over the run. Only simulations start in the first
 * minutes. They have no real deadlines, and CI then gives most of the CPU time to the stage `hosts`.
 */
function placeOf(path) {
  const file = path.slice(import.meta.dirname.length).replaceAll('\\', '/');
  const place = crc32(file) / 2 ** 32;
  const isLongest = LONGEST.some((name) => file.endsWith(`/${name}.test.ts`));
  if (file.startsWith('/test/simulation/')) return isLongest ? 0 : place;
  return SIMULATIONS_ONLY + (1 - SIMULATIONS_ONLY) * (isLongest ? place / 2 : place);
}

// Test processes cannot see the command line; see test/support/preload.ts.
if (process.argv.some((word) => /^(-m|--match)/.test(word))) process.env.AVA_SELECTS_TESTS = '1';

export default {
  extensions: ['ts'],
  files: ['test/**/*.test.ts'],
  require: ['./test/support/preload.ts'],
  // kafkajs sets a negative timeout on every connection, and the tests of the sources use stripTypeScriptTypes.
  nodeArguments: ['--disable-warning=TimeoutNegativeWarning', '--disable-warning=ExperimentalWarning'],
  timeout: '300s',
  // For `npx ava FILE…`. The stages have their own limits, in bin/tools/stages.ts.
  concurrency: Math.min(8, 2 * availableParallelism()),
  sortTestFiles: (a, b) => placeOf(a) - placeOf(b),
  workerThreads: false,
};
