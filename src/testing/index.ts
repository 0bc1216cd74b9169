/** The exports of `callboard/testing`. */
export { type ClusterOptions, startCluster, type TestCluster } from './cluster.ts';
export type { TestNode } from './test-node.ts';
