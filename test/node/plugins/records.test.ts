/** An interceptor's error affects only its record, and each record is intercepted once. */
import test from 'ava';
import { MISTAKES } from '../../support/plugins/fixtures/seal.ts';
import { deleteFirstRecord, sealingNode } from '../../support/plugins/sealing-node.ts';
import { readTexts } from '../../support/plugins.ts';
import { messagesOf } from '../../support/rocketmq-wire.ts';
import { until } from '../../support/until.ts';

const { node, client, kafka, newDevice, newChannel, channel, enqueue, rocket, stop } = await sealingNode({
  topics: ['shop*', 'mqtt', 'amqp', '.*'],
});
const [admin, producer] = [client.admin(), client.producer()];
test.after.always(stop);

test.serial(
  'each kind of mistake refuses only its record, in every protocol, and is logged with its place',
  async (t) => {
    const device = await newDevice();
    t.teardown(() => device.end(true));
    await channel.assertQueue('mistakes');
    const jobs = client.jobs('shop-jobs');
    const values = ['stray', ...Object.keys(MISTAKES), 'good'];
    const succeeds = (sent: Promise<unknown>) =>
      sent.then(
        (result) => result !== false,
        () => false,
      );
    const expected = values.map((value) => !(value in MISTAKES));
    for (const send of [
      (value: string) => client.producer().send({ topic: 'shop-a', value }),
      (value: string) => client.schedule({ topic: 'shop-a', value }, { delayMs: 1 }),
      (value: string) => kafka.send({ topic: 'shop-a', messages: [{ value }] }),
      (value: string) => device.publishAsync('a', value, { qos: 1 }),
      (value: string) => device.publishAsync('a', value, { qos: 2 }),
      // A refusal closes its channel.
      async (value: string) => enqueue('mistakes', value, await newChannel()),
      async (value: string) => (await rocket.send('shop-a', value)).code === 0,
    ])
      t.deepEqual(await Promise.all(values.map((value) => succeeds(send(value)))), expected, String(send));
    t.deepEqual(await Promise.all([1, null, 2].map((data) => succeeds(jobs.add('job', data)))), [true, false, true]);
    const named = [1, null, 2].map((data) => succeeds(jobs.add('job', data, { id: `id-${data}` })));
    t.deepEqual(await Promise.all(named), [true, false, true]);
    t.like(await admin.listPlugins(), [{ state: 'running', restarts: 0 }]);
    for (const handler of ['intercept', 'onEvent'])
      await until(() => new RegExp(`${handler} failed[^]*seal\\.ts:\\d`).test(node.output));
  },
);

test.serial("a group's retries, dead letters and redrives are neither intercepted nor routed again", async (t) => {
  for (const [topic, value] of [
    ['shop.orders', '(a)'],
    ['plain.orders', 'a'],
  ] as const) {
    const group = `shop.${topic}.billing`;
    await producer.send({ topic, key: 'k', value: 'a', headers: { to: 'routed', empty: null } });
    const seen: unknown[] = [];
    const retry = { deliveriesMax: 3, backoff: '1ms' };
    await using consumer = client.consumer({ group, topics: topic, from: 'begin', retry, onError: String });
    void consumer.run(async (message) => {
      if (seen.push(message.text()) === 2) await deleteFirstRecord(node, topic).catch((error) => t.fail(String(error)));
      if (seen.length < 5) throw new Error('not yet');
    });
    t.deepEqual(await readTexts(client, `${group}.dlq`, 1), [value]);
    await admin.deadLetters.redrive(group);
    await until(() => seen.length === 5);
    t.deepEqual(seen, new Array(5).fill(value));
    await producer.send({ topic: `${group}.retry`, value: topic, headers: { to: 'routed' } });
    await readTexts(client, 'routed', new RegExp(topic));
  }
  t.deepEqual(await readTexts(client, 'routed', /plain/), ['(a)', '(shop.orders)', '(plain.orders)']);
});

