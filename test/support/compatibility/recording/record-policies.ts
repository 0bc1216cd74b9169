/** Records the folder that policies.test.ts reads, with commit 8a495fd4: `node test/support/compatibility/recording/record-policies.ts CHECKOUT`. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { connect } from 'amqplib';
import { Management } from '../../../../src/admin/rabbitmq/management.ts';
import { send } from '../../amqp/harness.ts';
import { rule } from '../../secure-node.ts';
import { PASSWORD, startNodes } from '../all-features/nodes.ts';
import { archiveFolder, forgetHost, writeFixture } from '../fixtures.ts';

assert(process.argv[2], 'usage: record-policies.ts CHECKOUT');
const folder = mkdtempSync(join(tmpdir(), 'callboard-'));
mkdirSync(join(folder, 'store'));
const settings = { 'admin.password': PASSWORD, plugins: '' };
const nodes = await startNodes(resolve(process.argv[2]), 'standalone', folder, () => settings);
try {
  const client = await nodes.connect();
  const port = nodes.cluster.node(1).settings['amqp.port'] as number;
  // The second user becomes the co-declarer of each object.
  for (const username of ['first', 'second', 'app']) {
    await client.access().addUser(username, { password: PASSWORD });
    await client.access().addRules(['queue', 'exchange'].map((type) => rule(username, `all ${type}`)));
    if (username === 'app') break;
    const connection = await connect({ hostname: '127.0.0.1', port, username, password: PASSWORD });
    const channel = await connection.createChannel();
    await channel.assertExchange('orders', 'direct', { alternateExchange: 'amq.fanout' });
    await channel.assertQueue('jobs', { deadLetterExchange: 'amq.fanout' });
    await channel.bindQueue('jobs', 'orders', 'job');
    await connection.close();
  }
  const channel = await nodes.amqp();
  await channel.assertQueue('limited');
  await channel.assertQueue('strays');
  await channel.bindQueue('strays', 'amq.fanout', '');
  await channel.assertExchange('governed', 'direct');
  const management = new Management(client);
  for (const [name, operator, pattern, definition] of [
    ['overflow', false, '^limited$', { 'max-length': 5, 'dead-letter-exchange': 'amq.fanout' }],
    ['ceiling', true, '^limited$', { 'max-length': 2 }],
    ['alternate', false, '^governed$', { 'alternate-exchange': 'amq.fanout' }],
    ['deleted', false, '^jobs$', { 'max-length': 1 }],
  ] as const) {
    const applyTo = name === 'alternate' ? 'exchanges' : 'queues';
    await management.change('/', { change: 'policy', name, operator, pattern, applyTo, priority: 1, definition });
  }
  await management.change('/', { change: 'deletePolicy', name: 'deleted', operator: false });
  for (const queue of ['limited', 'jobs']) await send(channel, queue, 'ab', { persistent: true });
  writeFixture('policies', await management.rows('/', 'policies'));
  await client.close();
  await nodes.cluster.node(1).kill();
  forgetHost(join(folder, 'node-1'));
  archiveFolder(folder, 'policies');
} finally {
  await nodes.cluster.stop();
  rmSync(folder, { recursive: true });
}
