/** In a cluster, a `basic.get` runs beside its barrier, but never at the cost of an acknowledged message. */

import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { produceRequest } from '../../support/kafka/requests.ts';
import { openQueue } from '../disks/amqp-operations.ts';
import { MqttClient } from '../disks/mqtt-operations.ts';
import { Site } from '../disks/site.ts';
import { Client as KafkaClient } from '../transactions/client.ts';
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

test.serial("a get finds and counts the records that Kafka has written to the virtual host's own topic", async (t) => {
  const site = new Site({}, { nodes: 3 });
  const { cluster, run } = site;
  const kafka = new KafkaClient(run, 'producer');

  function* write(queue: string): Task {
    const builder = new BatchBuilder();
    builder.add(run.now, queue, 'body');
    yield* kafka.request(
      { topic: 'amqp', partition: 0 },
      [produce, 9],
      produceRequest('amqp', builder.finish(crc32c, {})),
      ({ responses }) => responses[0]?.partitionResponses[0]?.errorCode,
    );
  }

  function* script(queue: string): Task {
    const channel = yield* Channel.open(run, 'reader');
    yield* channel.call('queue.declare', { queue, durable: true });
    const counts: (number | undefined)[] = [];
    for (const writes of [1, 0, 2, 2, 0, 0]) {
      for (let count = 0; count < writes; count++) yield* write(queue);
      const [got] = yield* channel.get(queue);
      counts.push(got?.name === 'basic.get-ok' ? got.messageCount : undefined);
    }
    t.deepEqual(counts, [0, undefined, 1, 2, 1, 0], queue);
  }

  cluster.network.delayMs = 20;
  for (const node of cluster.nodes) {
    run.home = node;
    // Consecutive queues go to different coordinators, of which one is the primary.
    for (const queue of ['a', 'b', 'c']) await site.finish(script(queue));
  }
  t.deepEqual(cluster.violations, []);
});
