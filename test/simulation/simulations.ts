/** Every simulation that run.ts offers. */
import { SIMULATED_FAULTS, simulateCluster } from '../../src/testing/index.ts';
import {
  faultsOf,
  type Mode,
  marksOf,
  modesOf,
  OWN_FAULTS,
  simulateWorkload,
  type WorkloadOptions,
} from './cluster/workload.ts';
import { WORKLOADS } from './cluster/workloads.ts';
import { FAULTS } from './fault-injector.ts';
import { MARKS } from './marks.ts';
import { type SimulationResult, simulate } from './simulation.ts';

export interface Simulation {
  readonly name: string;
  /** The options of run.ts that select it. */
  readonly flags: readonly string[];
  readonly modes: readonly Mode[];
  /** The faults and cases that a long run should reach. */
  coverage(mode: Mode | undefined): readonly string[];
  simulate(options: WorkloadOptions): SimulationResult;
}

export const NODE_SIMULATION: Simulation = {
  name: 'node',
  flags: [],
  modes: ['standalone'],
  coverage: () => [...FAULTS, ...MARKS],
  simulate,
};

export const CLUSTER_SIMULATIONS: readonly Simulation[] = [
  {
    name: 'partitions',
    flags: ['--cluster'],
    modes: ['cluster'],
    coverage: () => SIMULATED_FAULTS,
    simulate: (options) => ({ ...simulateCluster(options), marks: {} }),
  },
  ...WORKLOADS.map(
    (workload): Simulation => ({
      name: workload.name,
      flags: ['--cluster', '--workload', workload.name],
      modes: modesOf(workload),
      coverage: (mode = 'cluster') => [
        ...(workload.maintenance ? [] : [...faultsOf(mode, workload), ...OWN_FAULTS]),
        ...marksOf(workload, mode),
      ],
      simulate: (options) => simulateWorkload(workload, options),
    }),
  ),
];
