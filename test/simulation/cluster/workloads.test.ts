/** Runs each workload on a standalone node. `npm run simulate:cluster -- --workload all` runs many more seeds. */
import { modesOf } from './workload.ts';
import { testUnderFaults } from './workload-test.ts';
import { WORKLOADS } from './workloads.ts';

for (const workload of WORKLOADS) if (modesOf(workload).includes('standalone')) testUnderFaults(workload, 'standalone');
