/** The routes behind the portal's pages for clients, alerts, keyed actors and emptying a topic. */
import { dirname } from 'node:path';
import anyTest from 'ava';
import { connect } from '../../../src/client/index.ts';
import { open } from '../../support/amqp/harness.ts';
import { apiClient } from '../../support/http.ts';
import { persistent, Wire } from '../../support/mqtt-wire.ts';
import { example } from '../../support/plugins.ts';
import { type RunningNode, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
let node: RunningNode;
let api: ReturnType<typeof apiClient>;
test.before(async () => {
  node = await startNode({
    engine: 'memory',
    'mqtt.port': 0,
    'amqp.port': 0,
    'alerts.intervalMs': 1_000,
    'plugin.folder': dirname(example('devices')),
  });
  api = apiClient(`http://127.0.0.1:${node.admin.port}`);
});
test.after.always(() => node.stop());

const portOf = (protocol: string) => node.listeners?.find(({ name }) => name === protocol)?.port as number;

test("a topic's producers are found with their counts, over MQTT and AMQP too", async (t) => {
  const wire = await Wire.connect(portOf('mqtt'), persistent('lamp'));
  for (let count = 0; count < 3; count++) await wire.publish('home/lamp', 'on', { qos: 0 });
  const { channel } = await open(t, portOf('amqp'));
  await channel.assertQueue('work');
  channel.sendToQueue('work', Buffer.from('x'));
  await channel.checkQueue('work');
  const producersOf = async (topic: string) => (await api(`GET /clients?topic=${topic}`)).items;
  await until('the publishes', async () => (await producersOf('mqtt'))[0]?.produced.messages === 3);
  t.like(await producersOf('mqtt'), [{ client: 'lamp', producesTo: ['mqtt'] }]);
  const [{ id }, ...others] = await producersOf('amqp');
  t.deepEqual(others, []);
  t.like(await api(`GET /clients/${id}`), { protocol: 'amqp', exchanges: [''], produced: { messages: 1 } });
  t.is((await api.attempt('GET /clients/1:0:connection:999')).status, 404);
});

test('a firing alert has its present value, and emptying a topic names the consumers', async (t) => {
  await api.send('orders', ['a', 'b']);
  await api('POST /queues', { name: 'packing', topics: ['orders'] });
  await api.send('orders', ['c']);
  await api('PUT /alerts/rules/waiting', { measure: 'queuePending', subject: 'packing', above: 0, forMs: 0 });
  const alert = async () => (await api('GET /alerts?measured=true&search=packing')).items[0];
  await until('the alert', alert);
  const { value } = await alert();
  await api.send('orders', ['d', 'e']);
  await until('the new value', async () => (await alert()).valueNow === value + 2);
  const expected = { deleted: 5, effects: [{ kind: 'queue', name: 'packing', dropped: value + 2 }] };
  t.like((await api('POST /topics/orders/empty', { dryRun: true })).impact, expected);
  t.is((await api('GET /topics/orders')).messages, 5);
  t.like((await api('POST /topics/orders/empty', {})).impact, expected);
  t.is((await api('GET /topics/orders')).messages, 0);
});

test("a running plugin's topics cannot be emptied", async (t) => {
  await using client = await connect({ server: node.native });
  await client.admin().addPlugin('devices.ts');
  await client.actors('devices').ask('hall/1');
  for (const topic of ['state', 'inbox'])
    for (const dryRun of [true, false]) {
      const refused = api(`POST /topics/plugin.devices.${topic}/empty`, { dryRun });
      await t.throwsAsync(refused, { message: /plugin devices/ });
    }
});

test('the pages of keyed actors have each living actor once, in the order of the keys', async (t) => {
  await using client = await connect({ server: node.native });
  const topic = 'plugin.absent.state';
  await client.admin().createTopic(topic, { partitions: 3 });
  const keys = Array.from({ length: 9_000 }, (_, index) => `k${(index * 7_919) % 9_000}`);
  const producer = client.producer();
  await producer.sendBatch(keys.map((key) => ({ topic, key, value: '[0,1,{}]' })));
  await producer.sendBatch(keys.filter((key) => key < 'k5').map((key) => ({ topic, key, value: null })));
  const listed: string[] = [];
  for (let after = ''; after !== null; ) {
    const page = await api(`GET /plugins/absent/actors?limit=500&after=${after}`);
    t.true(page.complete);
    listed.push(...page.items.map(({ key }: { key: string }) => key));
    after = page.next;
  }
  t.deepEqual(listed, keys.filter((key) => key >= 'k5').sort());
  t.is((await api('GET /plugins/absent/actors?prefix=k899')).items.length, 11);
});
