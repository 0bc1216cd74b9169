/** The steps of a rolling restart, as the upgrade guide gives them. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../client/index.ts';
import type { TestCluster } from '../cluster.ts';

const RETURN_MS_MAX = 120_000;

/** Stops the node cleanly and starts it again. Resolves once the next node may be stopped. */
export async function restartInTurn(cluster: TestCluster, id: number): Promise<void> {
  await Promise.all(cluster.nodes.map((node) => node.inSync()));
  await cluster.node(id).stop();
  await cluster.restart(id);
  await cluster.node(id).inSync();
}

/** A node takes its leaderships back 30 s after it has caught up, which moves the coordinators a second time. */
export async function leadershipsReturned(client: Client, signal?: AbortSignal): Promise<void> {
  for (const deadline = performance.now() + RETURN_MS_MAX; performance.now() < deadline; ) {
    const { groups } = await client.admin().describeCluster({ signal });
    if (groups.every(({ leader, replicas, health }) => leader === replicas[0] && health === 'healthy')) return;
    await sleep(250, undefined, { signal });
  }
  throw new Error(`the leaderships did not return to their nodes within ${RETURN_MS_MAX / 1_000} s`);
}
