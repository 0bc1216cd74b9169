/** A real node or cluster with the least memory, behind one interface. */

import { freePort, TestNode } from '../node.ts';
import { startCluster } from '../start.ts';

export const MEMORY_MIB = 256;

export interface Site {
  /** These addresses are of a node that is running after {@link Site.crash}. */
  readonly server: string;
  readonly adminUrl: string;
  readonly mqttUrl: string;
  readonly amqpUrl: string;
  /** Kills a standalone node and starts it again, or kills one node of a cluster for good. */
  crash(): Promise<void>;
  /** Of all nodes and starts. */
  log(): string;
  pids(): number[];
  stop(): Promise<void>;
}

const urlsOf = (mqttPort: unknown, amqpPort: unknown) => ({
  mqttUrl: `mqtt://127.0.0.1:${mqttPort}`,
  amqpUrl: `amqp://127.0.0.1:${amqpPort}`,
});

export async function standaloneSite(): Promise<Site> {
  const [mqttPort, amqpPort] = [await freePort(), await freePort()];
  const flags = [`--memory=${MEMORY_MIB}MiB`, `--mqtt-port=${mqttPort}`, `--amqp-port=${amqpPort}`];
  const node = await TestNode.start({ shards: 1, flags });
  let earlier = '';
  return {
    server: node.server,
    adminUrl: `http://127.0.0.1:${node.adminPort}`,
    ...urlsOf(mqttPort, amqpPort),
    async crash() {
      await node.kill();
      earlier += node.output;
      await node.startAgain();
    },
    log: () => earlier + node.output,
    pids: () => [node.pid],
    stop: () => node.dispose(),
  };
}

/** @param victim 1 to 3. */
export async function clusterSite(victim: number): Promise<Site> {
  const cluster = await startCluster({
    settings: { memory: MEMORY_MIB * 2 ** 20, 'mqtt.port': 0, 'amqp.port': 0 },
  });
  const { server, adminUrl, settings } = cluster.node((victim % 3) + 1);
  return {
    server,
    adminUrl,
    ...urlsOf(settings['mqtt.port'], settings['amqp.port']),
    crash: () => cluster.kill(victim),
    log: () => cluster.nodes.map(({ log }) => log).join(''),
    pids: () => cluster.nodes.flatMap(({ pid }) => pid ?? []),
    stop: () => cluster.stop(),
  };
}
