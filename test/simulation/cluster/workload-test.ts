/** Declares the test of a workload in one mode. */

import test from 'ava';
import { sized } from '../../support/long.ts';
import type { SimulationResult } from '../simulation.ts';
import { type Mode, marksOf, simulateWorkload } from './workload.ts';
import type { WORKLOADS } from './workloads.ts';

type Workload = (typeof WORKLOADS)[number];

export const subjectOf = ({ name }: Workload, mode: Mode): string => `the ${name} workload in ${mode} mode`;

/** Returns the results, which are there once the test has run. */
export function testUnderFaults(workload: Workload, mode: Mode): readonly SimulationResult[] {
  const results: SimulationResult[] = [];
  test.serial(`${subjectOf(workload, mode)} passes under faults`, (t) => {
    const unreached = () => marksOf(workload, mode).filter((mark) => !results.some(({ marks }) => mark in marks));
    // What one seed reaches changes with every change in the broker's timing.
    while (results.length < sized(1, 10) || (unreached().length > 0 && results.length < 3))
      results.push(simulateWorkload(workload, { seed: results.length + 1, mode }));
    const command = `npm run simulate:cluster -- --workload ${workload.name} --mode ${mode} --trace --from`;
    for (const { seed, violations } of results) t.deepEqual(violations, [], `${command} ${seed}`);
    t.deepEqual(unreached(), []);
  });
  return results;
}
