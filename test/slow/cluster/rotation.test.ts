/** The token and the certificates of a cluster are changed by the steps of docs/guides/tls.md and docs/reference/cluster.md. */

import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { issue } from '../../../runtime/net/certificates.ts';
import { connect } from '../../../src/client/index.ts';
import type { Settings } from '../../../src/settings/settings.ts';
import type { TestNode } from '../../../src/testing/test-node.ts';
import { certificateFiles, cli, DAY_MS } from '../../support/cluster/rotation.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

/** The manual's pause, in which every shard loads the files. */
const RELOAD_MS = 2_000;

test('the token, the certificates and their authority are changed under load without a loss', async (t) => {
  const files = certificateFiles(t);
  const [oldAuthority, newAuthority] = [issue('old authority'), issue('new authority')];
  files.trust(oldAuthority);
  files.install(issue('node', oldAuthority));
  const cluster = await startCluster({ settings: { ...files.settings, 'cluster.token': 'old-secret', shards: 2 } });
  t.teardown(() => cluster.stop());
  await using client = await connect({ servers: cluster.servers });
  await client.admin().createTopic('orders', { partitions: 6 });

  const sent: string[] = [];
  let isOver = false;
  const load = (async () => {
    const producer = client.producer();
    for (; !isOver; await sleep(20)) {
      const values = Array.from({ length: 6 }, (_, index) => String(sent.length + index));
      await Promise.all(values.map((value, partition) => producer.send({ topic: 'orders', partition, value })));
      sent.push(...values);
    }
  })();
  const restart = async (node: TestNode, settings: Partial<Settings> = {}): Promise<void> => {
    const before = sent.length;
    await node.stop();
    await Promise.race([load, until(() => sent.length > before + 6)]);
    node.settings = { ...node.settings, ...settings };
    await node.start();
    await node.inSync();
  };

  files.trust(oldAuthority, newAuthority);
  await sleep(RELOAD_MS);
  files.install(issue('node', newAuthority, 10 * DAY_MS));
  await sleep(RELOAD_MS);
  files.trust(newAuthority);
  await sleep(RELOAD_MS);
  // This node knows only the new authority, so every shard of the others must have reloaded all three files.
  await restart(cluster.node(3));
  t.regex(await cli('status', '--server', cluster.node(1).server), /^certificate cluster\.tlsCert EXPIRES SOON/m);

  for (const [token, accepted] of [
    ['old-secret', 'new-secret'],
    ['new-secret', 'old-secret'],
    ['new-secret', ''],
  ] as const)
    for (const node of cluster.nodes)
      await restart(node, { 'cluster.token': token, 'cluster.acceptedToken': accepted });
  isOver = true;
  await load;

  const read = await cli(
    'sub',
    'orders',
    '--from=beginning',
    '--exit-at-end',
    '--json',
    '--server',
    cluster.node(1).server,
  );
  const values = read
    .trim()
    .split('\n')
    .map((line) => String(JSON.parse(line).value));
  t.deepEqual(values.sort(), sent.sort());
  for (const { log } of cluster.nodes) t.notRegex(log, /token differs|(old|new)-secret|"level":"error"/);

  const stale = cluster.node(3);
  await stale.stop();
  stale.settings = { ...stale.settings, 'cluster.token': 'old-secret' };
  await stale.start();
  await until(() => stale.log.includes('cluster.token differs'));
  t.regex(await cli('status', '--server', stale.server), /^service +OUT OF SERVICE/m);
});
