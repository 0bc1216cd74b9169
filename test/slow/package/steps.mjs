/**
 * Uses an installed package as an application and its operator would. This is plain JavaScript that imports nothing
 * from the clone, so that it runs on every supported Node and platform. It stops at the first failure.
 */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdirSync, mkdtempSync, readdirSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { createConnection, createServer } from 'node:net';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import amqp from 'amqplib';
import { connect } from 'callboard';
import { startCluster } from 'callboard/testing';
import kafkajs from 'kafkajs';
import mqtt from 'mqtt';

const HOST = '127.0.0.1';
const STEP_MS_MAX = 180_000;
const CODECS = ['gzip', 'snappy', 'lz4', 'zstd'];
const require = createRequire(import.meta.url);
const bin = require.resolve('callboard').replace(/(.*[\\/])dist[\\/].*/, '$1bin/callboard.js');
// Paths must survive their conversion to URLs.
const folder = resolve(mkdtempSync('smoke test é-'));
const [data, plugins, config] = ['data', 'plugins', 'settings.yaml'].map((name) => join(folder, name));
const ports = await freePorts(['native', 'kafka', 'mqtt', 'amqp', 'rocketmq', 'admin']);
const server = `${HOST}:${ports.native}`;
const portal = `http://${HOST}:${ports.admin}/`;
let node;
let client;
process.on('exit', () => node?.kill('SIGKILL'));

async function freePorts(names) {
  const servers = names.map(() => createServer().listen(0, HOST));
  await Promise.all(servers.map((one) => once(one, 'listening')));
  const entries = servers.map((one, index) => [names[index], one.address().port]);
  await Promise.all(servers.map((one) => once(one.close(), 'close')));
  return Object.fromEntries(entries);
}

async function step(name, run) {
  const timer = setTimeout(() => assert.fail(`${name}: timed out; the node's output is in node.log`), STEP_MS_MAX);
  await run();
  clearTimeout(timer);
  console.log(`ok ${name}`);
}

async function until(check) {
  while (!(await check())) await sleep(200);
}

const cli = async (...args) => (await promisify(execFile)(process.execPath, [bin, ...args, '--server', server])).stdout;

async function start(dataFolder = data) {
  const flags = Object.entries(ports).map(([name, port]) => `--${name}-port=${port}`);
  flags.push(
    '--config',
    config,
    '--data',
    dataFolder,
    '--plugin-folder',
    plugins,
    '--shards=2',
    '--topics-partitions=1',
  );
  node = spawn(process.execPath, [bin, 'start', ...flags]);
  for (const output of [node.stdout, node.stderr]) output.on('data', (text) => appendFileSync('node.log', text));
  await until(async () => {
    assert.equal(node.exitCode, null, 'the node has exited; its output is in node.log');
    return (await fetch(`${portal}health/ready`).catch(() => null))?.ok;
  });
  client = await connect({ server });
}

/** On Windows, every signal is a kill. */
async function stop(signal) {
  await client.close();
  node.kill(signal);
  const [code] = await once(node, 'exit');
  if (signal === 'SIGTERM' && process.platform !== 'win32') assert.equal(code, 0);
}

const send = (topic, value, key = 'key') => client.producer().send({ topic, key, value });

async function valuesOf(topic) {
  const values = [];
  for await (const { value } of client.find({ topic, since: 0 })) values.push(String(value));
  return values;
}

/** Sends one request of RocketMQ's remoting protocol, which has no client in plain JavaScript. Returns the body. */
async function remoting(code, extFields, body = '') {
  const header = JSON.stringify({ code, extFields, flag: 0, opaque: 1, language: 'JAVA', version: 513 });
  const request = Buffer.concat([Buffer.alloc(8), Buffer.from(header + body)]);
  request.writeUInt32BE(request.length - 4, 0);
  request.writeUInt32BE(header.length, 4);
  const socket = createConnection(ports.rocketmq, HOST);
  socket.write(request);
  let response = Buffer.alloc(0);
  for await (const chunk of socket) {
    response = Buffer.concat([response, chunk]);
    if (response.length >= 4 && response.length >= 4 + response.readUInt32BE(0)) break;
  }
  const bodyAt = 8 + response.readUInt32BE(4);
  const result = JSON.parse(response.subarray(8, bodyAt));
  assert.equal(result.code, 0, result.remark);
  return response.toString('latin1', bodyAt);
}

async function withChannel(use) {
  const connection = await amqp.connect(`amqp://${HOST}:${ports.amqp}`);
  await use(await connection.createConfirmChannel());
  await connection.close();
}

async function checkRetained() {
  const subscriber = await mqtt.connectAsync(`mqtt://${HOST}:${ports.mqtt}`);
  const [[, payload]] = await Promise.all([once(subscriber, 'message'), subscriber.subscribeAsync('sensors/#')]);
  assert.equal(String(payload), 'from mqtt');
  await subscriber.endAsync();
}

/** Leaves the message in its queue. */
const checkQueue = () =>
  withChannel(async (channel) => assert.equal(String((await channel.get('tasks')).content), 'from amqp'));

const checkPlugin = () => assert.rejects(send('guarded', 'x'), /refused by the plugin/);

async function checkEverything() {
  assert.deepEqual(await valuesOf('orders'), ['from native', 'from cli', 'from kafka', 'from rocketmq']);
  assert.deepEqual(
    await valuesOf('compressed'),
    CODECS.map((codec) => codec.repeat(500)),
  );
  assert.deepEqual(await valuesOf('expiring'), []);
  assert.deepEqual(await valuesOf('compacted'), ['other', 'new']);
  await checkRetained();
  await checkQueue();
  await checkPlugin();
}

mkdirSync(plugins);
writeFileSync(config, '{}');
await step('start', start);

