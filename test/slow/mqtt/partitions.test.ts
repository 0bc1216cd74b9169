/** The MQTT topic with several partitions: which of them a message goes to, and the order across them. */

import test from 'ava';
import { type Client, connect } from '../../../src/client/index.ts';
import { partitionOfKey } from '../../../src/records/key-hash.ts';
import { persistent, startMqttNode, type Wire, willOf } from '../../support/mqtt-wire.ts';
import { read } from '../../support/plugins.ts';

let node: Awaited<ReturnType<typeof startMqttNode>>;
let client: Client;
test.before(async () => {
  node = await startMqttNode({ shards: 2 });
  client = await connect({ server: node.server });
  await client.admin().createTopic('mqtt', { partitions: 2 });
});
test.after.always(async () => {
  await client.close();
  await node.stop();
});

const numbers = (count: number): number[] => Array.from({ length: count }, (_, index) => index);
const connectMany = (): Promise<Wire[]> => Promise.all(numbers(30).map((n) => node.connect({ clientId: `many-${n}` })));

test.serial('a new topic has one partition, whatever the number of shards', async (t) => {
  const small = await startMqttNode({ shards: 2 });
  t.teardown(() => small.stop());
  await small.connect();
  await using admin = await connect({ server: small.server });
  t.is((await admin.admin().describeTopic('mqtt')).partitions.length, 1);
});

test.serial('publishers spread over the partitions, and a backlog keeps the order of their acks', async (t) => {
  await (await node.subscriber('relay', persistent('offline'))).disconnect();
  const online = await node.subscriber('relay');
  const publishers = await connectMany();
  for (const number of numbers(90)) await publishers[number % 30]?.publish('relay', String(number));

  const expected = numbers(90).map((number) => `relay=${number}`);
  t.deepEqual(await online.take(90), expected);
  t.deepEqual(await (await node.connect(persistent('offline'))).take(90), expected);
  const { partitions } = await client.admin().describeTopic('mqtt');
  t.is(partitions.length, 2);
  t.true(partitions.every((partition) => 'end' in partition && partition.end > 0));
});

test.serial(
  'pipelined messages keep their order across retained ones, and subscribers see no topic sequence number',
  async (t) => {
    const subscriber = await node.subscriber('mixed/+');
    for (const [index, publisher] of (await connectMany()).entries())
      publisher.send(
        ...numbers(8).map((number) => publisher.message(`mixed/${index}`, String(number), { retain: number === 4 })),
      );
    const received = new Map<string, number[]>();
    for (let left = 30 * 8; left > 0; left--) {
      const { topic, payload, properties } = await subscriber.next('publish');
      received.set(topic, [...(received.get(topic) ?? []), Number(payload)]);
      t.is(properties?.userProperties, undefined);
    }
    t.deepEqual(
      [...received.values()],
      numbers(30).map(() => numbers(8)),
    );
  },
);

test.serial('a backlog of mixed messages precedes the will when its client reconnects at once', async (t) => {
  const subscriber = await node.subscriber('burst');
  for (const clientId of ['burst-a', 'burst-b', 'burst-c', 'burst-d']) {
    const first = await node.connect({ clientId, will: willOf('burst') });
    first.send(...numbers(3_000).map((n) => first.message('burst', String(n), { qos: 0, retain: n % 2 === 0 })));
    await (await node.connect({ clientId })).publish('burst', 'back');
    t.deepEqual(
      await subscriber.take(3_002),
      [...numbers(3_000), 'gone', 'back'].map((payload) => `burst=${payload}`),
    );
  }
});

test.serial('the will and the last messages of a connection precede those of the next', async (t) => {
  const subscriber = await node.subscriber('presence');
  for (const round of numbers(10)) {
    const first = await node.connect({ clientId: 'device', will: willOf('presence') });
    const second = await node.connect({ clientId: 'device' });
    second.send(...numbers(6).map((n) => second.message('presence', `${round}.${n}`, { qos: 0, retain: n > 2 })));
    await second.disconnect();
    const third = await node.connect({ clientId: 'device' });
    await third.publish('presence', 'back');
    const expected = ['gone', ...numbers(6).map((n) => `${round}.${n}`), 'back'];
    t.deepEqual(
      await subscriber.take(8),
      expected.map((payload) => `presence=${payload}`),
    );
    await Promise.all([first.closed(), third.disconnect()]);
  }
});

test.serial('a client that reconnects at once loses no message that it sent before DISCONNECT', async (t) => {
  const subscriber = await node.subscriber('hasty');
  const expected = numbers(10).flatMap((round) => numbers(4).map((number) => `${round}.${number}`));
  for (const round of numbers(10)) {
    const wire = await node.connect({ clientId: 'hasty' });
    const payloads = expected.slice(4 * round, 4 * round + 4);
    wire.send(...payloads.map((payload, index) => wire.message('hasty', payload, { qos: 0, retain: index === 3 })));
    await wire.disconnect();
  }
  t.deepEqual(
    await subscriber.take(40),
    expected.map((payload) => `hasty=${payload}`),
  );
});

test.serial(
  'a consumer of the topic gets all unretained messages of a client from one partition, in order',
  async (t) => {
    const watcher = await node.subscriber('logged/+');
    const clients = ['left', 'right', 'up', 'down'];
    const expected = numbers(5).flatMap((round) => [`${round}.0`, `${round}.1`, `${round}.2`, 'gone']);
    for (const clientId of clients)
      for (const round of numbers(5)) {
        const wire = await node.connect({ ...persistent(clientId), will: willOf(`logged/${clientId}`) });
        for (const qos of [0, 1, 2] as const) await wire.publish(`logged/${clientId}`, `${round}.${qos}`, { qos });
        wire.socket.destroy();
      }
    await watcher.take(clients.length * expected.length);

    const { partitions } = await client.admin().describeTopic('mqtt');
    const total = partitions.reduce((sum, partition) => sum + ('end' in partition ? partition.end : 0), 0);
    const records = await read(client, 'mqtt', total);
    const homes = clients.map((clientId) => partitionOfKey(Buffer.from(clientId), 2));
    t.is(new Set(homes).size, 2);
    for (const [index, clientId] of clients.entries())
      t.deepEqual(
        records
          .filter(({ key }) => String(key) === `logged/${clientId}`)
          .map((record) => [record.partition, record.text()]),
        expected.map((text) => [homes[index], text]),
      );
  },
);
