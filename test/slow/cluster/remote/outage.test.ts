/** A cluster whose leader dies during an outage of its S3 store. */
import { setTimeout as sleep } from 'node:timers/promises';
import kafkajs from 'kafkajs';
import { connect } from '../../../../src/client/index.ts';
import { MIB } from '../../../../src/model/limits.ts';
import { startSeaweed } from '../../../support/object-stores.ts';
import { needs } from '../../../support/optional.ts';
import { checkEngine } from '../../../support/remote/engine-suite.ts';
import { fill, offloaded, range, readThrough, TIERED } from '../../../support/remote/harness.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

needs('weed').serial(
  'cluster: nothing is lost or duplicated when the leader dies and the store is down for a minute',
  async (t) => {
    const server = await startSeaweed();
    t.teardown(server.stop);
    const cluster = await startCluster({ settings: { ...server.settings } });
    t.teardown(() => cluster.stop());
    const client = await connect({ servers: cluster.servers });
    t.teardown(() => client.close());
    const kafka = new kafkajs.Kafka({ brokers: cluster.brokers, logLevel: kafkajs.logLevel.NOTHING });
    await checkEngine(t, { client, kafka }, 'replicated', {});
    await checkEngine(t, { client, kafka }, 'remote', { engine: 'remote', segmentBytes: MIB });

    await client.admin().createTopic('clicks', { partitions: 1, settings: TIERED });
    await fill(client, 'clicks', 0, 200);
    await offloaded(client, 'clicks');
    const leader = (await client.admin().describeTopic('clicks')).placement?.[0]?.leader as number;
    await fill(client, 'clicks', 200, 300);
    server.signal('SIGSTOP');
    const outage = sleep(60_000);
    await fill(client, 'clicks', 300, 400);
    await Promise.all([fill(client, 'clicks', 400, 700), cluster.kill(leader), outage]);
    server.signal('SIGCONT');
    await offloaded(client, 'clicks');
    t.deepEqual(await readThrough(client, 'clicks', 699), range(0, 700));

    await cluster.restart(leader);
    await until('the old leader to lead again', () => client.admin().transferLeader('clicks', 0, leader), {
      accept: () => true,
      retryErrors: true,
      timeoutMs: 400_000,
    });
    t.deepEqual(await readThrough(client, 'clicks', 699), range(0, 700));
    await offloaded(client, 'clicks', 3 * MIB);
  },
);
