/** Records the data folder that dense-journal.test.ts reads: `node test/support/compatibility/recording/record-dense-journal.ts`. */
import { connect } from '../../../../src/client/index.ts';
import { TestNode } from '../../node.ts';
import { numbers } from '../../plugins.ts';
import { until } from '../../until.ts';
import { archiveFolder, forgetHost } from '../fixtures.ts';

const node = await TestNode.start();
try {
  const client = await connect({ server: node.server });
  const producer = client.producer();
  for (const durability of ['fsync', 'interval'] as const)
    await client.admin().createTopic(durability, { partitions: 1, settings: { durability, retentionMs: -1 } });
  for (const [index, value] of numbers(100).entries()) {
    await producer.send({ topic: 'interval', value });
    if (index % 20 === 0) await producer.send({ topic: 'fsync', value: String(index / 20) });
    await until(() => node.output.includes('"format":9'));
  }
  await client.close();
  await node.kill();
  forgetHost(node.data);
  archiveFolder(node.data, 'dense-journal');
} finally {
  await node.dispose();
}
