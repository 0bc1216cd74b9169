/** Records the data folder that format-4.test.ts reads: `node test/support/compatibility/recording/record-format-4.ts`. */
import { apiClient } from '../../http.ts';
import { archiveFolder, forgetHost } from '../fixtures.ts';
import { FORMAT_4_ARCHIVE, INVOICE, REPEAT, startRecorded } from '../format-4.ts';

const cluster = await startRecorded();
try {
  {
    await using client = await cluster.connect();
    const api = apiClient(cluster.node.adminUrl);
    await api('PUT /settings/topics.partitions', { value: 2 });
    for (const name of ['visits', 'visits.counts', 'invoices']) await api('POST /topics', { name, partitions: 1 });
    await api('POST /plugins', { file: 'tally.ts', options: { topic: 'visits' } });
    await client.schedule({ topic: 'reports', value: 'build it' }, REPEAT);
    await client.producer().send(INVOICE);
    await client.admin().queues.declare('late', { topics: 'invoices', from: 'end' });
    await client.producer().send({ topic: 'visits', key: 'home', value: '' });
    for await (const _ of client.reader({ topic: 'visits.counts' })) break;
  }
  await cluster.node.kill();
  const data = cluster.node.settings.data as string;
  forgetHost(data);
  archiveFolder(data, FORMAT_4_ARCHIVE);
} finally {
  await cluster.stop();
}
