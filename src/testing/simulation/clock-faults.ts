/** Wrong wall clocks. The monotonic clock is never affected. */
import type { SimulatedCluster } from './cluster.ts';
import type { SimulatedNode } from './node.ts';

const HOUR_MS = 3_600_000;
const ERRORS_MS = [5_000, 120_000, 2 * HOUR_MS, 24 * HOUR_MS, 200 * 24 * HOUR_MS];
const POLL_MS = 100;

const drawError = (cluster: SimulatedCluster): number => cluster.pick([-1, 1]) * cluster.pick(ERRORS_MS);

const skewed = new WeakSet<SimulatedCluster>();

/** A clock that goes forward while its node is down looks like downtime, so all clocks change only while all nodes run. */
function whenAllRun(cluster: SimulatedCluster, change: () => void): void {
  if (cluster.nodes.every(({ up, time }) => up && time.isSet)) change();
  else cluster.world.clock.after(POLL_MS, () => whenAllRun(cluster, change));
}

export const CLOCK_FAULTS = {
  /** One node's clock is wrong, also across its restarts. The majority stays right. */
  'clock-skew': (cluster: SimulatedCluster, node: SimulatedNode): (() => void) | null => {
    if (skewed.has(cluster)) return null;
    const errorMs = drawError(cluster);
    skewed.add(cluster);
    node.clockErrorMs += errorMs;
    return () => {
      skewed.delete(cluster);
      node.clockErrorMs -= errorMs;
    };
  },
  /** All clocks step together, as after a mistake of their time server, and return later. */
  'clock-step': (cluster: SimulatedCluster): (() => void) => {
    const errorMs = drawError(cluster);
    const step = (ms: number): void =>
      whenAllRun(cluster, () => {
        cluster.trace(`all clocks step by ${ms} ms`);
        for (const node of cluster.nodes) node.clockErrorMs += ms;
      });
    step(errorMs);
    return () => step(-errorMs);
  },
} as const;
