/** A user's unacknowledged messages on one shard block its publishers on all shards, and no other user's. */

import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { newQueue, open, send, startAmqpNode } from '../../support/amqp/harness.ts';
import { JWT_SECRET, PASSWORD, rule, tokenFor } from '../../support/secure-node.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

test('publishers are blocked while a queue of their user exceeds its share', async (t) => {
  const node = await startAmqpNode({
    shards: shardsOr(2),
    memory: shardsOr(2) * 256 * 2 ** 20,
    'auth.enabled': true,
    'auth.jwtSecret': JWT_SECRET,
    'auth.superusers': 'admin',
    'auth.userShare': 0.001,
    'admin.password': PASSWORD,
  });
  t.teardown(() => node.stop());
  await using admin = await connect({ server: `127.0.0.1:${node.native.port}`, user: 'admin', password: PASSWORD });
  await admin.access().addRules([rule('*', 'all queue'), rule('*', 'all exchange')]);
  const login = async (username: string) => open(t, node.port, { username, password: await tokenFor(username) });
  const { channel: owner } = await login('greedy');
  const { channel: other } = await login('modest');

  // The two queues have different coordinators.
  for (const queue of [await newQueue(owner), await newQueue(owner)]) {
    await owner.consume(queue, () => {});
    const publishers = await Promise.all(Array.from({ length: 8 }, () => login('greedy')));
    const blocked = new Set<object>();
    for (const { connection } of publishers)
      connection.on('blocked', (reason) => {
        t.is(reason, "this user's share of queue memory is used up");
        blocked.add(connection);
      });
    await until('all publishers are blocked', () => {
      for (const { connection, channel } of publishers)
        for (let left = blocked.has(connection) ? 0 : 200; left > 0; left--)
          channel.sendToQueue(queue, Buffer.alloc(0));
      return blocked.size === publishers.length;
    });
    await t.notThrowsAsync(send(other, 'nowhere', '1'));
    await owner.deleteQueue(queue);
    await Promise.all(publishers.map(({ channel }) => channel.waitForConfirms()));
  }
});
