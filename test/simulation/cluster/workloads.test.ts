/** Runs a few seeds of each cluster workload. `npm run simulate:cluster -- --workload all` runs many more. */
import test, { type ExecutionContext } from 'ava';
import { sized } from '../../support/long.ts';
import { needs } from '../../support/optional.ts';
import { simulateWorkload } from './workload.ts';
import { WORKLOADS } from './workloads.ts';

const COSTLY = ['backup', 'mirror', 'queues', 'mqtt', 'amqp'];

for (const workload of WORKLOADS) {
  const serial = COSTLY.includes(workload.name) ? needs('ci').serial : test.serial;
  serial(`the ${workload.name} workload passes under faults`, (t: ExecutionContext) => {
    const results = Array.from({ length: sized(1, 10) }, (_, index) => simulateWorkload(workload, { seed: index + 1 }));
    for (const { seed, violations } of results)
      t.deepEqual(violations, [], `npm run simulate:cluster -- --workload ${workload.name} --from ${seed} --trace`);
    const unreached = workload.marks.filter((mark) => !results.some(({ marks }) => mark in marks));
    t.deepEqual(unreached, []);
  });

  needs('ci').serial(`a seed reproduces its run of the ${workload.name} workload`, (t) => {
    t.deepEqual(simulateWorkload(workload, { seed: 1 }), simulateWorkload(workload, { seed: 1 }));
  });
}
