/** MQTT beyond the specification: other protocols, WebSocket, `$` topics, rules, limits and the listener's port. */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import test from 'ava';
import kafkajs from 'kafkajs';
import { connectAsync } from 'mqtt';
import { WebSocket } from 'ws';
import { connect } from '../../../src/client/index.ts';
import type { SessionPage } from '../../../src/model/mqtt/reports.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { persistent, startMqttNode, Wire, willOf } from '../../support/mqtt-wire.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

const wsPort = await freePorts();
const node = await startMqttNode({
  shards: shardsOr(2),
  'topics.engine': 'local',
  'groups.initialRebalanceMs': 0,
  'mqtt.wsPort': wsPort,
  'mqtt.sysIntervalMs': 200,
  'mqtt.slowSubscriberMs': 100,
  'mqtt.flappingConnectsMax': 3,
  'mqtt.subscriptionsMax': 3,
  'mqtt.rewrite': `publish legacy/+/# => devices/\${clientid}/$2/$1, old/# => new/$1`,
  'mqtt.autoSubscribe': `commands/\${clientid} qos=1`,
});
const client = await connect({ server: node.server });
test.after.always(async () => {
  await client.close();
  await node.stop();
});

test.serial('MQTT and Kafka clients read the messages of each other', async (t) => {
  const kafka = new kafkajs.Kafka({ brokers: [`127.0.0.1:${node.kafka?.port}`], logLevel: kafkajs.logLevel.NOTHING });
  const [consumer, producer] = [kafka.consumer({ groupId: 'g', maxWaitTimeInMs: 100 }), kafka.producer()];
  t.teardown(() => Promise.all([consumer.disconnect(), producer.disconnect()]).then(() => {}));
  await consumer.connect();
  // The Kafka consumer creates the topic.
  await consumer.subscribe({ topic: 'mqtt', fromBeginning: true });
  await (await node.connect()).publish('sensors/a/temp', '21', {
    properties: { contentType: 'text/plain', userProperties: { unit: 'C' } },
  });
  const { key, value, headers } = await new Promise<kafkajs.KafkaMessage>((resolve) =>
    consumer.run({ eachMessage: async ({ message }) => resolve(message) }),
  );
  t.is([key, value, headers?.['content-type'], headers?.unit].join(), 'sensors/a/temp,21,text/plain,C');
  const subscriber = await node.subscriber('#', {}, { qos: 2 });
  const messages = [null, 'a/#', 'sensors/b'].map((name) => ({
    key: name,
    value: '22',
    headers: { unit: 'C', binary: Buffer.of(255) },
  }));
  await producer.connect();
  await producer.send({ topic: 'mqtt', messages, compression: kafkajs.CompressionTypes.GZIP });
  t.like(await subscriber.next('publish'), {
    topic: 'sensors/b',
    qos: 2,
    properties: { userProperties: { unit: 'C', binary: undefined } },
  });
  await subscriber.disconnect();
});

test.serial('mqttPrefix maps names to a topic in both directions, and a change loses nothing', async (t) => {
  await (await node.subscriber('plant/#', persistent('plant'))).disconnect();
  const publisher = await node.connect();
  let isCreated = false;
  const creation = client
    .admin()
    .createTopic('plant', { settings: { mqttPrefix: 'plant' } })
    .then(async () => {
      for await (const { key } of client.reader({ topic: 'plant' })) return String(key);
      return undefined;
    })
    .finally(() => {
      isCreated = true;
    });
  const expected = ['plant=keyless'];
  for (let count = 0; !isCreated; count++) {
    await publisher.publish('plant/a', String(count));
    expected.push(`plant/a=${count}`);
  }
  t.is(await creation, 'a');
  await client.producer().send({ topic: 'plant', value: 'keyless' });
  await t.throwsAsync(client.admin().createTopic('line', { settings: { mqttPrefix: 'plant/line' } }), {
    message: /overlaps plant/,
  });
  await until(
    'the backlog is complete',
    async () =>
      ((await (await node.api('/mqtt/sessions/plant')).json()) as { queued: number }).queued === expected.length,
  );
  await client.admin().alterTopic('plant', { settings: { mqttPrefix: 'factory' } });
  t.deepEqual((await (await node.connect(persistent('plant'))).take(expected.length)).sort(), expected.sort());
});

