/** Records the data folder that amqp-spread.test.ts reads: `node test/support/compatibility/recording/record-amqp-spread.ts`. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'amqplib';
import { send, startAmqpNode } from '../../amqp/harness.ts';
import { BODIES, QUEUES, SETTINGS, SPREAD_ARCHIVE } from '../amqp-spread.ts';
import { archiveFolder, forgetHost } from '../fixtures.ts';

const data = mkdtempSync(join(tmpdir(), 'callboard-'));
const node = await startAmqpNode({ ...SETTINGS, data });
async function withChannel(use: (channel: Parameters<typeof send>[0]) => Promise<unknown>): Promise<void> {
  const connection = await connect({ hostname: '127.0.0.1', port: node.port });
  await use(await connection.createConfirmChannel());
  await connection.close();
}
await withChannel(async (channel) => {
  for (const queue of QUEUES) await channel.bindQueue((await channel.assertQueue(queue)).queue, 'amq.fanout', '');
  for (const queue of QUEUES) await channel.assertQueue(`transient-${queue}`, { durable: false });
  // Enough changes for the primary to drop some of its history.
  for (let count = 0; count < 10; count++) await channel.deleteQueue((await channel.assertQueue('')).queue);
});
for (const body of BODIES) await withChannel((channel) => send(channel, '', body, {}, 'amq.fanout'));
await node.stop();
forgetHost(data);
archiveFolder(data, SPREAD_ARCHIVE);
rmSync(data, { recursive: true });
