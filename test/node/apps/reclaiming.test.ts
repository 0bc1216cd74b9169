/** Neither a forgotten message nor another app's absent reader keeps an app at its limit. */
import test from 'ava';
import { id } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { appNode } from '../../support/apps/node.ts';
import { persistent } from '../../support/mqtt-wire.ts';
import { rule } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const { admin, create, stop } = await appNode();
const stats = await create('stats');
test.after.always(stop);

const storedBytesMax = 2 * MIB;
const LARGE = 'x'.repeat(64 * KIB);
/** Three times the limit. */
const COUNT = 96;
const grant = (owner: string) =>
  admin.client.access().addRules([rule('stats', `read topic ${owner}.mqtt`), rule('stats', `read mqtt ${owner}/#`)]);

/** A refusal is fine while the broker makes room, but it must end. */
async function sendAll(send: () => Promise<boolean>): Promise<void> {
  for (let sent = 0; sent < COUNT; sent++) await until('the app accepts a message', send);
}

async function leave(app: typeof stats, clientId: string, filter: string): Promise<void> {
  const wire = await app.mqtt(persistent(clientId));
  await wire.subscribe(filter);
  await wire.disconnect();
}

test('the absent readers of another app lose their oldest messages, and the usage names the app', async (t) => {
  const fleet = await create('fleet', { storedBytesMax });
  await grant('fleet');
  await leave(stats, 'stats.laptop', 'fleet/#');
  await leave(stats, 'stats.worker', '$share/g/fleet/#');
  await stats.http('POST /queues', { name: 'stats.queue', topics: ['fleet.mqtt'] });
  const { id: topic } = (await stats.client.call({ call: 'describeTopic', name: 'fleet.mqtt' })).topic;
  const offsets = [{ topic, partition: id<never>(0), offset: id<never>(0) }];
  await stats.client.call({ call: 'commit', group: 'stats.group', member: '', epoch: -1, offsets });
  const device = await fleet.mqtt();
  await sendAll(async () => (await device.publish('fleet/image', LARGE)) === 0);
  await until(async () => (await device.publish('fleet/last', 'x')) === 0);

  const { items } = await admin.http('GET /topics/fleet.mqtt/usage');
  t.true(items.some(({ user, protocol }: Record<string, string>) => user === 'stats' && protocol === 'mqtt'));
  const back = await stats.mqtt(persistent('stats.laptop'));
  let received = 0;
  while ((await back.take())[0] !== 'fleet/last=x') received++;
  t.true(received > 0 && received < COUNT, `${received} messages were kept`);
});

test("the app's own absent session loses nothing", async (t) => {
  const own = await create('own', { storedBytesMax });
  await leave(own, 'own.laptop', 'own/#');
  const device = await own.mqtt();
  let accepted = 0;
  for (; accepted < COUNT && (await device.publish('own/image', LARGE)) === 0; ) accepted++;
  await until(async () => (await admin.http('GET /apps/own')).full);
  const back = await own.mqtt(persistent('own.laptop'));
  t.is((await back.take(accepted)).length, accepted);
});

test("one waiting message is kept, both in the app's own session and in a guest's", async (t) => {
  const plant = await create('plant', { storedBytesMax });
  await grant('plant');
  await leave(plant, 'plant.laptop', 'plant/rare');
  await leave(stats, 'stats.rare', 'plant/rare');
  const device = await plant.mqtt();
  await device.publish('plant/rare', 'one');
  await sendAll(async () => (await device.publish('plant/image', LARGE)) === 0);
  await until(async () => !(await admin.http('GET /apps/plant')).full);
  t.deepEqual(await (await plant.mqtt(persistent('plant.laptop'))).take(), ['plant/rare=one']);
  t.deepEqual(await (await stats.mqtt(persistent('stats.rare'))).take(), ['plant/rare=one']);
});

test('one message that waits in an AMQP queue is kept', async (t) => {
  const connection = await (await create('shop', { storedBytesMax })).amqp();
  const consumer = await connection.createChannel();
  for (const queue of ['errors', 'work']) await consumer.assertQueue(queue);
  await consumer.consume('work', () => {}, { noAck: true });
  const send = async (queue: string, text: string): Promise<boolean> => {
    const channel = (await connection.createConfirmChannel()).on('error', () => {});
    return new Promise((resolve) => channel.sendToQueue(queue, Buffer.from(text), {}, (error) => resolve(!error)));
  };
  await send('errors', 'one');
  await sendAll(() => send('work', LARGE));
  await until(async () => (await admin.http('GET /apps/shop')).usage.storedBytes < storedBytesMax);
  t.like(await consumer.get('errors'), { content: Buffer.from('one') });
});
