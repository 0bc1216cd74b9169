/** No move or plugin takes a record past an interceptor, unless the interceptor has `guardMoves: false`. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import amqp from 'amqplib';
import anyTest from 'ava';
import { type CallboardError, connect } from '../../../src/client/index.ts';
import { freePort, TestNode } from '../../support/node.ts';
import { deleteFirstRecord } from '../../support/plugins/sealing-node.ts';
import { fixture, readTexts } from '../../support/plugins.ts';
import { messagesOf, Remoting } from '../../support/rocketmq-wire.ts';
import { PASSWORD, rule } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const BYPASS = { message: /bypass an interceptor/ };
const folder = mkdtempSync(join(tmpdir(), 'callboard-bypass-'));
const [port, rocketPort] = [await freePort(), await freePort()];
const SIGNING_KEY = 'the signing key of ann';
const topics = ['orders', 'mapped', 'shop.*', 'shop-*', '.*', 'plugin.picky.inbox'];
const instances = [{ topics }, { name: 'lax', topics: ['lax'], guardMoves: false }];
const node = await TestNode.start({
  shards: 1,
  flags: [
    ...[
      '--plugins',
      JSON.stringify(instances.map((options) => ({ file: fixture('seal'), options }))),
      '--plugin-folder',
      folder,
    ],
    ...['--topics-partitions', '1', '--amqp-port', String(port), '--rocketmq-port', String(rocketPort)],
    ...['--auth-enabled', '--admin-password', PASSWORD],
  ],
});
const root = await connect({ server: node.server, user: 'admin', password: PASSWORD });
await root.access().addUser('ann', { password: PASSWORD, signingKey: SIGNING_KEY });
await root.access().addRules(['topic', 'group', 'queue', 'exchange'].map((type) => rule('ann', `all ${type} *`)));
const ann = await connect({ server: node.server, user: 'ann', password: PASSWORD });
const [producer, { deadLetters }] = [ann.producer(), ann.admin()];
anyTest.after.always(async () => {
  await Promise.allSettled([ann.close(), root.close()]);
  await node.dispose();
  rmSync(folder, { recursive: true });
});

async function failOne(queue: string, topic: string, deadLetterTopic = `${queue}.dlq`): Promise<void> {
  await producer.send({ topic, key: 'k', value: 'a', headers: { empty: null } });
  await using worker = ann.queue({ queue, topics: topic, settings: { deadLetterTopic } });
  for await (const message of worker) return await message.reject();
}

const historyOf = (topic: string, offset = 0) => ({
  'dlq.topic': topic,
  'dlq.partition': '0',
  'dlq.offset': String(offset),
});

test('a real dead letter returns to its intercepted topic, and a forged one needs the alter right', async (t) => {
  await failOne('billing', 'orders');
  await until(() => deadLetters.redrive('billing', { to: 'orders' }));
  const real = { topic: 'billing.dlq', key: 'k', value: '(a)', headers: { ...historyOf('orders'), empty: null } };
  const changes = [{ extra: 'x' }, { 'dlq.earlier.extra': 'x' }, historyOf('orders', 1e14), historyOf('absent')];
  for (const change of [
    { value: 'own' },
    { key: 'own' },
    ...changes.map((one) => ({ headers: { ...real.headers, ...one } })),
  ]) {
    const { offset } = await producer.send({ ...real, ...change });
    await t.throwsAsync(deadLetters.redrive('billing', { to: 'orders', ids: [`0:${offset}`] }), BYPASS);
  }
  await root.admin().deadLetters.redrive('billing', { to: 'orders', limit: 1 });
  t.deepEqual(await readTexts(root, 'orders', 3), ['(a)', '(a)', 'own']);
});

test("an administrator's redrive does not bring a foreign dead letter into an intercepted topic", async (t) => {
  await failOne('foreign', 'elsewhere');
  await readTexts(root, 'foreign.dlq', 1);
  await t.throwsAsync(root.admin().deadLetters.redrive('foreign', { to: 'orders' }), BYPASS);
});

test("a plugin's outputs pass the interceptors, and its dead letters only those that have not seen them", async (t) => {
  writeFileSync(
    join(folder, 'relay.ts'),
    `import { defineActors } from 'callboard/plugin';
    export default defineActors({
      name: 'relay', partitions: 1, from: { topics: 'shop.relayed' }, initial: () => 0,
      retry: { deliveriesMax: 1 }, deadLetterTopic: 'shop.failed',
      start: (context) => void context.publish({ topic: 'shop.direct', value: 'started' }),
      receive(message, self) {
        if (message.text() === '(bad)') throw new Error('not good');
        self.publish({ topic: 'shop.output', value: 'output' });
      },
    });`,
  );
  await producer.sendBatch(['good', 'bad'].map((value) => ({ topic: 'shop.relayed', key: value, value })));
  await root.admin().addPlugin('relay.ts');
  const texts = await Promise.all(['direct', 'output', 'failed'].map((name) => readTexts(root, `shop.${name}`, 1)));
  t.deepEqual(texts, [['(started)'], ['(output)'], ['(bad)']]);
});

test("a queue's own topics take its messages, but do not pass them on to other intercepted topics", async (t) => {
  await failOne('shop.workers', 'plain');
  await readTexts(root, 'shop.workers.dlq', 1);
  await t.throwsAsync(deadLetters.redrive('shop.workers', { to: 'orders' }), BYPASS);
  t.is(await deadLetters.redrive('shop.workers'), 1);
});

test('a chosen dead-letter topic takes only intercepted records, and the others stay parked', async (t) => {
  await failOne('smuggler', 'own', 'shop.dead');
  await until(() => node.output.includes('from own to shop.dead could bypass'));
  await failOne('packing', 'shop.parcels', 'shop.dead');
  t.deepEqual(await readTexts(root, 'shop.dead', 1), ['(a)']);
  await root.admin().changePlugin('seal', 'disable');
  t.deepEqual(await readTexts(root, 'shop.dead', 2), ['(a)', 'a']);
  await root.admin().changePlugin('seal', 'enable');
});

test('an AMQP retry loop returns a message to its intercepted topic, but brings in no other', async (t) => {
  const connection = await amqp.connect({ hostname: '127.0.0.1', port, username: 'ann', password: PASSWORD });
  t.teardown(() => connection.close());
  const channel = await connection.createConfirmChannel();
  await root.admin().createTopic('mapped', { settings: { amqpExchange: 'mapped' } });
  await channel.assertExchange('mapped', 'topic');
  await channel.assertQueue('work', { deadLetterExchange: '', deadLetterRoutingKey: 'wait' });
  await channel.assertQueue('wait', { messageTtl: 1, deadLetterExchange: 'mapped', deadLetterRoutingKey: 'k' });
  await channel.bindQueue('work', 'mapped', '#');
  channel.sendToQueue('wait', Buffer.from('own'));
  await channel.waitForConfirms();
  channel.publish('mapped', 'k', Buffer.from('a'), {
    headers: { count: 1 },
    contentType: 'text/plain',
    expiration: 600_000,
  });
  for (let round = 0; round < 3; round++) {
    const message = await until(async () => (await channel.get('work')) || undefined);
    t.deepEqual([String(message.content), message.properties.headers?.['amqp.origin']], ['(a)', undefined]);
    channel.reject(message, false);
  }
});

const ADMIN = { mechanism: 'plain', username: 'admin', password: PASSWORD } as const;

/** Deletes the original of a message while a consumer holds it, and returns the text of its retry or the refusal. */
async function retryWithoutOriginal(client: typeof ann, topic: string, value: string): Promise<string | undefined> {
  await producer.send({ topic, value });
  await using consumer = client.consumer({ group: topic, topics: topic, from: 'begin', retry: { backoff: '1ms' } });
  for await (const message of consumer) {
    if (message.topic !== topic) return message.text() ?? undefined;
    await deleteFirstRecord(node, topic, ADMIN);
    const refusal = await consumer.retry(message).catch((error: Error) => error.message);
    if (refusal !== undefined) return refusal;
  }
  return undefined;
}

