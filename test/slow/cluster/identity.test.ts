/** Real nodes that change their address or lose their metadata. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

test('a real node that moves to another address with its data keeps its id', async (t) => {
  const cluster = await startCluster({ settings: { shards: 1 } });
  t.teardown(() => cluster.stop());
  const moved = cluster.node(3);
  const port = await freePorts();
  await moved.stop();
  moved.settings = { ...moved.settings, node: 3, 'cluster.port': port, 'cluster.advertised': `127.0.0.1:${port}` };
  await moved.start();
  await moved.inSync();
  await using client = await connect({ server: cluster.node(1).server });
  t.like((await client.admin().describeCluster()).nodes[2], { node: 3, name: `127.0.0.1:${port}`, alive: true });
});

test('a real first node that ran standalone on a new disk does not serve a second cluster', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  const first = cluster.node(1);
  const { settings } = first;
  await first.wipe();
  first.settings = { ...settings, 'cluster.join': '' };
  await first.start();
  const client = await connect({ server: first.server });
  await client.admin().createTopic('stray');
  await client.close();
  await first.stop();
  t.regex(first.log, /cluster\.join is not, so this node runs standalone/);

  first.settings = settings;
  // It may exit before or after it has opened its ports.
  await first.start().catch((error: Error) => t.regex(error.message, /exited/));
  await until(() => first.pid === undefined);
  t.regex(first.log, /this node is a member of cluster \S+ according to/);
});

test('a real node without metadata refuses a login with the reason', async (t) => {
  const login = { user: 'admin', password: 'a-password-for-this-test' };
  const cluster = await startCluster({
    nodes: 2,
    settings: { 'auth.enabled': true, 'admin.password': login.password },
  });
  t.teardown(() => cluster.stop());
  await Promise.all([cluster.kill(1), cluster.node(2).wipe()]);
  await cluster.node(2).start();
  await t.throwsAsync(connect({ server: cluster.node(2).server, ...login, connectTimeoutMs: 30_000 }), {
    message: /has not joined its cluster, so it knows no accounts/,
  });
});
