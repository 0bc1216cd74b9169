/** Each workload reaches its marks on a cluster, and its seeds reproduce their runs. */
import test from 'ava';
import { modesOf, simulateWorkload } from '../../simulation/cluster/workload.ts';
import { subjectOf, testUnderFaults } from '../../simulation/cluster/workload-test.ts';
import { WORKLOADS } from '../../simulation/cluster/workloads.ts';

for (const workload of WORKLOADS)
  for (const mode of modesOf(workload)) {
    const results = mode === 'cluster' ? testUnderFaults(workload, mode) : [];
    test.serial(`a seed reproduces its run of ${subjectOf(workload, mode)}`, (t) => {
      const simulate = () => simulateWorkload(workload, { seed: 1, mode });
      t.deepEqual(simulate(), results[0] ?? simulate());
    });
  }