test('a retry whose original is gone is never changed again, and is refused if it would be', async (t) => {
  t.is(await retryWithoutOriginal(root, 'shop.root', 'a'), '(a)');
  t.is(await retryWithoutOriginal(ann, 'shop.same', 'sealed'), 'sealed');
  t.regex((await retryWithoutOriginal(ann, 'shop.ann', 'a')) ?? '', /original of this retry has been deleted/);
});

test('a forged retry that names a deleted original does not pass unchecked', async (t) => {
  const headers = { ...historyOf('shop.ann'), 'dlq.queue': 'shop.ann' };
  await using consumer = ann.consumer({ group: 'shop.ann', topics: 'shop.ann' });
  void consumer.run(() => undefined);
  await until(async () => (await ann.admin().describeGroup('shop.ann')).members.length > 0);
  for (const value of ['own', 'sync'])
    await t.throwsAsync(producer.send({ topic: 'shop.ann.dlq', value, headers }), { message: /has been deleted/ });
});

test("a RocketMQ consumer's resent message whose original is gone is refused", async (t) => {
  const rocket = await Remoting.open(rocketPort);
  t.teardown(() => rocket.socket.destroy());
  rocket.login = { user: 'ann', secret: SIGNING_KEY };
  await rocket.send('shop-orderly', 'o');
  const properties = Object.fromEntries(messagesOf(await rocket.pull('shop-orderly'))[0]?.properties ?? []);
  await deleteFirstRecord(node, 'shop-orderly', ADMIN);
  for (const j of [1, 2])
    t.regex((await rocket.send('%RETRY%orderly', '(o)', properties, { j, l: 2 })).remark ?? '', /has been deleted/);
});

