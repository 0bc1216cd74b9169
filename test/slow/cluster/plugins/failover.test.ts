/** Plugins in a cluster of three nodes: messages between nodes, administration and a failover. */
import test from 'ava';
import { connect } from '../../../../src/client/index.ts';
import { example, numbers, PROBE, readTexts } from '../../../support/plugins.ts';
import { startCluster } from '../../../support/start.ts';

test('plugins talk across nodes, and route and count exactly once through a failover', async (t) => {
  const plugins = [PROBE, example('counter')].join();
  const cluster = await startCluster({
    settings: { plugins, 'topics.partitions': 1, 'plugin.deadlineMs': 60_000 },
  });
  t.teardown(async () => {
    if (!t.passed) for (const { log } of cluster.nodes) t.log(log.slice(-3_000));
    await cluster.stop();
  });
  await using client = await connect({ servers: cluster.servers });
  const [producer, admin] = [client.producer(), client.admin()];
  await admin.createTopic('clicks', { partitions: 3 });
  await producer.send({ topic: 'probe', value: 'greet' });
  for (const node of [1, 2, 3]) await readTexts(client, 'observed', new RegExp(`hello \\d to ${node}`));
  const reloaded = await admin.changePlugin('counter', 'reload');
  t.deepEqual(
    reloaded.map(({ node, state }) => `${node} ${state}`),
    ['1 running', '2 running', '3 running'],
  );

  const leader = (await admin.describeTopic('probe')).placement?.[0]?.leader as number;
  const values = numbers(2_000);
  for (let from = 0; from < values.length; from += 100) {
    const messages = values.slice(from, from + 100).flatMap((value) => [
      { topic: 'probe', value, headers: { to: 'routed' } },
      { topic: 'clicks', key: value },
    ]);
    await Promise.all([producer.sendBatch(messages), from === 1_000 && cluster.kill(leader)]);
  }
  t.deepEqual(await readTexts(client, 'routed', /^1999$/), values);
  t.is((await readTexts(client, 'clicks.total', /^[2-9]\d{3}$/)).at(-1), '2000');
  await readTexts(client, 'observed', new RegExp(`leaderChanged probe 0 [^${leader}]`));
});
