/** The state `stalled` in a cluster. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../../src/client/index.ts';
import { runCli } from '../../../support/mirror/support.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

test('a plugin is stalled while a node that lacks it leads a partition with messages', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-stalls-'));
  const file = join(folder, 'reader.ts');
  writeFileSync(file, "export default { name: 'reader', consume: { topics: 'in', handle() {} } };");
  const cluster = await startCluster({
    settings: (node) => ({ plugins: node === 1 ? '' : file, 'plugin.stallMs': 3_000, 'plugin.deadlineMs': 60_000 }),
  });
  t.teardown(() => cluster.stop().then(() => rmSync(folder, { recursive: true })));
  await using client = await connect({ servers: cluster.servers });
  const admin = client.admin();
  await admin.createTopic('in', { partitions: 3 });
  const partition = (await admin.describeTopic('in')).placement?.findIndex(({ leader }) => leader === 1) as number;
  await client.producer().send({ topic: 'in', partition, value: 'unread' });
  const states = (expected: string) =>
    until(expected, () => admin.listPlugins(), {
      accept: (all) =>
        all
          .map(({ node, state }) => `${node} ${state}`)
          .sort()
          .join() === expected,
    });
  t.deepEqual(
    (await states('2 stalled,3 running')).flatMap(({ stalled = [] }) => stalled),
    [`in/${partition}: waiting for node 1, which should read it but does not have the plugin`],
  );
  const transfer = ['partition', 'transfer', 'in', String(partition), '--to', '3'];
  t.is((await runCli(transfer, { CALLBOARD_SERVER: cluster.servers.join() })).code, 0);
  await states('2 running,3 running');
});
