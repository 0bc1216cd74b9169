/** The restore of a single topic into a cluster. */
import test from 'ava';
import { restoreTopics } from '../../../../src/backup/restore-topics.ts';
import { connect } from '../../../../src/client/index.ts';
import {
  contentsOf,
  messages,
  newestIn,
  runOf,
  start,
  targetOf,
  temporaryFolder,
} from '../../../support/backup/support.ts';
import { trim } from '../../../support/mirror/support.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

test.serial('the restore of a single topic outlasts the loss of a node', async (t) => {
  const [source, folder] = [await start(t), temporaryFolder(t)];
  await source.admin.createTopic('orders', { partitions: 6 });
  await source.producer.sendBatch(messages('orders', 900, 20_000));
  await trim(source.kafkaPort, 'orders', 7);
  await source.run('create', '--to', folder);
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  await using client = await connect({ servers: cluster.servers });
  await client.producer().send({ topic: 'other', value: 'takes the ids' });
  const target = await targetOf(folder);
  let appends = 0;
  const run = runOf(client, ({ call }) => call === 'appendAt' && ++appends === 12 && cluster.kill(2));
  await restoreTopics(target, await newestIn(target), run, { topics: ['orders'] });
  await cluster.restart(2);
  await cluster.kill(3);
  await client.producer().send({ topic: 'orders', partition: 5, value: 'next' });
  const restored = await until(() => contentsOf(client, 'orders'), { retryErrors: true });
  t.like(restored, [...(await contentsOf(source.client, 'orders')), { value: 'next' }]);
});
