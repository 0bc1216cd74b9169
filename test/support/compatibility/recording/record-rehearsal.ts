/** Records the rehearsal that mirrors.test.ts reads: `node test/support/compatibility/recording/record-rehearsal.ts`. */
import { site } from '../../mirror/support.ts';
import { until } from '../../until.ts';
import { archiveFolder, forgetHost } from '../fixtures.ts';
import { startRecorded } from '../format-4.ts';
import { GROUP, REHEARSAL_ARCHIVE } from '../mirrors.ts';

// The recorded mirror keeps asking for its lag, so its source has a port that nothing else listens on: that of Discard.
const [source, cluster] = await Promise.all([site({ 'topics.retentionMs': -1, 'kafka.port': 9 }), startRecorded()]);
try {
  await source.send('orders', 'a', 'b', 'c');
  const { topic } = await source.admin.describeTopic('orders');
  const offsets = [{ topic: topic.id, partition: 0, offset: 1 }] as never;
  await source.client.call({ call: 'commit', group: GROUP, member: '', epoch: -1, offsets });
  {
    await using worker = source.client.queue({ queue: 'shipping', topics: 'orders' });
    await (await until(async () => (await worker.receive({ messagesMax: 1 }))[0])).ack();
  }
  {
    await using client = await cluster.connect();
    const { mirrors } = client.admin();
    await mirrors.create('standby', { from: source.from });
    const createdAt = Date.now();
    await until(async () => Number((await mirrors.status('standby')).stateAt) > createdAt + 3_000);
    await mirrors.promote('standby', { trial: true });
    await mirrors.resume('standby');
    await mirrors.promote('standby', { trial: true });
    await client.producer().send({ topic: 'orders', value: 'rehearsed' });
  }
  await cluster.node.kill();
  const data = cluster.node.settings.data as string;
  forgetHost(data);
  archiveFolder(data, REHEARSAL_ARCHIVE);
} finally {
  await Promise.all([source.stop(), cluster.stop()]);
}
