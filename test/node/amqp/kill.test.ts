/** AMQP state across `kill -9` of a standalone node. */
import type { Message } from 'amqplib';
import test from 'ava';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { boundQueue, drain, newExchange, newQueue, open, send } from '../../support/amqp/harness.ts';
import { TestNode } from '../../support/node.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

test.serial(
  'durable definitions and confirmed messages survive a snapshot and a kill; transient queues do not',
  async (t) => {
    const port = await freePorts();
    const node = await TestNode.start({ shards: shardsOr(2), flags: ['--amqp-port', String(port)] });
    t.teardown(() => node.dispose());
    const { channel } = await open(t, port);
    const exchange = await newExchange(channel, 'topic');
    const queue = await boundQueue(channel, exchange, 'a.*');
    const transient = await newQueue(channel, { durable: false });
    await send(channel, 'a.b', '12', {}, exchange);
    channel.ack((await channel.get(queue)) as Message);
    await channel.get(queue);
    // Dead letters pass through the state log, so these force a snapshot.
    const filler = await newQueue(channel, { maxLength: 0, deadLetterExchange: '', deadLetterRoutingKey: transient });
    for (let count = 0; count < 100; count++) channel.sendToQueue(filler, Buffer.alloc(60_000));
    await until('the dead letters have moved', async () => (await channel.checkQueue(transient)).messageCount === 100);
    const temporary = await newExchange(channel, 'fanout', { durable: false });
    await channel.bindQueue(queue, temporary, '');
    await send(channel, '', '3', {}, temporary);
    await node.kill();
    await node.startAgain();

    const { channel: after } = await open(t, port);
    await send(after, 'a.c', '4', {}, exchange);
    t.like(await after.get(queue), { content: Buffer.from('2'), fields: { redelivered: true } });
    t.is(await drain(after, queue), '34');
    await t.throwsAsync(after.checkQueue(transient), { message: /404/ });
  },
);
