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
const isLongest = (path) => LONGEST.some((name) => path.replaceAll('\\', '/').endsWith(`/${name}.test.ts`));
/** A fixed shuffle, which spreads the files of each stage and subject over the run. */
const placeOf = (path) => crc32(path.slice(import.meta.dirname.length)) * (isLongest(path) ? 0.5 : 1);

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
