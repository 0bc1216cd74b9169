/** A slow interceptor gets more records at once than it can handle within its deadline or a request's timeout. */
import test from 'ava';
import { sealingNode } from '../../support/plugins/sealing-node.ts';
import { numbers, readTexts } from '../../support/plugins.ts';

const TOPICS = ['native', 'kafka', 'qos0', 'qos1', 'qos2', 'amqp', 'rocket'];
const { client, kafka, newDevice, channel, enqueue, rocket, stop } = await sealingNode(
  ...TOPICS.map((name) => ({ name, topics: [name], delayMs: 200 })),
  { name: 'wide', topics: ['wide'], delayMs: 200 },
  { name: 'busy', topics: ['busy*'] },
);
for (const name of TOPICS.filter((name) => name.startsWith('qos')))
  await client.admin().createTopic(name, { settings: { mqttPrefix: name } });
test.after.always(stop);

const values = numbers(200);
async function publish(qos: 0 | 1 | 2): Promise<unknown> {
  const device = await newDevice();
  const closed = new Promise((_, reject) => device.on('close', () => reject(new Error('disconnected'))));
  return Promise.race([closed, Promise.all(values.map((value) => device.publishAsync(`qos${qos}/a`, value, { qos })))]);
}
const senders: Record<string, () => Promise<unknown>> = {
  native: () => client.producer().sendBatch(values.map((value) => ({ topic: 'native', value }))),
  kafka: () => kafka.send({ topic: 'kafka', messages: values.map((value) => ({ value })) }),
  qos0: () => publish(0),
  qos1: () => publish(1),
  qos2: () => publish(2),
  amqp: () => channel.assertQueue('slow').then(() => Promise.all(values.map((value) => enqueue('slow', value)))),
  rocket: () =>
    client
      .admin()
      .createTopic('rocket')
      .then(() => Promise.all(values.map((value) => rocket.send('rocket', value)))),
};
const restartsOf = async (plugin: string) =>
  (await client.admin().listPlugins()).find(({ name }) => name === plugin)?.restarts;

for (const topic of TOPICS)
  test(`all records are stored in order: ${topic}`, async (t) => {
    await senders[topic]?.();
    t.deepEqual(
      await readTexts(client, topic, values.length),
      values.map((value) => `(${value})`),
    );
    t.is(await restartsOf(topic), 0);
  });

test('a synchronous interceptor finishes a long batch, and serves another topic meanwhile', async (t) => {
  await client.producer().sendBatch(['busy', 'busy-other'].map((topic) => ({ topic, value: 'first' })));
  const long = client.producer().sendBatch(numbers(500).map(() => ({ topic: 'busy', value: 'busy' })));
  const other = client.producer({ lingerMs: 200 }).send({ topic: 'busy-other', value: 'a' });
  t.like(await Promise.race([long, other]), { topic: 'busy-other' });
  await long;
  t.is(await restartsOf('busy'), 0);
});

test('a request is stored although its batches together outlast its timeout', async (t) => {
  await client.admin().createTopic('wide', { partitions: 10 });
  await client.producer().sendBatch(values.map((value, index) => ({ topic: 'wide', partition: index % 10, value })));
  t.deepEqual((await readTexts(client, 'wide', values.length)).sort(), values.map((value) => `(${value})`).sort());
});
