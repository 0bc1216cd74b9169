/** Nodes of release 0.5.0 know no dry runs. They must never carry one out, and real runs must keep working. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { connect } from '../../../src/client/index.ts';
import { TestNode } from '../../../src/testing/test-node.ts';
import { checkOut } from '../../support/check-out.ts';
import { apiClient } from '../../support/http.ts';
import { runCli } from '../../support/mirror/support.ts';
import { needs } from '../../support/optional.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

needs('posix', 'history')('a dry run changes nothing in a cluster that is partly upgraded', async (t) => {
  const checkout = checkOut('11836457');
  t.teardown(() => rmSync(checkout, { recursive: true }));
  const old = await import(pathToFileURL(join(checkout, 'src/testing/cluster.ts')).href);
  const cluster = await startCluster({ settings: { shards: 1 } }, old.startCluster);
  t.teardown(() => cluster.stop());
  const nodes = cluster.nodes as TestNode[];
  const first = nodes[0] as TestNode;
  await first.stop();
  const upgraded = new TestNode(first.id, first.settings);
  nodes[0] = upgraded;
  await upgraded.start();
  await upgraded.ready();
  await cluster.heal();
  await using client = await connect({ servers: cluster.servers });
  const admin = client.admin();

  for (const [index, { server, adminUrl }] of nodes.slice(0, 2).entries()) {
    const name = `work-${index}`;
    await until(() => admin.queues.declare(name, { topics: name }), { retryErrors: true });
    await client.producer().sendBatch(['a', 'b'].map((value) => ({ topic: name, partition: 0, value })));
    const { handle } = await client.schedule({ topic: name, value: 'x' }, { delayMs: 1e7 });
    await client.schedule({ topic: name, value: 'x' }, { everyMs: 1e7, name });
    const api = apiClient(adminUrl);
    await api(`POST /groups/${name}-readers/commit`, { topic: name, cursor: '0:1' });
    const lines = [
      `queue purge ${name}`,
      `queue reset ${name} --topic ${name} --to beginning`,
      `queue alter ${name} --set messageTtlMs=1d`,
      `queue cancel ${name} ${name}:0:0`,
      `scheduled cancel ${handle}`,
      `repeat remove ${name} ${name}`,
      `group delete ${name}-readers`,
      `queue delete ${name}`,
    ];
    const state = () =>
      Promise.all([
        admin.queues.describe(name),
        admin.scheduled.list({ topic: name }),
        admin.repeats.list({ topic: name }),
        admin.listGroups(),
      ]);
    const run = (line: string) => runCli([...line.split(' '), '--server', server]);
    const before = await state();
    for (const line of lines)
      t.regex((await run(`${line} --dry-run`)).text, /Nothing was changed|earlier release/, line);
    t.deepEqual(await state(), before);
    for (const line of lines) t.like(await run(line), { code: 0 }, line);
  }
});
