/** Records the data folder that format-2.test.ts reads: `node test/support/compatibility/recording/record-format-2.ts`. */
import { until } from '../../until.ts';
import { archiveFolder, forgetHost } from '../fixtures.ts';
import { ACCOUNT, DELAY_MS, FORMAT_2_ARCHIVE, SCHEMA, SESSION, startOneNodeCluster } from '../format-2.ts';

const cluster = await startOneNodeCluster();

async function populate(): Promise<void> {
  await using client = await cluster.connect();
  const admin = client.admin();
  await client.producer().sendBatch(['acked', 'rejected'].map((value) => ({ topic: 'orders', value })));
  await client.access().addUser(ACCOUNT.user, { password: ACCOUNT.password });
  await client.access().addRules([{ user: ACCOUNT.user, action: 'read', type: 'topic', name: 'orders' }]);
  await cluster.registry('/subjects/orders-value/versions', {
    method: 'POST',
    body: JSON.stringify({ schema: SCHEMA }),
  });

  const worker = client.queue({ queue: 'work', topics: 'orders', prefetch: 1 });
  await (await worker.receive())[0]?.ack();
  await (await worker.receive())[0]?.reject('out of stock');
  await worker.close();
  await until('the dead letter is stored', async () => (await admin.deadLetters.list('work')).length > 0);
  await client.producer().send({ topic: 'orders', value: 'waiting' });
  await client.schedule({ topic: 'reminders', value: 'renew' }, { delayMs: DELAY_MS });

  const subscriber = await cluster.mqtt(SESSION);
  await subscriber.subscribe('sensors/+');
  await subscriber.disconnect();
  const publisher = await cluster.mqtt();
  await publisher.publish('sensors/hall', '21', { retain: true });
  await publisher.disconnect();
  // Nothing may expire, however old the recording is.
  for (const { name } of await admin.listTopics()) await admin.alterTopic(name, { settings: { retentionMs: -1 } });
}

try {
  await populate();
  await cluster.node.kill();
  const data = cluster.node.settings.data as string;
  forgetHost(data);
  archiveFolder(data, FORMAT_2_ARCHIVE);
} finally {
  await cluster.stop();
}
