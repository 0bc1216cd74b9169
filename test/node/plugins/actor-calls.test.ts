/** Typed calls and jobs of keyed actors on a real node, with real callers and workers. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as connectAmqp } from 'amqplib';
import anyTest from 'ava';
import kafkajs from 'kafkajs';
import { connectAsync } from 'mqtt';
import { type Client, connect } from '../../../src/client/index.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { runCli } from '../../support/mirror/support.ts';
import type errands from '../../support/plugins/fixtures/errands.ts';
import { fixture, numbers } from '../../support/plugins.ts';
import { portOf, Remoting } from '../../support/rocketmq-wire.ts';
import { type RunningNode, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const INBOX = 'plugin.errands.inbox';
const QUIET = { onError: () => undefined };
const folder = mkdtempSync(join(tmpdir(), 'callboard-calls-'));
const [mqttPort, amqpPort] = [await freePorts(), await freePorts()];
let node: RunningNode;
let client: Client;

const actors = () => client.actors<typeof errands>('errands');
const stateOf = async (key: string) => (await actors().state(key))?.state ?? [];
const notes = (key: string, count = 1) => until(() => stateOf(key), { accept: ({ length }) => length >= count });
const add = (key: string, queue: string, options: object = {}) =>
  actors()
    .get(key)
    .add({ queue, ...options });

test.before(async () => {
  writeFileSync(join(folder, 'errands.ts'), `export { default } from ${JSON.stringify(fixture('errands'))};`);
  node = await startNode({
    ...{ engine: 'memory', 'log.level': 'error', 'plugin.folder': folder, 'plugin.deadlineMs': 60_000 },
    ...{ 'mqtt.enabled': true, 'mqtt.port': mqttPort, 'amqp.enabled': true, 'amqp.port': amqpPort },
    'rocketmq.port': 0,
    data: join(folder, 'data'),
  });
  client = await connect({ server: node.native });
  await client.admin().addPlugin('errands.ts');
});

test.after.always(async () => {
  await client.close();
  await node.stop();
  rmSync(folder, { recursive: true });
});

test('the client, the command line, HTTP, Kafka, MQTT, AMQP and RocketMQ make the same call', async (t) => {
  const options = { requestId: 'first', timeoutMs: 60_000 };
  for (const _repeat of [1, 2]) t.is(await actors().get('k').note('client', options), 1);
  await actors().sendTo('k').note('send');
  await notes('k', 2);
  const environment = { CALLBOARD_SERVER: `127.0.0.1:${node.native.port}` };
  t.is((await runCli(['actor', 'ask', 'errands', 'k', '--call', 'note', '"cli"'], environment)).text, '3\n');
  const post = (call: string) =>
    fetch(`http://127.0.0.1:${node.admin.port}/api/v1/plugins/errands/actor/ask?key=k&call=${call}`, {
      method: 'POST',
      body: '"http"',
    });
  t.is(await (await post('note')).json(), 4);
  t.is((await post('nope')).status, 422);

  const headers = { 'actor-call': 'note' };
  const producer = new kafkajs.Kafka({ brokers: [`127.0.0.1:${node.kafka?.port}`], logLevel: 0 }).producer();
  await producer.connect();
  t.teardown(() => producer.disconnect());
  await producer.send({ topic: INBOX, messages: [{ key: 'k', value: '"kafka"', headers }] });
  await client.admin().alterTopic(INBOX, { settings: { mqttPrefix: 'errands', amqpExchange: 'errands' } });
  const device = await connectAsync(`mqtt://127.0.0.1:${mqttPort}`, { protocolVersion: 5 });
  t.teardown(() => device.endAsync());
  await device.publishAsync('errands/k', '"mqtt"', { qos: 1, properties: { userProperties: headers } });
  const connection = await connectAmqp(`amqp://127.0.0.1:${amqpPort}`);
  t.teardown(() => connection.close());
  const channel = await connection.createChannel();
  await channel.assertExchange('errands', 'topic');
  channel.publish('errands', 'k', Buffer.from('"amqp"'), { headers });
  await notes('k', 7);
  const rocketmq = await Remoting.open(portOf(node));
  await rocketmq.send('plugin%errands%inbox', '"rocketmq"', { ...headers, __SHARDINGKEY: 'k' });
  t.deepEqual(await notes('k', 8), ['client', 'send', 'cli', 'http', 'kafka', 'mqtt', 'amqp', 'rocketmq']);
});

test('the first job creates its queue, and each job has one answer although the plugin crashes', async (t) => {
  const keys = numbers(20);
  const ids = await Promise.all(keys.map((key) => add(key, 'busy', { attempts: 2, backoff: 1 })));
  await using jobs = client.jobs('busy', QUIET);
  const runs: string[] = [];
  void jobs.work(({ id, data, attempt }) => {
    if (attempt === 1) runs.push(id);
    if (runs.length === 10 && attempt === 1) void actors().sendTo('crash').exitOnce(join(folder, 'crashed'));
    if (Number(data) % 2 === 1) throw new Error(`attempt ${attempt}`);
    return data;
  });
  for (const [index, key] of keys.entries()) {
    const outcome = index % 2 === 0 ? { state: 'completed', result: key } : { state: 'failed', error: 'attempt 2' };
    t.deepEqual(await notes(key), [{ id: ids[index], ...outcome }]);
  }
  await notes('crash');
  t.deepEqual(runs.toSorted(), ids.toSorted());
  for (const key of keys) t.is((await stateOf(key)).length, 1);
});

test('a job that is cancelled, removed or retried by hand has one answer, and a forged one has none', async (t) => {
  await using jobs = client.jobs('idle', QUIET);
  await jobs.cancel(await add('cancelled', 'idle', { delayMs: '1h' }));
  t.like(await notes('cancelled'), [{ state: 'cancelled' }]);
  await jobs.remove(await add('removed', 'idle', { timeoutMs: 500 }));
  await add('expired', 'idle', { timeoutMs: 1 });
  for (const key of ['removed', 'expired']) t.like(await notes(key), [{ state: 'timedOut' }]);

  const headers = { 'job.actor': '{"plugin":"errands","key":"forged"}', 'actor-call': 'note', 'message-id': 'forged' };
  await client.producer().send({ topic: 'idle', key: 'forged', value: '"forged"', headers });
  const id = await add('retried', 'idle', { attempts: 1 });
  const runs: unknown[] = [];
  void jobs.work(({ data }) => {
    if (runs.push(data) === 2) throw new Error('down');
  });
  await notes('retried');
  await until(() => jobs.retry(id));
  await until(async () => (await jobs.get(id))?.state === 'completed');
  // The results of one partition reach the actors in order.
  const last = await add('retried', 'idle', { delayMs: 10 });
  t.deepEqual(await notes('retried', 2), [
    { id, state: 'failed', error: 'down' },
    { id: last, state: 'completed' },
  ]);
  t.deepEqual(runs, ['forged', 'retried', 'retried', 'retried']);
  t.is(await actors().state('forged'), undefined);
});

test('a job is refused if its queue is missing, or cannot honour it', async (t) => {
  await client.jobs('ordered', { settings: { ordered: 'key' } }).counts();
  await t.throwsAsync(add('r', 'ordered'), { message: /replyTo needs poison=dead-letter/ });
  await t.throwsAsync(actors().get('r').tell({ queue: 'ordered', priority: 1 }), { message: /priorityMax/ });
  await t.throwsAsync(actors().get('r').tell({ queue: 'missing' }), { message: /job queue missing does not exist/ });
  await actors().get('r').tell({ queue: 'ordered' });
  await until(async () => (await client.jobs('ordered').counts()).waiting === 1);
});

test("a call's trace continues through a job and its answer", async (t) => {
  const traceparent = `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`;
  await actors().get('t').chain(undefined, { headers: { traceparent } });
  await using jobs = client.jobs('traced');
  const seen: string[] = [];
  void jobs.work(({ name, message }) => seen.push(`${name} ${message.header('traceparent')}`));
  await until(() => seen.length === 2);
  t.deepEqual(seen, [`first ${traceparent}`, `second ${traceparent}`]);
});
