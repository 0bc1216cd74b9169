/** Logins and rights for each kind of MQTT packet. */
import test from 'ava';
import { connectAsync } from 'mqtt';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { type ConnectOptions, persistent, Wire, willOf } from '../../support/mqtt-wire.ts';
import { PASSWORD, rule, secureNode, tokenFor } from '../../support/secure-node.ts';

const port = await freePorts();
const { access, addUser, admin, stop } = await secureNode({ 'mqtt.port': port, 'tls.except': 'mqtt' });

const login = (username: string, options: ConnectOptions = {}): Promise<Wire> =>
  Wire.connect(port, { username, password: Buffer.from(PASSWORD), ...options });
const codeOf = async (connecting: Promise<Wire>): Promise<unknown> =>
  connecting.then(({ connack }) => connack.reasonCode ?? connack.returnCode);
await admin.admin().createTopic('vault', { settings: { mqttPrefix: 'own/device/vault' } });
await addUser('device', 'read mqttClient', 'all mqtt own/%u/#');
const root = await login('admin');
test.after.always(stop);

test.serial('CONNECT needs valid credentials, and the right to a chosen client id', async (t) => {
  const password = Buffer.from('wrong');
  t.is(await codeOf(login('device')), 0);
  t.is(await codeOf(login('device', { password: Buffer.from(await tokenFor('device')) })), 0);
  t.is(await codeOf(login('unknown', { password })), 0x86);
  t.is(await codeOf(login('unknown', { password, protocolVersion: 4 })), 4);
  t.is(await codeOf(Wire.connect(port)), 0x87);
  await addUser('named', 'read mqttClient mine');
  for (const [clientId, code] of [
    ['mine', 0],
    ['other', 0x87],
    ['', 0],
  ] as const)
    t.is(await codeOf(login('named', { clientId })), code);
});

test.serial('a will needs the right to publish', async (t) => {
  for (const [topic, code] of [
    ['own/device/a', 0],
    ['own/other', 0x87],
    ['own/device/vault/a', 0x87],
  ] as const)
    t.is(await codeOf(login('device', { will: willOf(topic) })), code);
});

test.serial('a denied PUBLISH reaches no subscriber, whatever its QoS, alias or delay', async (t) => {
  const watcher = await login('admin');
  await watcher.subscribe('#');
  const wire = await login('device', persistent('publisher'));
  for (const topic of ['other', '', '$delayed/0/other', 'own/device/vault/a'])
    for (const qos of [0, 1, 2] as const)
      t.is(await wire.publish(topic, 'x', { qos, retain: true, properties: { topicAlias: 1 } }), qos && 0x87);
  await t.throwsAsync((await login('device', { protocolVersion: 4 })).publish('other', 'x'), {
    message: /got "a close"/,
  });
  await wire.publish('own/device/a', 'allowed');
  t.deepEqual(await watcher.take(), ['own/device/a=allowed']);
});

test.serial(
  'SUBSCRIBE needs the right to a part of the filter, and a wildcard does not reveal a mapped topic',
  async (t) => {
    const wire = await login('device');
    for (const filter of [
      'other/#',
      '$share/g/#',
      '$share/g/other',
      '$exclusive/other',
      '$SYS/#',
      'own/device/vault/#',
    ])
      t.is(await wire.subscribe(filter), 0x87, filter);
    t.is(await (await login('device', { protocolVersion: 4 })).subscribe('other/#'), 0x80);
    await root.publish('own/device/vault/a', 'retained', { retain: true });
    for (const filter of ['#', 'own/device/#', '$share/g/own/device/+/a']) t.is(await wire.subscribe(filter), 1);
    await root.publish('own/device/vault/a', 'live');
    await wire.expectNothing();
    await root.publish('own/device/a', 'allowed');
    t.deepEqual(await wire.take(), ['own/device/a=allowed']);
  },
);

test.serial(
  'a resumed session delivers only what its user may read now, and a deleted user is disconnected',
  async (t) => {
    await addUser('reader', 'read mqttClient', 'read mqtt a', 'read mqtt b');
    const first = await login('reader', persistent('reader'));
    for (const filter of ['a', 'b']) await first.subscribe(filter);
    await first.disconnect();
    for (const topic of ['a', 'b']) await root.publish(topic, '');
    await access.removeRules([rule('reader', 'read mqtt a')]);
    const second = await login('reader', persistent('reader'));
    t.deepEqual(await second.take(), ['b=']);
    await access.deleteUser('reader');
    await root.publish('b', '');
    t.is(await second.closed(), 0x87);
  },
);

test.serial('the QoS 0 messages of a member that has lost its right go to the other members', async (t) => {
  const own = await freePorts();
  const node = await secureNode({ 'mqtt.port': own, 'tls.except': 'mqtt', 'mqtt.qos0': 'memory' });
  t.teardown(node.stop);
  await node.addUser('worker', 'read mqttClient', 'read mqtt jobs');
  const join = (username: string): Promise<Wire> => Wire.connect(own, { username, password: Buffer.from(PASSWORD) });
  const [worker, mate] = [await join('worker'), await join('admin')];
  for (const member of [worker, mate]) await member.subscribe('$share/g/jobs');
  await node.access.removeRules([rule('worker', 'read mqtt jobs')]);
  const jobs = [...'0123456789'];
  mate.send(...jobs.map((job) => mate.message('jobs', job, { qos: 0 })));
  t.deepEqual(
    (await mate.take(jobs.length)).sort(),
    jobs.map((job) => `jobs=${job}`),
  );
  await worker.expectNothing();
});

test.serial('with mqtt.onDenied: drop, a denied message or will is dropped and its client stays', async (t) => {
  const own = await freePorts();
  const lenient = await secureNode({ 'mqtt.port': own, 'tls.except': 'mqtt', 'mqtt.onDenied': 'drop' });
  t.teardown(lenient.stop);
  await lenient.addUser('device', 'read mqttClient', 'all mqtt own/#');
  const join = (username: string, options: ConnectOptions = {}): Promise<Wire> =>
    Wire.connect(own, { username, password: Buffer.from(PASSWORD), ...options });
  const watcher = await join('admin');
  await watcher.subscribe('#');
  const device = await join('device', { protocolVersion: 4, clientId: 'd', clean: false, will: willOf('other') });
  for (const qos of [1, 2] as const) t.is(await device.publish('other', 'x', { qos }), 0);
  const successor = await join('device', { clientId: 'd' });
  t.is(await successor.publish('other', 'x'), 0x87);
  await successor.publish('own/a', 'allowed');
  t.deepEqual(await watcher.take(), ['own/a=allowed']);
});

test.serial('MQTT.js logs in over TLS and WSS', async (t) => {
  const ports = { mqtts: await freePorts(), wss: await freePorts() };
  const secure = await secureNode({ 'mqtt.port': ports.mqtts, 'mqtt.wsPort': ports.wss });
  t.teardown(secure.stop);
  for (const [scheme, tlsPort] of Object.entries(ports)) {
    const device = await connectAsync(
      `${scheme}://127.0.0.1:${tlsPort}`,
      { ...secure.tls, username: 'admin', password: PASSWORD },
      false,
    );
    const received = new Promise((resolve) => device.on('message', resolve));
    await device.subscribeAsync(scheme);
    await device.publishAsync(scheme, '');
    t.is(await received, scheme);
    await device.endAsync();
  }
});
