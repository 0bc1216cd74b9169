/** Pairs of clients that exchange single messages, and a count of the copies between nodes. */
import test from 'ava';
import { SimulatedCluster, type Task } from '../../src/testing/simulation/cluster.ts';
import { RARE_HEARTBEATS } from '../support/rare-heartbeats.ts';
import { Channel } from './amqp/client.ts';
import { amqp } from './amqp/workload.ts';
import { Run } from './cluster/run.ts';
import { Link, persistent } from './mqtt/client.ts';
import { mqtt } from './mqtt/workload.ts';

/** Enough for every coordinator to have some. */
const PAIRS = 48;
/** These pairs send, one after the other. */
export const SENDERS = 4;

/** Each returns a function that sends one message through a pair of clients, and waits until it has arrived. */
type Send = (pair: number, payload?: string) => Task;

function* mqttPairs(run: Run, isPersistent: boolean): Task<Send> {
  const pairs: { publisher: Link; subscriber: Link }[] = [];
  let [acknowledged, received] = [0, 0];
  for (let index = 0; index < PAIRS; index++) {
    const clientId = `subscriber-${index}`;
    const hello = isPersistent ? persistent(clientId) : { clientId };
    const subscriber: Link = new Link(run, { ...hello, keepalive: 0 }, (packet) => {
      if (packet.cmd !== 'publish') return;
      received++;
      subscriber.send({ cmd: 'puback', messageId: packet.messageId as number });
    });
    const publisher = new Link(run, { clientId: `publisher-${index}`, keepalive: 0 }, ({ cmd }) => {
      if (cmd === 'puback') acknowledged++;
    });
    yield* subscriber.accepted();
    yield* subscriber.subscribe(index % 2 === 0 ? `device/${index}/state` : `+/${index}/#`, 1);
    yield* publisher.accepted();
    pairs.push({ publisher, subscriber });
  }
  return function* (pair, payload = 'on') {
    const { publisher, subscriber } = pairs[pair] as (typeof pairs)[number];
    const expected = received + 1;
    const topic = `device/${pair}/state`;
    publisher.send({ cmd: 'publish', topic, payload, qos: 1, retain: false, dup: false, messageId: 1 });
    run.check(yield* subscriber.connection.expect(() => received === expected), 'a message has not arrived');
    run.check(yield* publisher.connection.expect(() => acknowledged === expected), 'a message has no PUBACK');
  };
}

function* amqpPairs(run: Run): Task<Send> {
  const pairs: { publisher: Channel; consumer: Channel }[] = [];
  for (let index = 0; index < PAIRS; index++) {
    const consumer = yield* Channel.open(run, `consumer-${index}`);
    yield* consumer.call('queue.declare', { queue: `queue-${index}`, durable: true });
    yield* consumer.call('basic.consume', { queue: `queue-${index}` });
    pairs.push({ consumer, publisher: yield* Channel.open(run, `publisher-${index}`, 'confirm.select') });
  }
  return function* (pair, payload = 'on') {
    const { publisher, consumer } = pairs[pair] as (typeof pairs)[number];
    publisher.publish('', `queue-${pair}`, payload);
    const [delivery] = yield* consumer.receive();
    const { deliveryTag = 1 } = delivery ?? {};
    consumer.send('basic.ack', { deliveryTag });
    run.check(delivery !== undefined && (yield* publisher.confirms()).length === 1, 'a message has not arrived');
  };
}

export const LOADS = [
  { name: 'an MQTT message', workload: mqtt, connect: (run: Run) => mqttPairs(run, false) },
  { name: 'an MQTT message for a persistent session', workload: mqtt, connect: (run: Run) => mqttPairs(run, true) },
  { name: 'an AMQP message', workload: amqp, connect: amqpPairs },
];

export function testCrossings(nodes: number, shards: number): void {
  for (const { name, workload, connect } of LOADS.slice(1))
    test(`${name} crosses the network at most 7 times, on ${nodes} nodes of ${shards} shards`, (t) => {
      const { settings = {}, listeners = [] } = workload;
      const cluster = new SimulatedCluster({
        seed: 1,
        nodes,
        shards: () => shards,
        settings: { ...settings, ...RARE_HEARTBEATS },
        listeners,
      });
      cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the cluster');
      const copies: number[] = [];
      function* measure(): Task {
        const send = yield* connect(new Run(cluster));
        for (let pair = 0; pair < PAIRS; pair++) {
          yield* send(pair, 'first');
          let count = 0;
          cluster.network.observe = (_from, _shard, _to, frame) => {
            count += frame.toString('latin1').split(`needle ${pair}.`).length - 1;
          };
          yield* send(pair, `needle ${pair}.`);
          // Coordinators without a receiver catch up on a timer.
          yield* cluster.sleep(pair < SENDERS / Math.ceil(nodes / 9) ? 3_000 : 20);
          copies.push(count);
        }
      }
      cluster.runUntil(cluster.spawn(measure()), 120_000, 'the messages');
      t.log(copies.join(' '));
      t.deepEqual(cluster.violations, []);
      t.true(Math.min(...copies) >= 2 && Math.max(...copies) <= 7);
    });
}
