/** In a cluster, a repeated `basic.get` saves a barrier, but never at the cost of an acknowledged message. */
import test from 'ava';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { openQueue } from '../disks/amqp-operations.ts';
import { MqttClient } from '../disks/mqtt-operations.ts';
import { Site } from '../disks/site.ts';
import { Channel } from './client.ts';

for (const protocol of ['AMQP', 'MQTT'])
  test.serial(`a get finds and counts the messages that an ${protocol} publisher has had acknowledged`, async (t) => {
    const site = new Site({}, { nodes: 3 });
    const { cluster, run } = site;
    const exchange = 'events';

    function* script(): Task {
      const { channel, queue } = yield* openQueue(site);
      yield* channel.call('exchange.declare', { exchange, type: 'fanout', durable: true });
      yield* channel.call('queue.bind', { queue, exchange, routingKey: '#' });
      for (const node of cluster.nodes) {
        run.home = node;
        const [amqp, mqtt] = [yield* Channel.open(run, 'other', 'confirm.select'), yield* MqttClient.connect(site)];
        function* countAfter(publishes: number): Task<number | undefined> {
          for (let count = 0; count < publishes; count++)
            if (protocol === 'AMQP') amqp.publish(exchange, '', 'body');
            else mqtt.publish('events/one', 1);
          yield* amqp.confirms();
          yield* mqtt.answered();
          const [got] = yield* channel.get(queue);
          return got?.name === 'basic.get-ok' ? got.messageCount : undefined;
        }
        t.deepEqual([yield* countAfter(8), yield* countAfter(8), yield* countAfter(1)], [7, 14, 14]);
        yield* amqp.call('queue.purge', { queue });
        t.deepEqual([yield* countAfter(1), yield* countAfter(0)], [0, undefined]);
      }
    }

    if (protocol === 'MQTT')
      await site.finish(run.createTopic('events', 1, { amqpExchange: exchange, mqttPrefix: 'events' }));
    cluster.network.delayMs = 20;
    for (const node of cluster.nodes) {
      run.home = node;
      await site.finish(script());
    }
    t.deepEqual(cluster.violations, []);
  });