for (const [scheme, port, protocolVersion] of [
  ['mqtt', node.port, 4],
  ['ws', wsPort, 5],
] as const)
  test.serial(`MQTT.js over ${scheme} gets a burst and a large message in order`, async (t) => {
    const device = await connectAsync(`${scheme}://127.0.0.1:${port}/mqtt`, { protocolVersion, reconnectPeriod: 0 });
    const received: string[] = [];
    device.on('message', (_topic, payload) => received.push(String(payload)));
    await device.subscribeAsync(scheme, { qos: 2 });
    const payloads = Array.from({ length: 600 }, (_, index) => String(index).repeat(index === 300 ? 1_000_000 : 1));
    await Promise.all(
      payloads.map((payload) =>
        device.publishAsync(scheme, payload, { qos: scheme === 'ws' ? 2 : 1, retain: payload.length > 9 }),
      ),
    );
    await until('all messages have arrived', () => received.length === payloads.length);
    t.true(received.join() === payloads.join());
    t.is((await (await node.subscriber(scheme)).next('publish')).payload.length, 3_000_000);
    await device.endAsync();
  });

test.serial('a text frame or a five-byte length closes a WebSocket [MQTT-6.0.0-1] [MQTT-6.0.0-4]', async (t) => {
  for (const frame of ['\x10', Buffer.from('108080808001', 'hex')]) {
    const socket = new WebSocket(`ws://127.0.0.1:${wsPort}`, ['mqtt']);
    await once(socket, 'open');
    t.is(socket.protocol, 'mqtt');
    socket.send(frame);
    await once(socket, 'close');
  }
});

test.serial('$delayed holds a message back, at every QoS', async (t) => {
  const subscriber = await node.subscriber('delayed');
  const wire = await node.connect(persistent('delayed'));
  t.is(await wire.publish('$delayed/3600/delayed', 'later'), 0);
  for (const qos of [0, 1, 2] as const) t.is(await wire.publish('$delayed/1/delayed', String(qos), { qos }), 0);
  t.deepEqual(await subscriber.take(3), ['delayed=0', 'delayed=1', 'delayed=2']);
  t.is(await wire.publish('$delayed/soon/delayed', ''), 0x90);
  t.is(await wire.publish('$delayed/1/$SYS/a', ''), 0x87);
  t.is(await wire.publish('$delayed/999999999/a', ''), 0x83);
});

test.serial('a bridge gets no echo, keeps retain flags, and reports its state under $SYS', async (t) => {
  const state = '$SYS/broker/connection/edge/state';
  const watcher = await node.subscriber('$SYS/broker/connection/#');
  for (const protocolVersion of [3, 4] as const) {
    const options = { protocolVersion, bridgeMode: true, will: willOf(state) };
    const bridge = await node.subscriber('edge/#', options);
    t.is(await bridge.subscribe('$share/g/unused'), 1);
    await bridge.publish(state, '1');
    await bridge.publish('$SYS/broker/version', 'ignored');
    await bridge.publish('edge/up', '');
    await (await node.connect()).publish('edge/down', '', { retain: true });
    t.like(await bridge.next('publish'), { topic: 'edge/down', retain: true });
    bridge.socket.destroy();
    t.deepEqual(await watcher.take(2), [`${state}=1`, `${state}=gone`]);
  }
  t.is((await node.connect({ will: willOf('$SYS/broker/version') })).connack.reasonCode, 0);
  await watcher.disconnect();
});

test.serial('No Local withholds the will and the delayed messages of the client [MQTT-3.8.3-3]', async (t) => {
  const watcher = await node.subscriber('peers/#');
  const first = await node.connect({ ...persistent('peer'), will: willOf('peers/will') });
  await first.publish('$delayed/1/peers/delayed', '');
  await first.subscribe('peers/#', { nl: true });
  first.socket.destroy();
  t.deepEqual((await watcher.take(2)).sort(), ['peers/delayed=', 'peers/will=gone']);
  await (await node.connect(persistent('peer'))).expectNothing();
  await watcher.disconnect();
});

test.serial('$SYS counters are retained and follow the traffic', async (t) => {
  const wire = await node.subscriber('$SYS/broker/messages/received');
  const first = await wire.next('publish');
  t.true(first.retain);
  await (await node.connect()).publish('counted', '');
  await until('the counter rises', async () => Number((await wire.next('publish')).payload) > Number(first.payload));
  await wire.disconnect();
});

test.serial('rewrite rules and automatic subscriptions apply, and a client id cannot widen them', async (t) => {
  const [device, wildcard] = [
    await node.subscriber('old/a', { clientId: 'd1' }),
    await node.subscriber('devices/#', { clientId: '#' }),
  ];
  const wire = await node.connect({ clientId: 'd2' });
  for (const topic of ['new/a', 'commands/d1', 'legacy/x/y/z']) await wire.publish(topic, '');
  t.deepEqual(await device.take(2), ['new/a=', 'commands/d1=']);
  t.deepEqual(await wildcard.take(), ['devices/d2/y/z/x=']);
  t.is(await wildcard.publish('legacy/x/y', ''), 0x90);
  t.is(await device.unsubscribe('old/a'), 0);
  for (const flags of [{ 'mqtt.rewrite': 'a/+ => b/$2' }, { 'mqtt.autoSubscribe': 'a qos=3' }])
    t.throws(() => resolveSettings({ flags, machine: thisMachine() }), { name: 'ConfigError' });
});

