/** The exports of `callboard/testing`. */

export type {
  ChaosCause,
  ChaosExplanation,
  ChaosOptions,
  ChaosReport,
  ChaosScenario,
} from '../model/operations/chaos.ts';
export { runChaos } from './chaos/run.ts';
export { type ClusterOptions, startCluster, type TestCluster } from './cluster.ts';
export { SIMULATED_FAULTS, type SimulatedFault } from './simulation/faults.ts';
export { type ClusterSimulationOptions, type ClusterSimulationResult, simulateCluster } from './simulation/simulate.ts';
export type { TestNode } from './test-node.ts';
export {
  type Interception,
  type TestedActor,
  type TestedPlugin,
  type TestPluginOptions,
  testPlugin,
} from './test-plugin.ts';
