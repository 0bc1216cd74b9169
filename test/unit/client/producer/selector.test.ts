/** Partition selectors and fast failure, on a simulated clock. */
import test from 'ava';
import { type Producer, partitionOfKey } from '../../../../src/client/index.ts';
import { Routes } from '../../../../src/client/network/routes.ts';
import { PartitionSelector } from '../../../../src/client/producer/selector.ts';
import { fault } from '../../../../src/model/faults.ts';
import { SeededRandom, type SimulatedClock } from '../../../support/client/simulated-clock.ts';
import { connected } from '../../../support/client/world.ts';

/** Sends 120 messages and counts them by partition. */
async function spread(clock: SimulatedClock, producer: Producer, key?: string): Promise<number[]> {
  const sent = await clock.until(producer.sendBatch(Array(120).fill({ topic: 'a', key })));
  return [0, 1, 2, 3].map((index) => sent.filter(({ partition }) => partition === index).length);
}

test('round-robin and weights spread messages, and keys keep their partition', async (t) => {
  const { client, clock } = await connected();
  t.deepEqual(await spread(clock, client.producer({ selector: 'round-robin' })), [30, 30, 30, 30]);
  const weighted = client.producer({ selector: { weights: [3, 0, 1] } });
  const [heavy = 0, ...rest] = await spread(clock, weighted);
  t.true(Math.abs(heavy - 90) <= 2);
  t.deepEqual(rest, [0, 120 - heavy, 0]);
  t.is((await spread(clock, weighted, 'k'))[partitionOfKey(Buffer.from('k'), 4)], 120);
  for (const selector of ['random', {}, { weights: [0] }, { weights: [2, -1] }])
    t.throws(() => client.producer({ selector: selector as never }), { code: 'INVALID_OPTION' });
});

test('latency-aware avoids a stalled partition, and returns after its penalty', async (t) => {
  const { client, clock, node } = await connected();
  const producer = client.producer({ selector: 'latency-aware' });
  node.fate = (request) =>
    request.call === 'produce' && request.parts.some(({ partition }) => partition === 2)
      ? { call: 'refused', fault: fault('OVERLOADED', 'busy') }
      : undefined;
  const stalled = producer.send({ topic: 'a', partition: 2 });
  await clock.advance(700);
  t.deepEqual(await spread(clock, producer), [40, 40, 0, 40]);
  node.fate = () => undefined;
  await clock.until(stalled);
  await clock.advance(100);
  t.deepEqual(await spread(clock, producer), [40, 40, 0, 40]);
  await clock.advance(6_000);
  t.deepEqual(await spread(clock, producer), [30, 30, 30, 30]);
});

test('nearby uses the leaders in its rack while they are alive', async (t) => {
  const { clock, node } = await connected();
  const topic = node.createTopic('a');
  const routes = new Routes();
  routes.leaders.set(topic.id, [1, 2, 1, 2]);
  const selector = new PartitionSelector(
    { nearby: 'east' },
    { clock, transport: node, random: new SeededRandom() },
    routes,
  );
  for (const alive of [true, false]) {
    routes.update('c', [
      { node: 1, host: 'fake', port: 1, alive: true, rack: 'west' },
      { node: 2, host: 'fake', port: 2, alive, rack: 'east' },
    ]);
    clock.pass(100);
    t.deepEqual(topic.partitions.map(() => selector.select(topic)).sort(), alive ? [1, 1, 3, 3] : [0, 1, 2, 3]);
  }
});

test('failFast rejects without waiting while the producer is full or disconnected', async (t) => {
  const { client, clock, node } = await connected();
  const producer = client.producer({ failFast: true, memoryBytes: 1 });
  const accepted = producer.send({ topic: 'a' });
  await t.throwsAsync(producer.send({ topic: 'a' }), { code: 'OVERLOADED' });
  await clock.until(accepted);
  node.up = false;
  node.disconnect();
  await clock.advance(10);
  await t.throwsAsync(producer.send({ topic: 'a' }), { code: 'DISCONNECTED' });
  node.up = true;
  await clock.advance(10_000);
  await t.notThrowsAsync(clock.until(producer.send({ topic: 'a' })));
});