test.serial('an exclusive subscription has one holder until its session ends', async (t) => {
  const holder = await node.subscriber('$exclusive/lock');
  const rival = await node.connect();
  t.is(await rival.subscribe('$exclusive/lock'), 0x97);
  await rival.publish('lock', 'x');
  t.deepEqual(await holder.take(), ['lock=x']);
  await holder.disconnect();
  await until('the subscription is free', async () => (await rival.subscribe('$exclusive/lock')) === 1);
});

test.serial('a flapping client id is banned, and subscriptions are limited', async (t) => {
  const codes: unknown[] = [];
  for (let attempt = 0; attempt < 4; attempt++)
    codes.push((await node.connect({ clientId: 'flapping' })).connack.reasonCode);
  const wire = await node.connect();
  for (const filter of ['x', 'y', 'z', 'x']) codes.push(await wire.subscribe(filter));
  t.deepEqual(codes, [0, 0, 0, 0x8a, 1, 1, 0x97, 1]);
});

test.serial('a subscriber that stops reading is listed as slow, and its backlog stays in the log', async (t) => {
  const wire = await node.subscriber('flood', { clientId: 'stalled' }, { qos: 0 });
  wire.socket.pause();
  const publisher = await node.connect();
  let count = 0;
  await until('the subscriber is listed', async () => {
    await publisher.publish('flood', Buffer.alloc(500_000, ++count));
    const { items } = (await (await node.api('/mqtt/sessions?state=slow')).json()) as SessionPage;
    return items.some(({ clientId, slow, queued }) => clientId === 'stalled' && slow?.topic === 'flood' && queued > 2);
  });
  t.like(await (await node.api('/clients?search=stalled')).json(), {
    items: [{ client: 'stalled', protocol: 'mqtt' }],
  });
  wire.socket.resume();
  for (let index = 1; index <= count; index++) t.is((await wire.next('publish')).payload[0], index % 256);
});

test.serial('the limits on queues, retained messages, intervals, sessions and the connection rate apply', async (t) => {
  const small = await startMqttNode({
    'mqtt.queuedMessagesMax': 2,
    'mqtt.retainedMax': 1,
    'mqtt.keepAliveMsMax': 600_000,
    'mqtt.sessionExpiryMsMax': 900_000,
    'mqtt.sessionsMax': 32,
    'mqtt.connectionsPerSecondMax': 40,
  });
  t.teardown(() => small.stop());
  await (await small.subscriber('+', persistent('a'))).disconnect();
  const wire = await small.connect(persistent('b'));
  t.like(wire.connack.properties, { serverKeepAlive: 600, sessionExpiryInterval: 900 });
  for (const topic of ['1', '2', '3']) await wire.publish(topic, 'x', { retain: topic === '1' });
  await wire.subscribe('+');
  t.deepEqual(await wire.take(), ['1=x']);
  await wire.expectNothing();
  t.deepEqual(await (await small.connect(persistent('a'))).take(2), ['2=x', '3=x']);
  const outcomes = new Set<unknown>();
  await until('both limits are reached', async () => {
    const attempts = Array.from({ length: 50 }, () =>
      Wire.connect(small.port).then(
        ({ connack }) => connack.reasonCode,
        () => 'closed',
      ),
    );
    for (const outcome of await Promise.all(attempts)) outcomes.add(outcome);
    return outcomes.has(0x97) && outcomes.has('closed');
  });
});

test.serial(
  'at mqtt.retainedMax a new name is refused, and a will that cannot be retained raises an alert',
  async (t) => {
    const small = await startMqttNode({ 'mqtt.retainedMax': 5 });
    t.teardown(() => small.stop());
    const wires = await Promise.all(Array.from({ length: 8 }, () => small.connect()));
    const codes = await Promise.all(wires.map((wire, name) => wire.publish(`${name}`, 'x', { retain: true })));
    const kept = codes.flatMap((code, name) => (code === 0 ? `${name}` : []));
    t.deepEqual(codes.toSorted(), [0, 0, 0, 0, 0, 0x97, 0x97, 0x97]);
    const wire = await small.subscriber('+');
    t.deepEqual(
      (await wire.take(5)).sort(),
      kept.map((name) => `${name}=x`),
    );
    const [publisher] = wires;
    t.is(await publisher?.publish(`${kept[0]}`, 'changed', { retain: true }), 0);
    await publisher?.publish('unacknowledged', 'x', { qos: 0, retain: true });
    t.deepEqual(await wire.take(2), [`${kept[0]}=changed`, 'unacknowledged=x']);
    (await small.connect({ will: { ...willOf('will'), retain: true } })).socket.destroy();
    await until(async () =>
      /queue_recent_discards.*"mqtt:retained".* 2$/m.test(
        await (await fetch(`http://127.0.0.1:${small.admin.port}/metrics`)).text(),
      ),
    );
    await publisher?.publish(`${kept[0]}`, '', { retain: true });
    t.is(await publisher?.publish('new', 'x', { retain: true }), 0);
  },
);

