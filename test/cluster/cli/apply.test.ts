/** `export` and `apply` against a cluster with accounts. */
import test from 'ava';
import { commandsOf, EXAMPLE, MORE, SECURED, target } from '../../support/cli/apply.ts';
import { startCluster } from '../../support/start.ts';

test.serial('an export applies to three nodes, which all show it', async (t) => {
  const cluster = await startCluster({ settings: SECURED });
  t.teardown(() => cluster.stop());
  const [first, , third] = cluster.nodes.map(({ server }) => commandsOf(server));
  for (const file of [EXAMPLE, MORE]) t.like(await target.run('apply -', file), { code: 0, err: '' });
  const { out } = await target.run('export');
  t.like(await first?.('apply -', out), { code: 0, err: '' });
  t.is((await third?.('export'))?.out, out);
  t.regex((await third?.('config get log.level'))?.out ?? '', /cluster/);
});
