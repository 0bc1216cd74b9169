/** Accounts, rules and revocation in a cluster. */
import test from 'ava';
import { firstValue, PASSWORD, rule } from '../../support/secure-node.ts';
import { DENIED, open, order, root, secure } from '../../support/security/listeners.ts';
import { startCluster } from '../../support/start.ts';

test.serial('accounts, rules and revocation apply on every node of a cluster', async (t) => {
  const cluster = await startCluster({
    settings: { ...secure.settings, 'tls.except': 'admin' },
  });
  t.teardown(() => cluster.stop());
  const first = await open({ ...root, server: cluster.node(1).server, connectTimeoutMs: 60_000 });
  await first.access().addUser('app', { password: PASSWORD });
  await first.access().addRules([rule('app', 'all topic orders')]);
  const client = await open({ user: 'app', password: PASSWORD, server: cluster.node(3).server });
  const producer = client.producer();
  await producer.send(order);
  t.is(await firstValue(client, 'orders'), 'first');
  await first.access().removeRules([rule('app', 'all topic orders')]);
  await t.throwsAsync(producer.send(order), DENIED);
});