await step('native client and CLI', async () => {
  assert.equal(typeof require('callboard').connect, 'function');
  await send('orders', 'from native');
  await cli('pub', 'orders', 'from cli');
  assert.match(await cli('sub', 'orders', '--from', 'beginning', '--count', '2'), /from native.*from cli/s);
});

await step('compression', async () => {
  for (const compression of CODECS)
    await client.producer({ compression }).send({ topic: 'compressed', value: compression.repeat(500) });
  assert.equal((await valuesOf('compressed')).length, CODECS.length);
});

await step('Kafka', async () => {
  const kafka = new kafkajs.Kafka({ brokers: [`${HOST}:${ports.kafka}`], logLevel: kafkajs.logLevel.ERROR });
  const [producer, consumer] = [kafka.producer(), kafka.consumer({ groupId: 'smoke', maxWaitTimeInMs: 200 })];
  await Promise.all([producer.connect(), consumer.connect()]);
  await producer.send({ topic: 'orders', messages: [{ value: 'from kafka' }] });
  const values = [];
  await consumer.subscribe({ topic: 'orders', fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => values.push(String(message.value)) });
  await until(() => values.length >= 3);
  assert.deepEqual(values, ['from native', 'from cli', 'from kafka']);
  await Promise.all([producer.disconnect(), consumer.disconnect()]);
});

await step('MQTT', async () => {
  const publisher = await mqtt.connectAsync(`mqtt://${HOST}:${ports.mqtt}`);
  await publisher.publishAsync('sensors/a', 'from mqtt', { qos: 1, retain: true });
  await publisher.endAsync();
  await checkRetained();
});

await step('AMQP', async () => {
  await withChannel(async (channel) => {
    await channel.assertQueue('tasks', { durable: true });
    channel.sendToQueue('tasks', Buffer.from('from amqp'), { persistent: true });
    await channel.waitForConfirms();
  });
  await checkQueue();
});

await step('RocketMQ', async () => {
  const [SEND_MESSAGE, PULL_MESSAGE] = [10, 11];
  const queue = { topic: 'orders', queueId: '0' };
  await remoting(SEND_MESSAGE, { ...queue, producerGroup: 'senders', properties: '' }, 'from rocketmq');
  const pull = {
    ...queue,
    consumerGroup: 'pullers',
    queueOffset: '2',
    maxMsgNums: '32',
    sysFlag: '4',
    subscription: '*',
  };
  assert.match(await remoting(PULL_MESSAGE, pull), /from kafka.*from rocketmq/s);
});

await step('portal and admin API', async () => {
  const [, script] = /src="(.+?\.js)"/.exec(await (await fetch(portal)).text());
  assert.match((await fetch(new URL(script, portal))).headers.get('content-type'), /javascript/);
  assert.match(await cli('export'), /orders/);
});

await step('retention', async () => {
  const { partitions } = await client.admin().createTopic('expiring', { settings: { retentionMs: 1_000 } });
  await send('expiring', 'old');
  await until(async () => (await valuesOf('expiring')).length === 0);
  const files = () => readdirSync(join(data, 'partitions', String(partitions[0])));
  await until(() => !files().some((name) => /^0+\./.test(name)));
});

await step('compaction', async () => {
  await client.admin().createTopic('compacted', { settings: { cleanup: 'compact', compactionLagMsMax: 1_000 } });
  await send('compacted', 'old');
  await send('compacted', 'other', 'other key');
  await send('compacted', 'new');
  await until(async () => (await valuesOf('compacted')).join() === 'other,new');
});

await step('plugin in TypeScript', async () => {
  writeFileSync(join(plugins, 'reason.ts'), "export const reason: string = 'refused by the plugin';");
  const source = `import { definePlugin } from 'callboard/plugin';
    import { reason } from './reason.ts';
    export default definePlugin({ name: 'guard', intercept: { topics: 'guarded', handle: () => ({ reject: reason }) } });`;
  writeFileSync(join(plugins, 'guard.ts'), source);
  await cli('plugin', 'add', 'guard.ts', '--timeout=90s');
  await checkPlugin();
});

await step('connector', async () => {
  // The JSONata library evaluates this expression in a process of its own.
  const map = '{ "words": $count($match(text, /\\w+/)) }';
  const connector = { from: { topic: 'texts', start: 'begin' }, map, to: { topic: 'counts' } };
  for (const topic of ['texts', 'counts']) await client.admin().createTopic(topic);
  await send('texts', '{ "text": "one two" }');
  writeFileSync(config, JSON.stringify({ connectors: { count: connector } }));
  await until(async () => (await valuesOf('counts')).join() === '{"words":2}');
  // A restore needs a node without topics, and the connector would create some.
  writeFileSync(config, '{}');
});

for (const signal of ['SIGKILL', 'SIGTERM'])
  await step(`restart after ${signal}`, async () => {
    await stop(signal);
    await start();
    await checkEverything();
  });

await step('backup and restore', async () => {
  await cli('backup', 'create', '--to', join(folder, 'backup'));
  await stop('SIGTERM');
  await start(join(folder, 'restored'));
  await cli('backup', 'restore', '--from', join(folder, 'backup'));
  await checkEverything();
  await stop('SIGTERM');
});

await step('failover of three nodes', async () => {
  const cluster = await startCluster();
  try {
    client = await connect({ servers: cluster.servers });
    await send('orders', 'before');
    await cluster.kill(1);
    await send('orders', 'after');
    const messages = [];
    for await (const { value } of client.reader({ topic: 'orders' })) if (messages.push(String(value)) === 2) break;
    assert.deepEqual(messages, ['before', 'after']);
    await client.close();
  } finally {
    await cluster.stop();
  }
});

console.log(`passed on Node ${process.versions.node}, ${process.platform} ${process.arch}`);