test('run() retries in place if the original is gone, and reports the message that it cannot keep', async (t) => {
  const topic = 'shop.place';
  await producer.sendBatch(['a', 'b'].map((value) => ({ topic, value })));
  const retry = { backoff: '1ms', deliveriesMax: 3 };
  const errors: CallboardError[] = [];
  const onError = (error: CallboardError) => void errors.push(error);
  await using consumer = ann.consumer({ group: topic, topics: topic, from: 'begin', retry, onError });
  const seen: unknown[] = [];
  void consumer.run(async (message) => {
    if (seen.push(message.text()) === 1) await deleteFirstRecord(node, topic, ADMIN);
    if (message.text() !== '(b)') throw new Error('not good');
  });
  await until(() => seen.length === 4);
  t.deepEqual(seen, ['(a)', '(a)', '(a)', '(b)']);
  t.like(errors.at(-1), { code: 'REJECTED_RECORD', delivery: { topic, offset: 0, deliveryCount: 3, isFinal: true } });
});

/** Writes a retry of the group into each of these partitions of its retry topic. Their original has been deleted. */
async function strandRetries(group: string, partitions: number): Promise<void> {
  await producer.send({ topic: group, value: 'a' });
  await deleteFirstRecord(node, group, ADMIN);
  await ann.admin().createTopic(`${group}.retry`, { partitions });
  await root.admin().changePlugin('seal', 'disable');
  const headers = { ...historyOf(group), 'dlq.queue': group };
  await producer.sendBatch(
    Array.from({ length: partitions }, (_, partition) => ({
      topic: `${group}.retry`,
      partition,
      value: `${partition}`,
      headers,
    })),
  );
  await root.admin().changePlugin('seal', 'enable');
}

test('a stored retry vouches for its copy, however many partitions have retries waiting', async (t) => {
  const group = 'shop.wide';
  await strandRetries(group, 17);
  await using consumer = ann.consumer({ group, topics: group, retry: true, autoCommitMs: 0 });
  for await (const message of consumer) {
    if (message.partition !== 16) continue;
    await consumer.reject(message);
    break;
  }
  t.deepEqual(await readTexts(root, `${group}.dlq`, 1), ['16']);
});

test('run() stops instead of skipping a message of the retry topic whose copy is refused', async (t) => {
  const group = 'shop.stuck';
  await strandRetries(group, 1);
  await using consumer = ann.consumer({ group, topics: group, retry: { deliveriesMax: 1 }, onError: () => {} });
  const running = consumer.run(
    async () => {
      await deleteFirstRecord(node, `${group}.retry`, ADMIN);
      throw new Error('not good');
    },
    { signal: AbortSignal.timeout(20_000) },
  );
  await t.throwsAsync(running, { message: /original of this retry has been deleted/ });
});

