/** The AMQP shovel against RabbitMQ, and against another node's AMQP port. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ConfirmChannel, connect as connectAmqp, type GetMessage } from 'amqplib';
import anyTest, { type ExecutionContext } from 'ava';
import { issue } from '../../../runtime/net/certificates.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { startConnectors } from '../../support/connectors/harness.ts';
import { readUntil, startRabbitmq } from '../../support/connectors/peers.ts';
import { missing, needs } from '../../support/optional.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = needs('rabbitmq');
const folder = mkdtempSync(join(tmpdir(), 'callboard-rabbitmq-'));
const rabbitmq = missing('rabbitmq') === null ? await startRabbitmq(folder) : undefined;
const port = await freePorts();
const other = await startNode({ engine: 'memory', 'amqp.port': port, 'log.level': 'error' });

anyTest.after.always(async () => {
  await Promise.all([rabbitmq?.stop(), other.stop()]);
  rmSync(folder, { recursive: true, force: true });
});

async function startShovels(t: ExecutionContext, url: string, connectors: Record<string, object>) {
  const { client, admin, producer, status } = await startConnectors(t, connectors);
  const connection = await connectAmqp(url);
  t.teardown(() => connection.close());
  const send = (topic: string, ...messages: object[]) =>
    Promise.all(messages.map((one) => producer.send({ topic, ...one })));
  return { client, admin, send, status, channel: await connection.createConfirmChannel() };
}

async function take(channel: ConfirmChannel, queue: string, count: number): Promise<GetMessage[]> {
  const messages: GetMessage[] = [];
  while (messages.length < count)
    messages.push((await until(`a message in ${queue}`, () => channel.get(queue, { noAck: true }))) as GetMessage);
  return messages;
}

const texts = (messages: readonly GetMessage[]): string[] => messages.map(({ content }) => String(content));
const numbers = (count: number): string[] => Array.from({ length: count }, (_, index) => String(index));

for (const [peer, url] of [
  ['a node', `amqp://guest:guest@127.0.0.1:${port}`],
  ['RabbitMQ', rabbitmq?.url ?? ''],
] as const) {
  test.serial(`a backlog moves from ${peer} to a topic and back, in order and with its properties`, async (t) => {
    const { client, channel } = await startShovels(t, url, {
      in: { from: { amqp: { url, queue: 'backlog' } }, to: { topic: 'moved' }, backoff: '100ms' },
      out: { from: { topic: 'moved' }, to: { amqp: { url, queue: 'returned' } }, backoff: '100ms' },
    });
    const properties = {
      ...{ contentType: 'a/b', contentEncoding: 'c', deliveryMode: 1, priority: 3, correlationId: 'd', replyTo: 'e' },
      ...{ expiration: '600000', messageId: 'f', timestamp: 1_700_000_000, type: 'g', userId: 'guest', appId: 'h' },
    };
    const headers = {
      text: 'é',
      real: 1.5,
      flag: true,
      none: null,
      bytes: Buffer.of(255),
      list: [1, 'a'],
      table: { a: 1 },
      priority: 'own',
    };
    await channel.assertQueue('backlog');
    channel.sendToQueue('backlog', Buffer.alloc(0), {
      ...properties,
      headers: { ...headers, id: { '!': 'long', value: 2n ** 53n + 1n } },
    });
    for (const text of numbers(1_500))
      channel.sendToQueue('backlog', Buffer.from(text.padEnd(text < '2' ? 30_000 : 0)));
    await channel.waitForConfirms();
    const [first] = await readUntil(client, 'moved', ({ length }) => length === 1_501);
    t.is(first?.header('id'), '9007199254740993');
    t.is(JSON.parse(`${first?.header('amqp.types')}`).id, 'l');

    await channel.assertQueue('returned');
    const [head, ...rest] = await take(channel, 'returned', 1_501);
    t.like(head?.properties, properties);
    t.deepEqual(head?.properties.headers, { ...headers, id: 2 ** 53 });
    t.deepEqual(
      texts(rest).map((text) => text.trim()),
      numbers(1_500),
    );
    t.is(rest[0]?.properties.deliveryMode, 2);
    t.false(await channel.get('returned'));

    await channel.deleteQueue('backlog');
    await channel.assertQueue('backlog');
    channel.sendToQueue('backlog', Buffer.from('after the deletion'));
    t.deepEqual(texts(await take(channel, 'returned', 1)), ['after the deletion']);
  });

  test.serial(`a stream of ${peer} is read from its start, across a pause, and again if it is replaced`, async (t) => {
    const { client, admin, channel, status } = await startShovels(t, url, {
      in: { from: { amqp: { url, queue: 'log' } }, to: { topic: 'log' }, backoff: '100ms' },
    });
    const all: string[] = [];
    const steps = [['a', 'b'], ['c'], ['new', 'd', 'e', 'f'], ['new']];
    for (const step of steps) {
      await admin.pauseConnector('in');
      await status('in', ({ state }) => state === 'paused');
      if (step[0] === 'new') await channel.deleteQueue('log');
      await channel.assertQueue('log', { arguments: { 'x-queue-type': 'stream' } });
      for (const text of step) channel.sendToQueue('log', Buffer.from(text));
      await channel.waitForConfirms();
      await admin.resumeConnector('in');
      all.push(...step);
      const stored = await readUntil(client, 'log', ({ length }) => length === all.length);
      t.deepEqual(
        stored.map((message) => message.text()),
        all,
      );
    }
  });

  test.serial(`header types and 64-bit values survive the way from ${peer}, back and from it again`, async (t) => {
    const { client, channel } = await startShovels(t, url, {
      in: { from: { amqp: { url, queue: 'typed' } }, to: { topic: 'first' }, backoff: '100ms' },
      out: { from: { topic: 'first' }, to: { amqp: { url, queue: 'retyped' } }, backoff: '100ms' },
      again: { from: { amqp: { url, queue: 'retyped' } }, to: { topic: 'second' }, backoff: '100ms' },
    });
    await channel.assertQueue('typed');
    await channel.assertQueue('retyped', { arguments: { 'x-queue-type': 'quorum' } });
    const values = {
      long: 1n - 2n ** 63n,
      timestamp: 2n ** 63n - 1n,
      byte: -1,
      short: -2,
      int: 3,
      unsignedint: 2 ** 32 - 1,
      float: 0.1,
      double: -0,
      decimal: { places: 2, digits: 150 },
    };
    const typed = Object.fromEntries(
      Object.entries(values).map(([type, value]) => [`a-${type}`, { '!': type, value }]),
    );
    channel.sendToQueue('typed', Buffer.of(), { persistent: true, headers: { ...typed, nested: [typed] } });
    const [[first], [second]] = [
      await readUntil(client, 'first', () => true),
      await readUntil(client, 'second', () => true),
    ];
    t.deepEqual([second?.header('a-long'), second?.header('a-timestamp')], [`${values.long}`, `${values.timestamp}`]);
    t.deepEqual(second?.headers, first?.headers);
  });

  test.serial(
    `what ${peer} cannot route or refuses becomes a dead letter, and what it nacks is sent again`,
    async (t) => {
      const { client, channel, send } = await startShovels(t, url, {
        out: {
          from: { topic: 'events' },
          to: { amqp: { url, exchange: 'events' } },
          deadLetterTopic: 'dead',
          backoff: '100ms',
        },
      });
      await channel.assertQueue('small', { maxLength: 3, overflow: 'reject-publish' } as object);
      await channel.assertQueue('copies');
      await channel.assertExchange('events', 'direct');
      await channel.bindQueue('small', 'events', 'known');
      await send(
        'events',
        { key: 'unknown', value: 'unroutable' },
        { key: 'x'.repeat(300), value: 'long key' },
        { key: 'known', value: 'invalid', headers: { 'amqp.expiration': 'soon' } },
        ...numbers(10).map((value) => ({ key: 'known', value, headers: { 'user-id': 'someone' } })),
      );
      const received = await take(channel, 'small', 10);
      t.deepEqual(texts(received).sort(), numbers(10));
      t.is(received[0]?.properties.headers?.['x-original-user-id'], 'someone');
      const dead = await readUntil(client, 'dead', ({ length }) => length === 3);
      t.deepEqual(
        dead.map((message) => message.text()),
        ['unroutable', 'long key', 'invalid'],
      );
      t.regex(`${dead[0]?.header('dlq.error')}`, /no route/);
      t.false(await channel.get('small'));
    },
  );
}

test.serial(
  'messages wait while RabbitMQ blocks publishers, and one that is too large holds back no other',
  async (t) => {
    const { url, control } = rabbitmq as NonNullable<typeof rabbitmq>;
    const { client, channel, send, status } = await startShovels(t, url, {
      out: { from: { topic: 'held' }, to: { amqp: { url, queue: 'held' } }, deadLetterTopic: 'dead', backoff: '100ms' },
    });
    await channel.assertQueue('held');
    await control('set_vm_memory_high_watermark', '0');
    await send('held', ...numbers(50).map((value) => ({ value })));
    await status('out', ({ lastError }) => /blocks publishers/.test(lastError));
    await control('set_vm_memory_high_watermark', '0.6');
    t.deepEqual(texts(await take(channel, 'held', 50)), numbers(50));
    await send('held', { value: 'x'.repeat(300_000) }, { value: 'next' });
    t.deepEqual(texts(await take(channel, 'held', 1)), ['next']);
    t.regex(`${(await readUntil(client, 'dead', () => true))[0]?.header('dlq.error')}`, /larger than/);
  },
);

test.serial('a message that is too large for a dead letter waits in its queue until the topic takes it', async (t) => {
  const { url, control } = rabbitmq as NonNullable<typeof rabbitmq>;
  await control('eval', 'persistent_term:put(max_message_size, 134217728).');
  const { admin, client, channel, status } = await startShovels(t, url, {
    in: { from: { amqp: { url, queue: 'large' } }, to: { topic: 'large' }, backoff: '100ms' },
  });
  await channel.assertQueue('large', { arguments: { 'x-queue-type': 'quorum', 'x-delivery-limit': 2 } });
  for (const size of [1, 17e6, 2]) channel.sendToQueue('large', Buffer.alloc(size));
  await status('in', (now) => JSON.stringify(now).includes('17000000 bytes is too large'));
  await until(async () => (await channel.checkQueue('large')).messageCount === 2);
  t.like(await channel.checkQueue('large'), { consumerCount: 0 });
  await admin.alterTopic('large', { settings: { batchBytesMax: 18e6 } });
  await admin.pauseConnector('in');
  await admin.resumeConnector('in');
  const stored = await readUntil(client, 'large', ({ length }) => length === 3);
  t.deepEqual(
    stored.map(({ value }) => value?.length),
    [1, 17e6, 2],
  );
  t.like(await status('in'), { deadLetters: 0 });
});

test.serial('a shovel does not skip a message of a stream that is too large for a dead letter', async (t) => {
  const { url, control } = rabbitmq as NonNullable<typeof rabbitmq>;
  await control('eval', 'persistent_term:put(max_message_size, 134217728).');
  const { admin, client, channel, status } = await startShovels(t, url, {
    in: { from: { amqp: { url, queue: 'large-stream' } }, to: { topic: 'large' }, backoff: '100ms' },
  });
  await channel.assertQueue('large-stream', { arguments: { 'x-queue-type': 'stream' } });
  for (const size of [1, 17e6, 2]) channel.sendToQueue('large-stream', Buffer.alloc(size));
  await status('in', (now) => JSON.stringify(now).includes('17000000 bytes is too large'));
  await admin.alterTopic('large', { settings: { batchBytesMax: 18e6 } });
  await admin.pauseConnector('in');
  await admin.resumeConnector('in');
  const stored = await readUntil(client, 'large', (all) => all.at(-1)?.value?.length === 2);
  t.deepEqual(
    stored.map(({ value }) => value?.length),
    [1, 17e6, 2],
  );
});

test.serial('a shovel logs in over TLS, and reports a certificate that it does not trust', async (t) => {
  const authority = issue('test authority');
  const own = issue('node', authority);
  const [caFile, cert, key] = [authority.cert, own.cert, own.key].map((text, index) => {
    writeFileSync(join(folder, `${index}.pem`), text);
    return join(folder, `${index}.pem`);
  }) as [string, string, string];
  const secure = await freePorts();
  const settings = { 'amqp.port': secure, 'tls.cert': cert, 'tls.key': key, 'auth.enabled': true };
  const node = await startNode({ engine: 'memory', 'log.level': 'error', 'admin.password': PASSWORD, ...settings });
  t.teardown(node.stop);
  const amqp = { url: `amqps://localhost:${secure}`, username: 'admin', password: PASSWORD, exchange: 'amq.topic' };
  const { send, status } = await startConnectors(t, {
    trusting: { from: { topic: 'events' }, to: { amqp: { ...amqp, caFile } } },
    wary: { from: { topic: 'events' }, to: { amqp } },
  });
  await send('events', ['unroutable']);
  t.like(await status('trusting', ({ deadLetters, lastError }) => deadLetters > 0 || lastError), { lastError: '' });
  t.regex((await status('wary', ({ lastError }) => lastError)).lastError, /certificate/);
});
