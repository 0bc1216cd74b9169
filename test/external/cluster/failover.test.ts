/** librdkafka produces, and keeps a transaction open, while its coordinator (under TEST_LONG, every node) is killed. */

import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { ExecutionContext } from 'ava';
import { connect } from '../../../src/client/index.ts';
import { findCoordinator } from '../../../src/protocols/kafka/calls/find-coordinator.ts';
import { settled } from '../../support/cluster/settled.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { sized } from '../../support/long.ts';
import { startNatsServers } from '../../support/nats-servers.ts';
import { needs } from '../../support/optional.ts';
import { startCluster } from '../../support/start.ts';

const SCRIPT = fileURLToPath(new URL('../../support/cluster/failover.py', import.meta.url));
const MESSAGES = sized(6_000, 100_000);
const PARTITIONS = 6;
const KILLS = sized(1, 3);

async function produceDuringKills(t: ExecutionContext, nats?: Awaited<ReturnType<typeof startNatsServers>>) {
  t.timeout(300_000);
  const cluster = await startCluster({
    settings: { 'groups.initialRebalanceMs': 0, ...(nats && { 'cluster.nats': nats.urls.join() }) },
  });
  t.teardown(() => cluster.stop());
  await using client = await connect({ servers: cluster.servers });
  await client.admin().createTopic('orders', { partitions: PARTITIONS });

  const wire = await Wire.connect(cluster.node(1).settings['kafka.port'] as number);
  const coordinator = (await wire.request(findCoordinator, 2, { key: 'long', keyType: 1, coordinatorKeys: [] }))
    ?.nodeId;
  const victims = cluster.nodes
    .toSorted((a, b) => Number(b.id === coordinator) - Number(a.id === coordinator))
    .slice(0, KILLS);
  const rounds = nats ? KILLS + 1 : KILLS;
  const python = spawn('python3', [SCRIPT, cluster.brokers, MESSAGES, rounds, PARTITIONS].map(String), {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  t.teardown(() => void python.kill('SIGKILL'));

  let result: unknown;
  for await (const line of createInterface(python.stdout)) {
    result = JSON.parse(line);
    if (result === 'kill') await (victims.shift()?.kill() ?? nats?.children[0]?.kill('SIGKILL'));
    if (result !== 'restart') continue;
    await cluster.heal();
    await settled(client.admin());
    python.stdin.write('\n');
  }
  t.deepEqual(result, { failures: [], distinct: MESSAGES + rounds, read: MESSAGES + rounds, reordered: 0, offset: 7 });
  for (const { log } of cluster.nodes) t.is(log.match(/.*"level":"error".*/g), null);
}

needs('librdkafka').serial('embedded transport: nothing is lost or duplicated when nodes are killed', (t) =>
  produceDuringKills(t),
);

needs('librdkafka', 'nats').serial(
  'NATS servers: nothing is lost or duplicated when nodes and a server are killed',
  async (t) => {
    const nats = await startNatsServers(3);
    t.teardown(nats.stop);
    await produceDuringKills(t, nats);
  },
);
