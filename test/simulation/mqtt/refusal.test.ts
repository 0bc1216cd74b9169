/** The order of an MQTT 3 client's messages when the broker refuses one, which it can only do by closing. */
import test from 'ava';
import { generate } from 'mqtt-packet';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../cluster/run.ts';
import { Link, persistent, Session } from './client.ts';
import { mqtt } from './workload.ts';

const publish = (payload: string, qos: 1 | 2): Buffer =>
  generate({ cmd: 'publish', topic: 'data', payload, qos, messageId: qos, retain: false, dup: false });

test('a message that waits behind a refused one is not published', (t) => {
  const { settings = {}, listeners = [] } = mqtt;
  const cluster = new SimulatedCluster({ seed: 1, standalone: true, settings, listeners });
  const run = new Run(cluster);
  const received: string[] = [];

  function* publishBoth(): Task {
    const subscriber = new Session(run, persistent('subscriber'));
    subscriber.onMessage = ({ payload }) => void received.push(String(payload));
    yield* subscriber.subscribe('data', 1);
    const link = yield* run.retry(function* () {
      const attempt = new Link(run, persistent('publisher', 4));
      return (yield* attempt.accepted()) ? attempt : null;
    });
    yield* cluster.call(cluster.client('admin'), {
      call: 'alterTopic',
      name: 'mqtt',
      settings: { batchBytesMax: 1_024 },
    });
    link.connection.send(Buffer.concat([publish('x'.repeat(1_100), 1), publish('later', 2)]));
    yield* cluster.sleep(2_000);
    t.false(link.connection.open);
  }
  cluster.runUntil(cluster.spawn(publishBoth()), 20_000, 'the publishes');
  t.deepEqual([...cluster.violations, ...received], []);
});
