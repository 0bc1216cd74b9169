/** Records the data folder that marks.test.ts reads: `node test/support/compatibility/recording/record-marks.ts`. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { crc32c } from '@node-rs/crc32';
import { encodeSetAsideHeader, setAsideName } from '../../../../src/core/log/format/set-aside.ts';
import { batchOf } from '../../batches.ts';
import { archiveFolder, forgetHost } from '../fixtures.ts';
import { startOneNodeCluster } from '../format-2.ts';

const cluster = await startOneNodeCluster();
try {
  {
    await using client = await cluster.connect();
    for (const topic of ['orders', 'doomed']) await client.producer().send({ topic, value: 'kept' });
    await client.admin().throttleMoves(5_000);
    await client.admin().throttleMoves(0, { node: 1 });
  }
  await cluster.node.stop();
  const data = cluster.node.settings.data as string;
  const header = { topic: 'orders', partition: 0, from: 1, to: 2, at: Date.now() };
  const batch = batchOf([{ timestamp: 7, key: null, value: 'set aside', headers: [] }]);
  mkdirSync(join(data, 'set-aside'));
  writeFileSync(
    join(data, 'set-aside', setAsideName(64, 1, header)),
    Buffer.concat([encodeSetAsideHeader(header, crc32c), batch]),
  );
  forgetHost(data);
  archiveFolder(data, 'marks');
} finally {
  await cluster.stop();
}
