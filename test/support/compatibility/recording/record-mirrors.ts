/** Records the data folder that mirrors.test.ts reads: `node test/support/compatibility/recording/record-mirrors.ts`. */
import { caughtUp, site } from '../../mirror/support.ts';
import { archiveFolder, forgetHost } from '../fixtures.ts';
import { startRecorded } from '../format-4.ts';
import { GROUP, MIRRORS_ARCHIVE } from '../mirrors.ts';

// The recorded mirror keeps asking for its lag, so its source has a port that nothing else listens on: that of Discard.
const [source, cluster] = await Promise.all([site({ 'topics.retentionMs': -1, 'kafka.port': 9 }), startRecorded()]);
try {
  for (const topic of ['copying', 'promoted']) await source.send(topic, 'a', 'b');
  const { topic } = await source.admin.describeTopic('copying');
  const offsets = [{ topic: topic.id, partition: 0, offset: 1 }] as never;
  await source.client.call({ call: 'commit', group: GROUP, member: '', epoch: -1, offsets });
  {
    await using client = await cluster.connect();
    const { mirrors } = client.admin();
    await mirrors.create('old', { from: source.from, bytesPerSecond: 1_000_000 });
    await caughtUp(client, 'old');
    await mirrors.promote('old', { topics: ['promoted'] });
    await mirrors.pause('old');
  }
  await cluster.node.kill();
  const data = cluster.node.settings.data as string;
  forgetHost(data);
  archiveFolder(data, MIRRORS_ARCHIVE);
} finally {
  await Promise.all([source.stop(), cluster.stop()]);
}