test.serial("the headers of a retry do not exempt a client's own record", async (t) => {
  const group = 'shop.claims';
  await producer.sendBatch(['shop.source', 'own'].map((topic) => ({ topic, value: 'a' })));
  await using consumer = client.consumer({ group, topics: 'shop.source', from: 'begin' });
  await new Promise((resolve) => consumer.run(resolve));
  const history = { 'dlq.queue': group, 'dlq.topic': 'shop.source', 'dlq.partition': '0', 'dlq.offset': '0' };
  const claims = [
    { value: '(a)', key: 'other' },
    { value: '(a)', headers: { extra: 'x' } },
    ...['7', '-1', '1e99', 'x'].map((offset) => ({ value: '(a)', headers: { 'dlq.offset': offset } })),
    { value: '(a)', headers: { 'dlq.partition': '9' } },
    { value: 'b' },
    ...['own', 'absent', '?', '__consumer_offsets'].map((topic) => ({ value: 'a', headers: { 'dlq.topic': topic } })),
  ];
  const topic = `${group}.retry`;
  await producer.sendBatch(
    [...claims, { value: '(a)' }].map((claim) => ({ ...claim, topic, headers: { ...history, ...claim.headers } })),
  );
  t.deepEqual(await readTexts(client, topic, claims.length + 1), [...claims.map(({ value }) => `(${value})`), '(a)']);
});

test.serial("a queue's dead letters and redrives are neither intercepted nor routed again", async (t) => {
  await producer.send({ topic: 'shop.work', value: 'q', headers: { to: 'routed' } });
  const settings = { deliveriesMax: 2, backoff: '1ms' };
  await using queue = client.queue({ queue: 'shop.workers', topics: 'shop.work', settings, onError: String });
  const seen: unknown[] = [];
  void queue.run((message) => {
    if (seen.push([message.text(), message.header('callboard-route') !== undefined]) < 3) throw new Error('not yet');
  });
  await until(() => seen.length === 2);
  await until(() => admin.deadLetters.redrive('shop.workers'));
  await until(() => seen.length === 3);
  t.deepEqual(seen, [
    ['(q)', true],
    ['(q)', true],
    ['(q)', false],
  ]);
});

test.serial('a message that an orderly RocketMQ consumer resends is not intercepted again', async (t) => {
  await rocket.send('shop-orderly', 'o');
  const properties = Object.fromEntries(messagesOf(await rocket.pull('shop-orderly'))[0]?.properties ?? []);
  const resend = (body: string, j: number, more = {}) =>
    rocket.send('%RETRY%orderly', body, { ...properties, ...more }, { j, l: 2 });
  for (const [topic, times] of [
    ['.RETRY.orderly', 1],
    ['.DLQ.orderly', 2],
  ] as const) {
    await resend('(o)', times, { added: 'x' });
    await resend('own', times);
    await resend('own', times, { DELIVERED_FROM: String(BigInt(properties.DELIVERED_FROM ?? 0) + 9n) });
    t.deepEqual(await readTexts(client, topic, 3), ['(o)', '(own)', '(own)']);
  }
  const [copy] = messagesOf(await rocket.pull('%RETRY%orderly', 0, { consumerGroup: 'orderly' }));
  t.like(Object.fromEntries(copy?.properties ?? []), { added: undefined, RETRY_TOPIC: 'shop-orderly' });
  await deleteFirstRecord(node, 'shop-orderly');
  await resend('(o)', 2);
  t.is((await readTexts(client, '.DLQ.orderly', 4))[3], '(o)');
});

test.serial('a message that a RocketMQ consumer sends back is not intercepted again', async (t) => {
  const { fields } = await rocket.send('shop-rockets', 'r');
  const offset = String(BigInt(`0x${fields.text('msgId').slice(-16)}`));
  for (const delayLevel of [1, -1]) t.is((await rocket.request(36, { group: 'readers', offset, delayLevel })).code, 0);
  for (const topic of ['.RETRY.readers', '.DLQ.readers']) t.deepEqual(await readTexts(client, topic, 1), ['(r)']);
});

test.serial(
  'an AMQP message is intercepted once on its way through a delayed exchange and as a dead letter',
  async (t) => {
    await channel.assertExchange('front', 'fanout');
    await channel.assertExchange('later', 'x-delayed-message', { arguments: { 'x-delayed-type': 'fanout' } });
    await channel.bindExchange('later', 'front', '');
    await channel.assertQueue('dead');
    await channel.assertQueue('expiring', { messageTtl: 1, deadLetterExchange: '', deadLetterRoutingKey: 'dead' });
    await channel.bindQueue('expiring', 'later', '');
    for (const exchange of ['later', 'front']) {
      channel.publish(exchange, '', Buffer.from(exchange), { headers: { 'x-delay': 20, to: 'routed' } });
      const { content } = await until(async () => (await channel.get('dead', { noAck: true })) || undefined);
      t.is(String(content), `(${exchange})`);
    }
    channel.publish('', 'dead', Buffer.from('end'), { headers: { to: 'routed' } });
    t.deepEqual(
      (await readTexts(client, 'routed', /end/)).filter((text) => /later|front/.test(text ?? '')),
      ['(later)', '(front)'],
    );
  },
);
