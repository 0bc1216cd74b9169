/** Test runner settings; see docs/contributing/testing.md. */
import { availableParallelism } from 'node:os';
import { enablePrivateCompileCache } from './bin/compile-cache.js';

// Test processes and the nodes that they start inherit the cache, so each source file is compiled once.
enablePrivateCompileCache();

/** These files take longest. They start first, so that the run does not end with one of them on its own. */
const SLOW = [
  'package',
  'remote/stores',
  'docs/pages',
  'connections/real-limits',
  'cluster/failover',
  'cluster/lifecycle',
  'cluster/salvage',
  'cluster/workloads',
  'testing/chaos',
];
const isSlow = (path) => SLOW.some((name) => path.replaceAll('\\', '/').endsWith(`/${name}.test.ts`));

// Test files cannot see the command line. test/external/docs/pages.test.ts runs a page of the CI tier if it is selected.
if (process.argv.some((word) => /^(-m|--match)/.test(word))) process.env.AVA_SELECTS_TESTS = '1';

export default {
  extensions: ['ts'],
  files: ['test/**/*.test.ts'],
  require: ['./test/support/preload.ts'],
  timeout: '300s',
  // Many files wait for timers or disks, so two share a core. The upper limit bounds the memory of their nodes.
  concurrency: Math.min(8, 2 * availableParallelism()),
  sortTestFiles: (a, b) => isSlow(b) - isSlow(a) || a.localeCompare(b),
  workerThreads: false,
};
