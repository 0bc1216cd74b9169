/** Records the data folder that value-filters.test.ts reads: `node test/support/compatibility/recording/record-value-filters.ts`. */
import { archiveFolder, forgetHost } from '../fixtures.ts';
import { startRecorded } from '../format-4.ts';

const cluster = await startRecorded();
try {
  {
    await using client = await cluster.connect();
    await client.admin().queues.declare('hot', { topics: 'readings', filter: '$.temps[0] > 30' });
    for (const temp of [20, 40]) await client.producer().send({ topic: 'readings', value: `{"temps":[${temp}]}` });
  }
  await cluster.node.kill();
  const data = cluster.node.settings.data as string;
  forgetHost(data);
  archiveFolder(data, 'value-filters');
} finally {
  await cluster.stop();
}
