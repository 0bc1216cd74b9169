/** The faults that a chaos run injects into nodes. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { FaultScenario } from '../../model/operations/chaos.ts';
import type { TestCluster } from '../cluster.ts';
import { checkClocks } from './clocks.ts';
import { checkFullDisks } from './full-disks.ts';

/** How long a node acknowledges records that its backup lacks. */
const BACKUP_AGE_MS = 2_000;
/** A partial fault lasts this much longer, because the cluster tolerates a short one. */
const DETECTION_MS = 2_000;
const CLOCK_ERROR_MS = 24 * 3_600_000;

export const SCENARIOS: Readonly<Record<FaultScenario, (cluster: TestCluster, node: number) => void | Promise<void>>> =
  {
    'kill-leader': (cluster, node) => cluster.kill(node),
    partition: (cluster, node) => cluster.partition(node),
    pause: (cluster, node) => cluster.pause(node),
    'slow-disk': (cluster, node) => cluster.slowDisk(node, 200),
    restart: (cluster, node) => cluster.node(node).stop(),
    'full-disk': (cluster, node) => {
      cluster.fullDisk(node);
      return sleep(DETECTION_MS);
    },
    'all-disks-full': (cluster) => {
      for (const node of cluster.nodes) node.inject({ diskNearlyFull: true });
      return sleep(DETECTION_MS);
    },
    'hung-disk': (cluster, node) => {
      cluster.hungDisk(node);
      return sleep(DETECTION_MS);
    },
    'broken-link': (cluster, node) => {
      cluster.brokenLink(node, (node % cluster.nodes.length) + 1);
      return sleep(DETECTION_MS);
    },
    'corrupt-file': async (cluster, node) => void (await cluster.corruptFile(node)),
    'restore-backup': async (cluster, node) => {
      await cluster.backUp(node);
      await sleep(BACKUP_AGE_MS);
      await cluster.restoreBackup(node);
    },
    'clock-skew': async (cluster, node) => {
      await cluster.node(node).stop();
      cluster.shiftClock(node, CLOCK_ERROR_MS);
      await cluster.restart(node);
    },
    'clock-step': (cluster) => {
      for (const { id } of cluster.nodes) cluster.shiftClock(id, CLOCK_ERROR_MS);
    },
  };

/** These scenarios last until a check of their own has ended. */
export const CHECKS: Partial<Record<FaultScenario, typeof checkClocks>> = {
  'all-disks-full': checkFullDisks,
  'clock-skew': checkClocks,
  'clock-step': checkClocks,
};
export const ON_ALL_NODES: readonly FaultScenario[] = ['all-disks-full', 'clock-step'];
