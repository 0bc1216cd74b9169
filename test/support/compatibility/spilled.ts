/** Spilled backlogs of each kind, which real clients fill and read. They are also the fixture of data format 7. */
import amqplib from 'amqplib';
import type { ExecutionContext } from 'ava';
import mqtt from 'mqtt';
import { connect } from '../../../src/client/index.ts';
import { freePort, TestNode } from '../node.ts';
import { until } from '../until.ts';

export const SPILLED_ARCHIVE = 'spilled';
const PRELOAD = new URL('../little-index-memory.ts', import.meta.url).href;
const VALUES = Array.from({ length: 1_500 }, (_, index) => String(index));
const KEYED = VALUES.slice(0, 40);
const DEVICE = { clientId: 'device', clean: false, reconnectPeriod: 0 };

export async function startSpilling(data?: string, more: readonly string[] = []) {
  const [amqpPort, mqttPort] = [await freePort(), await freePort()];
  const flags = [
    `--amqp-port=${amqpPort}`,
    `--mqtt-port=${mqttPort}`,
    '--topics-partitions=1',
    '--topics-retention-ms=-1',
    ...more,
  ];
  const node = await TestNode.start({ shards: 1, flags, preload: PRELOAD, ...(data && { data }) });
  return { node, amqpUrl: `amqp://127.0.0.1:${amqpPort}`, mqttUrl: `mqtt://127.0.0.1:${mqttPort}` };
}
type Spilling = Awaited<ReturnType<typeof startSpilling>>;

export async function fillBacklogs({ node, amqpUrl, mqttUrl }: Spilling): Promise<void> {
  const connection = await amqplib.connect(amqpUrl);
  const channel = await connection.createConfirmChannel();
  for (const type of ['quorum', 'stream']) {
    await channel.assertQueue(type, { arguments: { 'x-queue-type': type } });
    for (const value of VALUES) channel.sendToQueue(type, Buffer.from(value), { priority: 9 * (Number(value) % 2) });
  }
  await channel.waitForConfirms();
  await connection.close();

  const device = await mqtt.connectAsync(mqttUrl, DEVICE);
  await device.subscribeAsync('fleet', { qos: 1 });
  await device.endAsync();
  const publisher = await mqtt.connectAsync(mqttUrl);
  await Promise.all(VALUES.map((value) => publisher.publishAsync('fleet', value, { qos: 1 })));
  await publisher.endAsync();

  await using client = await connect({ server: node.server });
  const { queues } = client.admin();
  // A compacted topic refuses the dead letters, which have no key.
  await client.admin().createTopic('dead', { settings: { cleanup: 'compact' } });
  await queues.declare('limited', {
    topics: 'events',
    settings: { lengthMax: 0, deadLetterTopic: 'dead', unackedMax: 10 },
  });
  await queues.declare('keyed', {
    topics: 'jobs',
    settings: { ordered: 'key', poison: 'park', deliveriesMax: 1, unackedMax: 10 },
  });
  await client
    .producer()
    .sendBatch([
      ...VALUES.slice(0, 100).map((value) => ({ topic: 'events', value })),
      ...KEYED.slice(0, -1).map((value) => ({ topic: 'jobs', key: 'stuck', value })),
      { topic: 'jobs', key: 'other', value: 'passed' },
    ]);
  for await (const message of client.queue({ queue: 'keyed', topics: 'jobs' })) {
    await (message.text() === 'passed' ? message.ack() : message.nack());
    if (message.text() === 'passed') break;
  }
  await until('the dead letters wait', async () => (await queues.describe('limited')).parked === 100);
}

export async function checkBacklogs(t: ExecutionContext, { node, amqpUrl, mqttUrl }: Spilling): Promise<void> {
  const received = { quorum: [] as string[], stream: [] as string[], device: [] as string[] };
  const connection = await amqplib.connect(amqpUrl);
  const channel = await connection.createChannel();
  await channel.prefetch(200);
  for (const type of ['quorum', 'stream'] as const) {
    const take = (message: amqplib.Message | null): void => {
      received[type].push(String(message?.content));
      if (message !== null) channel.ack(message);
    };
    await channel.consume(type, take, type === 'stream' ? { arguments: { 'x-stream-offset': 'first' } } : {});
  }
  const device = mqtt.connect(mqttUrl, DEVICE).on('message', (_, payload) => received.device.push(String(payload)));
  await until('the backlogs arrive', () => Object.values(received).every(({ length }) => length >= VALUES.length));
  await Promise.all([connection.close(), device.endAsync()]);
  received.quorum.sort((a, b) => Number(a) - Number(b));
  t.deepEqual(received, { quorum: VALUES, stream: VALUES, device: VALUES });

  await using client = await connect({ server: node.server });
  const take = async (queue: string, topics: string, count: number): Promise<unknown[]> => {
    const values: unknown[] = [];
    for await (const message of client.queue({ queue, topics })) {
      await message.ack();
      if (values.push(message.text()) === count) break;
    }
    return values;
  };
  await client.producer().send({ topic: 'jobs', key: 'stuck', value: KEYED.at(-1) as string });
  await client.admin().queues.unpark('keyed', 'retry');
  t.deepEqual(await take('keyed', 'jobs', KEYED.length), KEYED);
  await client.admin().alterTopic('dead', { settings: { cleanup: 'delete' } });
  t.deepEqual(await take('reader', 'dead', 100), VALUES.slice(0, 100));
  t.regex(await (await fetch(`http://127.0.0.1:${node.adminPort}/metrics`)).text(), /queue_pages\S*loaded\S* [1-9]/);
}