test.serial('wills, which cannot be refused, are retained up to 1 % beyond mqtt.retainedMax', async (t) => {
  const small = await startMqttNode({ 'mqtt.retainedMax': 200 });
  t.teardown(() => small.stop());
  const publisher = await small.connect();
  for (let name = 0; name < 200; name++) await publisher.publish(`full/${name}`, 'x', { retain: true });
  t.is(await publisher.publish('full/refused', 'x', { retain: true }), 0x97);
  const live = await small.subscriber('wills/+');
  for (const name of ['a', 'b', 'c']) {
    (await small.connect({ will: { ...willOf(`wills/${name}`), retain: true } })).socket.destroy();
    await live.take();
  }
  const late = await small.subscriber('wills/+');
  t.deepEqual((await late.take(2)).map((message) => message.split('=')[0]).sort(), ['wills/a', 'wills/b']);
  await late.expectNothing();
});

test.serial('the QoS 1 messages that a session loses to a limit raise an alert, unlike those with QoS 0', async (t) => {
  const small = await startMqttNode({ 'mqtt.queuedMessagesMax': 3, 'mqtt.inflightMax': 1 });
  const own = await connect({ server: small.server });
  t.teardown(() => own.close().then(small.stop));
  const wire = await small.connect();
  const discards = (series: string) =>
    until(
      series,
      async () => {
        await wire.publish('unread', 'starts a segment');
        const metrics = await (await fetch(`http://127.0.0.1:${small.admin.port}/metrics`)).text();
        return new RegExp(`^callboard_${series}.* (\\d+)$`, 'm').exec(metrics)?.[1];
      },
      { timeoutMs: 15_000 },
    );
  // The subscriber acknowledges nothing. Its first two messages are leased, and the last three stay in its queue.
  await small.subscriber('a', persistent('stuck'));
  for (const qos of [1, 1, 1, 0, 0, 1, 1, 0, 1] as const) await wire.publish('a', 'x', { qos });
  await until(async () => (await discards('queue_recent_discards')) === '2');
  await own.admin().alterTopic('mqtt', { settings: { unconsumedBytesMax: 1, segmentMs: 1_000 } });
  await until(async () => (await discards('topic_recent_discards')) === '4', { timeoutMs: 15_000 });
  t.is(await discards('unfinished_messages_discarded_total'), '6');
});

test.serial('a topic named mqtt that is not marked for MQTT is not adopted', async (t) => {
  const other = await startMqttNode();
  const admin = await connect({ server: other.server });
  t.teardown(() => admin.close().then(other.stop));
  await admin.admin().createTopic('mqtt', { settings: { mqttPrefix: '' } });
  t.regex((await other.connect()).connack.properties?.reasonString ?? '', /choose another name with mqtt.topic/);
  await admin.admin().deleteTopic('mqtt');
  t.is(await (await other.connect()).publish('a', ''), 0);
});

test.serial('only a primary node takes the default port, and only an explicit port must be free', async (t) => {
  const enabled = (flags = {}, embedded = false) =>
    resolveSettings({ flags, embedded, machine: thisMachine() }).settings['mqtt.enabled'];
  t.deepEqual(
    [
      enabled(),
      enabled({}, true),
      enabled({ 'native.port': 1 }),
      enabled({ 'kafka.port': 1883 }),
      enabled({ 'mqtt.port': 1 }, true),
    ],
    ['auto', false, false, false, true],
  );
  const server = createServer().listen(0, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');
  const taken = { 'mqtt.port': (server.address() as AddressInfo).port, 'log.level': 'error' } as const;
  await t.throwsAsync(startMqttNode(taken), { message: /in use.*mqtt.enabled: false/ });
  const without = await startMqttNode({ ...taken, 'mqtt.enabled': 'auto' });
  const admin = await connect({ server: without.server });
  t.teardown(() => admin.close().then(without.stop));
  t.regex((await admin.admin().node()).listeners?.find(({ name }) => name === 'mqtt')?.error ?? '', /in use/);
});
