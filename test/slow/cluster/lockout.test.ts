/** No value of a live setting keeps the operator out of a restarted cluster. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { AUTH, apiOf, command, LOGIN } from '../../support/node/lockout.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

test.serial('a restarted cluster with no free connection and no free disk lets the operator in', async (t) => {
  const cluster = await startCluster({ settings: { ...AUTH } });
  t.teardown(() => cluster.stop());
  const [server, api] = [cluster.servers[0] as string, apiOf(cluster.node(2).adminUrl)];
  const servesLogins = async () => (await api.attempt('GET /topics')).status === 200;
  await until(servesLogins);
  await command(
    t,
    server,
    'config',
    'set',
    'limits.connections=1',
    'disk.freeBytesMin=1024GiB',
    'disk.freeRatioMin=0.9',
  );
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  await Promise.all(cluster.nodes.map((node) => Object.assign(node, { log: '' }).start()));
  for (const one of cluster.servers) {
    const application = await connect({ server: one, ...LOGIN, discover: false });
    t.teardown(() => application.close());
  }
  await until(() => cluster.nodes.every(({ log }) => log.includes('the disk is nearly full')));
  await until(servesLogins);
  await command(t, server, 'config', 'unset', 'disk.freeBytesMin', 'disk.freeRatioMin');
  await api('DELETE /settings/limits.connections');
  await command(t, server, 'pub', 'orders', 'hello');
});