test('with guardMoves off, dead letters and redrives enter an intercepted topic unchanged', async (t) => {
  await failOne('direct', 'first', 'lax');
  await failOne('indirect', 'second');
  await until(() => deadLetters.redrive('indirect', { to: 'lax' }));
  t.deepEqual(await readTexts(root, 'lax', 2), ['a', 'a']);
});

test("with guardMoves off, a sink's retry topic takes any record, but only a real one has its first topic", async (t) => {
  writeFileSync(
    join(folder, 'echo.ts'),
    `export default { name: 'echo', sink: { topics: 'lax', open: () => ({
      async write(messages, { reject, publish }) {
        for (const message of messages) {
          if (message.text() === 'a') continue;
          setImmediate(() => { throw new Error('in a timer') });
          if (!message.header('dlq.topic')) reject(message);
          else await publish({ topic: 'echoed', value: [message.topic, message.offset, message.text()].join() });
        }
      },
    }) } };`,
  );
  await root.admin().addPlugin('echo.ts');
  await producer.send({ topic: 'lax', value: 'real' });
  await readTexts(root, 'plugin.echo.dlq', 1);
  const forged = { value: 'own', headers: historyOf('lax') };
  await producer.send({ ...forged, topic: 'plugin.echo.dlq' });
  t.is(await deadLetters.redrive('plugin.echo'), 2);
  await producer.send({ ...forged, topic: 'plugin.echo.retry' });
  t.deepEqual(await readTexts(root, 'echoed', 3), [
    'lax,2,(real)',
    'plugin.echo.retry,1,own',
    'plugin.echo.retry,2,own',
  ]);
  await t.throwsAsync(producer.send({ ...forged, topic: 'plugin.echo.retry.lax' }), BYPASS);
  t.like(
    (await root.admin().listPlugins()).find(({ name }) => name === 'echo'),
    { restarts: 0 },
  );
});

test('a plugin gets real redrives from an intercepted topic, but no forged ones', async (t) => {
  writeFileSync(
    join(folder, 'picky.ts'),
    `import { defineActors } from 'callboard/plugin';
    export default defineActors({
      name: 'picky', partitions: 1, from: { topics: 'shop.in' }, retry: { deliveriesMax: 1 }, initial: () => 0,
      receive(message, self) {
        if (message.topic !== 'shop.in') return self.reply('ok');
        if (!message.header('dlq.reason')) throw new Error('not yet');
        self.publish({ topic: 'handled', value: message.value });
      },
    });`,
  );
  await producer.send({ topic: 'shop.in', key: 'k', value: 'a' });
  await root.admin().addPlugin('picky.ts');
  await readTexts(root, 'plugin.picky.dlq', 1);
  await deadLetters.redrive('plugin.picky');
  t.deepEqual(await readTexts(root, 'handled', 1), ['(a)']);
  const forged = { key: 'k', value: 'own', headers: historyOf('shop.in') };
  await producer.send({ ...forged, topic: 'plugin.picky.dlq' });
  for (const to of ['retry', 'retry.shop.in', 'repartition'].map((name) => `plugin.picky.${name}`)) {
    await t.throwsAsync(producer.send({ ...forged, topic: to }), BYPASS);
    const refusal = to.endsWith('repartition') ? { message: /belongs to the running plugin picky/ } : BYPASS;
    await t.throwsAsync(deadLetters.redrive('plugin.picky', { to }), refusal);
  }
});

test("an interceptor's error fails only its own message to a keyed actor", async (t) => {
  for (const method of ['send', 'ask'] as const) {
    const sent = await Promise.allSettled(['a', 'sync', 'b'].map((key) => ann.actors('picky')[method](key, key)));
    t.deepEqual(
      sent.map(({ status }) => status),
      ['fulfilled', 'rejected', 'fulfilled'],
    );
  }
});

test('the node warns of a store whose plugin no longer consumes or is gone', async (t) => {
  const warnings = () => node.output.split('stored values in plugin.picky.state').length - 1;
  t.is(warnings(), 0);
  writeFileSync(join(folder, 'picky.ts'), "export default { name: 'picky' };");
  await root.admin().changePlugin('picky', 'reload');
  await until(() => warnings() === 1);
  await root.admin().changePlugin('picky', 'remove');
  await until(() => warnings() === 2);
});
