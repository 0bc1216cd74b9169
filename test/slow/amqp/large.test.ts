/** Large messages, transactions and numbers of unacked messages, on every path that they can take. */

import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Message } from 'amqplib';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { GIB, MIB } from '../../../src/model/limits.ts';
import { boundQueue, newExchange, newQueue, open, startAmqpNode, subscribe } from '../../support/amqp/harness.ts';
import { until } from '../../support/until.ts';

const ON_DISK = { 'topics.engine': 'local', memory: GIB } as const;

test.serial(
  'a body of 100 MiB is delayed and dead-lettered, in a topic from before the limit was raised',
  async (t) => {
    const data = await mkdtemp(join(tmpdir(), 'callboard-'));
    const before = await startAmqpNode({ ...ON_DISK, data });
    await (await open(t, before.port)).connection.close();
    await before.stop();
    const node = await startAmqpNode({ ...ON_DISK, data, 'amqp.messageBytesMax': 100 * MIB });
    t.teardown(() => node.stop().then(() => rm(data, { recursive: true })));
    const { channel } = await open(t, node.port, { frameMax: 131_072 });
    const delayed = await newExchange(channel, 'x-delayed-message', { arguments: { 'x-delayed-type': 'fanout' } });
    const inbox = await subscribe(channel, await boundQueue(channel, delayed));
    const body = randomBytes(100 * MIB);
    const dying = await newQueue(channel, { deadLetterExchange: delayed, messageTtl: 0 });
    channel.sendToQueue(dying, body, { headers: { 'x-delay': 1 } });
    await channel.waitForConfirms();
    t.true((await inbox.next()).content.equals(body));
  },
);

test.serial('a large message that waits does not keep consumed ones on disk', async (t) => {
  const node = await startAmqpNode(ON_DISK);
  t.teardown(() => node.stop());
  await using client = await connect({ server: `127.0.0.1:${node.native.port}` });
  await client.admin().createTopic('amqp', { settings: { retentionBytes: 2 * MIB, segmentBytes: 2 * MIB } });
  const { channel } = await open(t, node.port, { frameMax: 131_072 });
  const [queue, body] = [await newQueue(channel), randomBytes(9 * MIB)];
  channel.sendToQueue(queue, body);
  await until('the message is relocated', async () => {
    channel.sendToQueue('nowhere', Buffer.alloc(MIB));
    await channel.waitForConfirms();
    const metrics = await (await fetch(`http://127.0.0.1:${node.admin.port}/metrics`)).text();
    return /queue_records_relocated\S* [1-9]/.test(metrics);
  });
  t.true(((await channel.get(queue)) as Message).content.equals(body));
});

test.serial('a queue delivers beyond 100,000 unacked messages', async (t) => {
  const node = await startAmqpNode({ memory: GIB });
  t.teardown(() => node.stop());
  const { channel } = await open(t, node.port);
  const queue = await newQueue(channel);
  const inbox = await subscribe(channel, queue);
  for (let left = 100_100; left > 0; left--) channel.sendToQueue(queue, Buffer.alloc(0));
  await t.notThrowsAsync(inbox.take(100_100));
});
