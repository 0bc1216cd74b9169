/** What can happen to one host. Each fault lasts until the hosts are repaired and their nodes are started again. */
import { execFile } from 'node:child_process';
import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { Admin } from '../../../src/client/admin.ts';
import { REPLICAS_DEFAULT } from '../../../src/model/metadata/cluster.ts';
import { flipBit, largestSegment } from '../../../src/testing/disk-damage.ts';
import { until } from '../../support/until.ts';
import { TOPIC } from './clients.ts';
import type { Host } from './host.ts';

export interface Target {
  readonly host: Host;
  /** The other hosts, in random order. */
  readonly others: readonly Host[];
  readonly admin: Admin;
  /** Starts the nodes that are down, and waits until the cluster is healthy and the clients have made progress. */
  recover(): Promise<void>;
}

/** Lets consumers fetch again after a move, so that the next one meets waiting fetches. */
const MOVE_PAUSE_MS = 1_000;

/** Moves every partition of the Kafka topic. `choose` gets its replicas with the leader first. */
async function movePartitions(
  admin: Admin,
  choose: (replicas: number[], partition: number) => number[],
): Promise<void> {
  const { placement = [] } = await admin.describeTopic(TOPIC);
  const targets = placement.map(({ leader, replicas }, index) => choose([...new Set([leader, ...replicas])], index));
  for (const [partition, replicas] of targets.entries()) await admin.movePartition(TOPIC, partition, replicas);
  await until('the moves to finish', async () => (await admin.describeTopic(TOPIC)).placement ?? [], {
    accept: (all) => all.every(({ moving, replicas }, index) => !moving && replicas.join() === targets[index]?.join()),
  });
  await sleep(MOVE_PAUSE_MS);
}

export const FAULTS: Record<string, (target: Target) => unknown> = {
  kill: ({ host }) => host.stop('SIGKILL'),
  restart: ({ host }) => host.stop('SIGTERM'),
  pause: ({ host }) => host.pause(),
  isolate: ({ host, others }) => others.map((other) => host.cutFrom(other)),
  'broken-link': ({ host, others }) => host.cutFrom(others[0] as Host),
  'hung-disk': ({ host }) => host.freezeDisk(),
  'full-disk': ({ host }) => host.fillDisk(),
  async wipe({ host }) {
    await host.stop('SIGKILL');
    await rm(host.data, { recursive: true });
  },
  async 'corrupt-file'({ host }) {
    await host.stop('SIGTERM');
    await flipBit(join(host.data, await largestSegment(host.data)));
  },
  async 'restore-backup'({ host, recover }) {
    await host.stop('SIGTERM');
    await promisify(execFile)('cp', ['-a', host.data, `${host.data}.backup`]);
    await recover();
    await host.stop('SIGKILL');
    await rm(host.data, { recursive: true });
    await rename(`${host.data}.backup`, host.data);
  },
  /** Moves all partitions off the host, and then onto it. It becomes the leader of every third. */
  async reassign({ host, admin }) {
    await movePartitions(admin, (replicas) => replicas.filter((node) => node !== host.number));
    await movePartitions(admin, (replicas, partition) =>
      replicas.slice(0, REPLICAS_DEFAULT - 1).toSpliced(partition % REPLICAS_DEFAULT, 0, host.number),
    );
  },
  /** Drops a follower of each partition and adds one. Both moves raise the leader epoch and keep the leader. */
  async 'reassign-followers'({ host, others, admin }) {
    const nodes = [host, ...others].map(({ number }) => number);
    await movePartitions(admin, (replicas) => replicas.slice(0, -1));
    await movePartitions(admin, (replicas) => [...new Set([...replicas, ...nodes])].slice(0, REPLICAS_DEFAULT));
  },
};
