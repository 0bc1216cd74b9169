/** Every simulation that run.ts offers. */
import { SIMULATED_FAULTS, simulateCluster } from '../../src/testing/index.ts';
import { OWN_FAULTS, simulateWorkload } from './cluster/workload.ts';
import { WORKLOADS } from './cluster/workloads.ts';
import { FAULTS } from './fault-injector.ts';
import { MARKS } from './marks.ts';
import { type SimulationResult, simulate } from './simulation.ts';

export interface Simulation {
  readonly name: string;
  /** The options of run.ts that select it. */
  readonly flags: readonly string[];
  /** The faults and cases that a long run should reach. */
  readonly coverage: readonly string[];
  simulate(options: {
    readonly seed: number;
    readonly packs?: boolean | undefined;
    readonly trace?: (line: string) => void;
  }): SimulationResult;
}

export const NODE_SIMULATION: Simulation = { name: 'node', flags: [], coverage: [...FAULTS, ...MARKS], simulate };

export const CLUSTER_SIMULATIONS: readonly Simulation[] = [
  {
    name: 'partitions',
    flags: ['--cluster'],
    coverage: SIMULATED_FAULTS,
    simulate: (options) => ({ ...simulateCluster(options), marks: {} }),
  },
  ...WORKLOADS.map(
    (workload): Simulation => ({
      name: workload.name,
      flags: ['--cluster', '--workload', workload.name],
      coverage: [...SIMULATED_FAULTS, ...OWN_FAULTS, ...workload.marks],
      simulate: (options) => simulateWorkload(workload, options),
    }),
  ),
];
