/** AMQP connections and messages while each node of three is killed. */

import type { Message } from 'amqplib';
import test from 'ava';
import { boundQueue, newExchange, newQueue, open, subscribe } from '../../support/amqp/harness.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

test.serial(
  'whichever node of three is killed, other connections continue and no confirmed message is lost',
  async (t) => {
    const cluster = await startCluster({ settings: { 'amqp.port': 0 } });
    t.teardown(() => cluster.stop());
    const ports = cluster.nodes.map(({ settings }) => settings['amqp.port'] as number);
    for (const victim of [1, 2, 3]) {
      await cluster.heal();
      const publisher = await open(t, ports[victim % 3] as number);
      const { channel, connection } = await open(t, ports[(victim + 1) % 3] as number);
      const exchange = await newExchange(channel, 'fanout');
      const [live, backlog] = [await newQueue(channel, { exclusive: true }), await boundQueue(channel, exchange)];
      await channel.bindQueue(live, exchange, '');
      // This consumer dies with its node while it holds messages.
      await subscribe((await open(t, ports[victim - 1] as number)).channel, backlog);
      const collect = async (queue: string): Promise<Set<string>> => {
        const seen = new Set<string>();
        await channel.prefetch(100);
        await channel.consume(queue, (message) => {
          seen.add(String(message?.content));
          channel.ack(message as Message);
        });
        return seen;
      };
      const seenLive = await collect(live);
      const confirmed: string[] = [];
      let sent = 0;
      let isRunning = true;
      const publish = (): void => {
        const body = String(sent++);
        publisher.channel.publish(exchange, '', Buffer.from(body), { persistent: true }, (error) => {
          if (!error) confirmed.push(body);
          if (isRunning && (!error || /nacked/.test(error.message))) publish();
        });
      };
      for (let window = 0; window < 50; window++) publish();
      const progress = (target = confirmed.length + 500) =>
        until('more messages are confirmed', () => confirmed.length >= target);
      await progress();
      await cluster.kill(victim);
      await progress();
      isRunning = false;
      await publisher.connection.close();
      for (const seen of [seenLive, await collect(backlog)])
        await t.notThrowsAsync(until('all confirmed messages arrive', () => confirmed.every((body) => seen.has(body))));
      t.log(`node ${victim}: ${confirmed.length} of ${sent} messages confirmed`);
      await connection.close();
    }
  },
);
