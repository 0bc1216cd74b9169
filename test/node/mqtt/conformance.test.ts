/** The server's obligations under MQTT 5.0, packet by packet. Clauses marked 3.1.1 refer to that specification. */
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { persistent, startMqttNode, Wire, willOf } from '../../support/mqtt-wire.ts';
import { until } from '../../support/until.ts';

const node = await startMqttNode({ 'mqtt.receiveMax': 20, 'mqtt.packetBytesMax': 1 << 20 });
test.after.always(() => node.stop());

async function publish(...args: Parameters<Wire['publish']>): Promise<void> {
  const wire = await node.connect();
  await wire.publish(...args);
  await wire.expectNothing();
  await wire.disconnect();
}

for (const protocolVersion of [3, 4, 5] as const)
  test(`level ${protocolVersion}: a message has the lower of its QoS and the subscription's [MQTT-3.8.4-8]`, async (t) => {
    const publisher = await node.connect({ protocolVersion });
    for (const granted of [0, 1, 2] as const) {
      const topic = `qos/${protocolVersion}/${granted}`;
      const subscriber = await node.subscriber(topic, { protocolVersion }, { qos: granted });
      for (const qos of [0, 1, 2] as const) {
        await publisher.publish(topic, String(qos), { qos });
        t.like(await subscriber.next('publish'), {
          topic,
          qos: Math.min(qos, granted),
          dup: false,
          payload: Buffer.from(String(qos)),
        });
      }
    }
  });

const MQTT = '0004 4d515454';
for (const [what, level, hex, reason] of [
  ['an unknown level [MQTT-3.1.2-2]', 4, `100d ${MQTT} 06 02 0000 0001 61`, 1],
  ['another protocol name [MQTT-3.1.2-1]', 4, '100d 0004 4d515458 04 02 0000 0001 61', null],
  ['an empty id without a clean session [3.1.1 MQTT-3.1.3-8]', 4, `100c ${MQTT} 04 00 0000 0000`, 2],
  ['a password but no user [3.1.1 MQTT-3.1.2-22]', 4, `100e ${MQTT} 04 42 0000 0000 0000`, null],
  ['the reserved flag [MQTT-3.1.2-3]', 5, `100d ${MQTT} 05 03 0000 00 0000`, 0x81],
  ['Will QoS but no will [MQTT-3.1.2-11]', 5, `100d ${MQTT} 05 0a 0000 00 0000`, 0x81],
  ['a property that wills cannot have', 5, `1016 ${MQTT} 05 06 0000 00 0000 03 230001 0001 61 0000`, 0x81],
  ['a Receive Maximum of 0', 5, `1010 ${MQTT} 05 02 0000 03 210000 0000`, 0x82],
  ['an unknown authentication method [MQTT-4.12.0-1]', 5, `1011 ${MQTT} 05 02 0000 04 15 0001 61 0000`, 0x8c],
] as const)
  test(`a CONNECT with ${what} is refused, and what follows it is ignored [MQTT-3.1.4-6]`, async (t) => {
    const wire = new Wire(node.port, level);
    wire.send(hex, { cmd: 'pingreq' });
    t.is(await wire.closed(), reason);
  });

test('a first packet that claims 256 MiB or is no CONNECT closes the connection [MQTT-3.1.0-1]', async (t) => {
  for (let type = 0; type < 16; type++) {
    const wire = new Wire(node.port);
    wire.send(`${type.toString(16)}0 ffffff7f`);
    t.is(await wire.closed(), null);
  }
});

for (const [what, hex, reason] of [
  ['a second CONNECT [MQTT-3.1.0-2]', `100d ${MQTT} 05 02 0000 00 0000`, 0x82],
  ['a CONNACK', '2003 000000', 0x82],
  ['an unannounced AUTH [MQTT-4.12.0-7]', 'f002 1900', 0x82],
  ['a five-byte length', '30 8080808001', 0x81],
  ['a padded length [MQTT-1.5.5-1]', 'c0 8000', 0x81],
  ['an oversized packet [MQTT-3.2.2-15]', '30 ffffff7f', 0x95],
  ['wrong header flags [MQTT-2.1.3-1]', '6002 0001', 0x81],
  ['trailing bytes', 'c001 00', 0x81],
  ['QoS 3 [MQTT-3.3.1-4]', '3606 0001 61 0001 00', 0x81],
  ['DUP with QoS 0 [MQTT-3.3.1-2]', '3804 0001 61 00', 0x81],
  ['packet id 0 [MQTT-2.2.1-3]', '3206 0001 61 0000 00', 0x82],
  ['an encoded surrogate [MQTT-1.5.4-1]', '3006 0003 eda080 00', 0x81],
  ['U+0000 in a string [MQTT-1.5.4-2]', '3004 0001 00 00', 0x81],
  ['a wildcard in a topic name [MQTT-3.3.2-2]', '3004 0001 23 00', 0x90],
  ['an empty topic name [MQTT-4.7.3-1]', '3003 0000 00', 0x82],
  ['a wildcard in a Response Topic [MQTT-3.3.2-14]', '3008 0001 61 04 08 0001 2b', 0x82],
  ['a repeated property', '3008 0001 61 04 0100 0100', 0x82],
  ['a Subscription Identifier in PUBLISH [MQTT-3.3.4-6]', '3006 0001 61 02 0b01', 0x82],
  ['Topic Alias 0 [MQTT-3.3.2-8]', '3007 0001 61 03 230000', 0x94],
  ['a Topic Alias above the maximum [MQTT-3.3.2-9]', '3007 0001 61 03 23ffff', 0x94],
  ['an unset Topic Alias [MQTT-3.3.2-7]', '3006 0000 03 230001', 0x82],
  ['60,000 user properties', `30e6a712 0001 61 e0a712 ${'2600000000'.repeat(60_000)}`, 0x97],
  ['a SUBSCRIBE without filters [MQTT-3.8.3-2]', '8203 0001 00', 0x82],
  ['an UNSUBSCRIBE without filters [MQTT-3.10.3-2]', 'a203 0001 00', 0x82],
  ['reserved subscription options [MQTT-3.8.3-5]', '8207 0001 00 0001 61 40', 0x81],
  ['a misplaced wildcard [MQTT-4.7.1-1]', '8208 0001 00 0002 6123 00', 0x81],
  ['No Local on a shared subscription [MQTT-3.8.3-4]', '8210 0001 00 000a 2473686172652f672f61 04', 0x82],
  ['a session expiry raised from 0 in DISCONNECT', 'e007 00 05 1100000001', 0x82],
] as const)
  test(`${what} ends the connection with reason 0x${reason.toString(16)}`, async (t) => {
    const wire = await node.connect();
    wire.send(hex);
    t.is(await wire.closed(), reason);
  });

test('names of 65,535 slashes are refused, and prototype names are ordinary names', async (t) => {
  const wire = await node.subscriber('__proto__/constructor', persistent('__proto__'));
  t.is(await wire.publish('/'.repeat(65_535), ''), 0x90);
  t.is(await wire.subscribe('/'.repeat(65_535)), 0x8f);
  await publish('__proto__/constructor', 'x', { retain: true });
  t.deepEqual(await wire.take(), ['__proto__/constructor=x']);
});

test('packets sent right behind CONNECT are processed although the client closes at once', async (t) => {
  const subscriber = await node.subscriber('eager/#');
  const wire = new Wire(node.port, 4);
  wire.send(
    { cmd: 'connect', clientId: '', clean: true, will: willOf('eager/will') },
    wire.message('eager', '1', { qos: 0 }),
    { cmd: 'disconnect' },
  );
  wire.socket.end();
  t.deepEqual(await subscriber.take(), ['eager=1']);
  await subscriber.expectNothing();
});

test('an empty client id is replaced by a unique one [MQTT-3.1.3-6] [MQTT-3.2.2-16]', async (t) => {
  const assigned = async () => (await node.connect({ clientId: '' })).connack.properties?.assignedClientIdentifier;
  t.not(await assigned(), await assigned());
});

test('a silent client is dropped, and its will is published [MQTT-3.1.2-22] [MQTT-3.1.2-8]', async (t) => {
  const watcher = await node.subscriber('silent');
  const wire = await node.connect({ keepalive: 1, will: willOf('silent') });
  t.is(await wire.closed(), 0x8d);
  t.deepEqual(await watcher.take(), ['silent=gone']);
});

test('a second connection takes the session over [MQTT-3.1.4-3] [MQTT-3.2.2-3]', async (t) => {
  const first = await node.subscriber('takeover', { ...persistent('takeover'), will: willOf('takeover') });
  const second = await node.connect(persistent('takeover'));
  t.deepEqual([first.connack.sessionPresent, second.connack.sessionPresent, await first.closed()], [false, true, 0x8e]);
  t.deepEqual(await second.take(), ['takeover=gone']);
});

test('an offline session queues QoS 1 until a clean start discards it [MQTT-3.1.2-4] [MQTT-3.1.2-5]', async (t) => {
  const options = { clientId: 'offline', clean: false, protocolVersion: 4 } as const;
  await (await node.subscriber('offline', options)).disconnect();
  for (const payload of ['1', '2']) await publish('offline', payload);
  t.deepEqual(await (await node.connect(options)).take(2), ['offline=1', 'offline=2']);
  const clean = await node.connect({ ...options, clean: true });
  await publish('offline', '3');
  await clean.expectNothing();
  t.deepEqual([clean.connack.sessionPresent, (await node.connect(options)).connack.sessionPresent], [false, false]);
});

test('a session ends after the expiry set in DISCONNECT, which also ends the will delay [MQTT-4.1.0-2]', async (t) => {
  const watcher = await node.subscriber('expiring');
  const wire = await node.connect({ ...persistent('expiring'), will: willOf('expiring', 3_600) });
  wire.send({ cmd: 'disconnect', reasonCode: 4, properties: { sessionExpiryInterval: 1 } });
  t.deepEqual(await watcher.take(), ['expiring=gone']);
  await until('the session is gone', async () => (await node.api('/mqtt/sessions/expiring')).status === 404);
  t.false((await node.connect(persistent('expiring'))).connack.sessionPresent);
});

test('a will is discarded by DISCONNECT or a resumption, but not by a clean start [MQTT-3.14.4-3] [MQTT-3.1.3-9]', async (t) => {
  const watcher = await node.subscriber('wills/+');
  await (await node.connect({ will: willOf('wills/polite') })).disconnect();
  (await node.connect({ ...persistent('wills'), will: willOf('wills/resumed', 600) })).socket.destroy();
  (
    await node.connect({ ...persistent('wills'), will: { ...willOf('wills/ended', 600), retain: true } })
  ).socket.destroy();
  await node.connect({ clientId: 'wills' });
  t.deepEqual(await watcher.take(), ['wills/ended=gone']);
  t.like(
    await (await node.subscriber('wills/+')).next('publish'),
    { topic: 'wills/ended', retain: true },
    '[MQTT-3.1.2-15]',
  );
});

test('unfinished packets are resent in order, with their ids, within the new Receive Maximum [MQTT-4.4.0-1]', async (t) => {
  const first = await node.subscriber('resend', persistent('resend'), { qos: 2 });
  for (const qos of [2, 1, 2] as const) await publish('resend', '', { qos });
  const [a, b, c] = [await first.next('publish'), await first.next('publish'), await first.next('publish')];
  first.ack('pubrec', a);
  await first.next('pubrel');
  const second = await node.connect(persistent('resend', { receiveMaximum: 2 }));
  t.is((await second.next('pubrel')).messageId, a.messageId);
  t.like(await second.next('publish'), { messageId: b.messageId, qos: 1, dup: true });
  await second.expectNothing();
  second.ack('pubcomp', a);
  t.like(await second.next('publish'), { messageId: c.messageId, qos: 2, dup: true });
  second.ack('puback', b);
  second.send({ cmd: 'pubrec', messageId: c.messageId as number, reasonCode: 0x80 }); // [MQTT-4.4.0-2]
  await second.expectNothing();
  await (await node.connect(persistent('resend'))).expectNothing();
});

for (const [kind, options] of Object.entries({ transient: {}, persistent: persistent('once') }))
  test(`${kind} session: a QoS 2 id is a duplicate until its PUBREL [MQTT-4.3.3-10] [MQTT-4.3.3-12]`, async (t) => {
    const subscriber = await node.subscriber(kind);
    let wire = await node.connect(options);
    wire.send(wire.message(kind, 'a', { qos: 2, messageId: 7 }));
    await wire.next('pubrec');
    if (kind === 'persistent') wire = await node.connect(options);
    t.is(await wire.publish(kind, 'a', { qos: 2, messageId: 7, dup: true }), 0);
    t.is(await wire.publish(kind, 'b', { qos: 2, messageId: 7 }), 0);
    t.deepEqual(await subscriber.take(2), [`${kind}=a`, `${kind}=b`]);
    wire.send({ cmd: 'pubrel', messageId: 7 });
    t.is((await wire.next('pubcomp')).reasonCode, 0x92);
  });

test('messages and acknowledgements keep their order across QoS levels [MQTT-4.6.0-2] [MQTT-4.6.0-5]', async (t) => {
  const subscriber = await node.subscriber('order/+', { properties: { receiveMaximum: 1 } });
  const wire = await node.connect(persistent('order'));
  const messages = Array.from({ length: 30 }, (_, index) =>
    wire.message(`order/${index}`, '', { qos: (index % 3) as 0 }),
  );
  wire.send(...messages, { cmd: 'pingreq' });
  for (const { qos, messageId } of messages)
    if (qos > 0) t.is((await wire.next(qos === 1 ? 'puback' : 'pubrec')).messageId, messageId);
  await wire.next('pingresp');
  t.deepEqual(
    await subscriber.take(30),
    messages.map(({ topic }) => `${topic}=`),
  );
});

test('more unreleased QoS 2 messages than the Receive Maximum end the connection [MQTT-3.3.4-7]', async (t) => {
  const wire = await node.connect();
  wire.send(...Array.from({ length: 21 }, () => wire.message('quota', '', { qos: 2 })));
  for (let count = 0; count < 20; count++) await wire.next('pubrec');
  t.is(await wire.closed(), 0x93);
});

test('a retained message is replaced, and deleted by an empty payload [MQTT-3.3.1-5] to [MQTT-3.3.1-8]', async (t) => {
  for (const [level, payload] of ['a1', 'a2', 'b1', 'b'])
    await publish(`retained/${level}`, payload ?? '', { retain: true, qos: 0 });
  await publish('retained/a', 'not retained');
  const wire = await node.subscriber('retained/#');
  t.like(await wire.next('publish'), { topic: 'retained/a', payload: Buffer.from('2'), retain: true, qos: 0 });
  await wire.expectNothing();
});

test('Retain Handling and Retain As Published apply [MQTT-3.3.1-9] to [MQTT-3.3.1-13]', async (t) => {
  await publish('handling', 'x', { retain: true });
  await (await node.subscriber('handling', {}, { rh: 2 })).expectNothing();
  const wire = await node.subscriber('handling', {}, { rh: 1 });
  t.true((await wire.next('publish')).retain);
  for (const rap of [false, true]) {
    await wire.subscribe('handling', { rh: 1, rap });
    await publish('handling', String(rap), { retain: true });
    t.like(await wire.next('publish'), { retain: rap, payload: Buffer.from(String(rap)) });
  }
  await wire.subscribe('handling');
  t.deepEqual(await wire.take(), ['handling=true'], '[MQTT-3.8.4-4]');
});

test('a subscriber that joins during retained updates sees rising values up to the last', async (t) => {
  const publisher = await node.connect();
  const follow = async (): Promise<void> => {
    const wire = await node.subscriber('rising');
    for (let last = 0; last < 200; ) {
      const value = Number((await wire.take())[0]?.split('=')[1]);
      t.true(value > last, `${value} after ${last}`);
      last = value;
    }
  };
  const followers: Promise<void>[] = [];
  for (let value = 1; value <= 200; value++) {
    if (value % 20 === 0) followers.push(follow());
    await publisher.publish('rising', String(value), { retain: true });
  }
  await Promise.all(followers);
});

test('overlapping subscriptions give one delivery with the highest QoS and all identifiers [MQTT-3.3.4-2] [MQTT-3.3.4-4]', async (t) => {
  const wire = await node.connect();
  await wire.subscribe('overlap/#', { qos: 0 }, 268_435_455);
  await wire.subscribe('overlap/+', { qos: 2 }, 5);
  await publish('overlap/a', '', { qos: 2 });
  t.like(await wire.next('publish'), { qos: 2, properties: { subscriptionIdentifier: [268_435_455, 5] } });
  t.deepEqual([await wire.unsubscribe('overlap/+'), await wire.unsubscribe('overlap/+')], [0, 0x11], '[MQTT-3.10.4-5]');
  await publish('overlap/a', '');
  t.like(await wire.next('publish'), { qos: 0, properties: { subscriptionIdentifier: 268_435_455 } });
});

test('No Local hides own messages, also after a resumption [MQTT-3.8.3-3]', async (t) => {
  await (await node.subscriber('local', persistent('local'), { nl: true })).publish('local', 'own');
  const wire = await node.connect(persistent('local'));
  await wire.publish('local', 'own');
  await publish('local', 'other');
  t.deepEqual(await wire.take(), ['local=other']);
});

test('properties are forwarded unchanged [MQTT-3.3.2-4] [MQTT-3.3.2-15] to [MQTT-3.3.2-20]', async (t) => {
  const wire = await node.subscriber('properties');
  const userProperties = { b: ['1', '2'], 'mqtt.retain': '1', '\uFEFFa': '' };
  const properties = {
    payloadFormatIndicator: true,
    contentType: 'text/plain',
    responseTopic: 'r',
    correlationData: Buffer.of(0, 255),
    userProperties,
  };
  await publish('properties', 'é', { properties });
  t.like((await wire.next('publish')).properties, properties);
  t.is(await wire.publish('properties', Buffer.of(255), { properties }), 0x99);
});

test('queued and retained messages expire, and the interval shrinks [MQTT-3.3.2-5] [MQTT-3.3.2-6]', async (t) => {
  await (await node.subscriber('ttl/+', persistent('ttl'))).disconnect();
  for (const seconds of [1, 600])
    await publish(`ttl/${seconds}`, 'x', { retain: true, properties: { messageExpiryInterval: seconds } });
  await sleep(1_100);
  for (const wire of [await node.connect(persistent('ttl')), await node.subscriber('ttl/+')]) {
    const { topic, properties } = await wire.next('publish');
    t.is(topic, 'ttl/600');
    t.true(Number(properties?.messageExpiryInterval) < 600);
  }
});

for (const qos of [1, 2] as const)
  test(`a sent message of QoS ${qos} is resent after its expiry, and an unsent one is not [MQTT-4.3.3-7]`, async (t) => {
    const name = `begun-${qos}`;
    const options = persistent(name, { receiveMaximum: 1 });
    const first = await node.subscriber(name, options, { qos });
    const publisher = await node.connect();
    const properties = { messageExpiryInterval: 5 };
    for (const payload of ['sent', 'unsent']) await publisher.publish(name, payload, { qos, properties });
    await publisher.publish(name, 'lasting');
    const { messageId } = await first.next('publish');
    first.socket.destroy();
    await sleep(5_100);
    const second = await node.connect(options);
    const resent = await second.next('publish');
    t.like(resent, { payload: Buffer.from('sent'), messageId, dup: true, properties: { messageExpiryInterval: 0 } });
    second.ack(qos === 1 ? 'puback' : 'pubrec', resent);
    if (qos === 2) second.ack('pubcomp', await second.next('pubrel'));
    t.deepEqual(await second.take(), [`${name}=lasting`]);
  });

test('a shared message returns to its session with DUP and its id, and is new to another [MQTT-3.3.1-1]', async (t) => {
  const filter = '$share/workers/repeats';
  const first = await node.subscriber(filter, persistent('repeats'));
  await publish('repeats', 'done');
  await first.take();
  await publish('repeats', 'job');
  const { messageId, dup } = await first.next('publish');
  t.false(dup);
  for (let count = 0; count < 2; count++)
    t.like(await (await node.connect(persistent('repeats'))).next('publish'), { messageId, dup: true });

  const failing = await node.subscriber('$share/workers/moves');
  await publish('moves', 'job');
  await failing.next('publish');
  const other = await node.subscriber('$share/workers/moves');
  failing.socket.destroy();
  t.like(await other.next('publish'), { topic: 'moves', dup: false });
});

test('topic aliases work in both directions, up to the maximum [MQTT-3.3.2-11] [MQTT-3.3.2-12]', async (t) => {
  const subscriber = await node.subscriber('alias/+', { properties: { topicAliasMaximum: 1 } });
  const wire = await node.connect();
  for (const [topic, alias] of [
    ['alias/a', 1],
    ['', 1],
    ['alias/b', undefined],
  ] as const) {
    await wire.publish(topic, '', { properties: { topicAlias: 9 } });
    const packet = await subscriber.next('publish');
    t.deepEqual([packet.topic, packet.properties?.topicAlias], [topic, alias]);
  }
});

test('a packet above the client limit is skipped, or loses its Reason String [MQTT-3.1.2-25] [MQTT-3.4.2-2]', async (t) => {
  const wire = await node.subscriber('size', { properties: { maximumPacketSize: 20, receiveMaximum: 1 } });
  for (const length of [9, 8]) await publish('size', 'x'.repeat(length + 1));
  t.deepEqual(await wire.take(), [`size=${'x'.repeat(9)}`]);
  wire.send(wire.message('$SYS/a', ''));
  t.like(await wire.next('puback'), { reasonCode: 0x87, properties: undefined });
});

test('a shared subscription deals messages out, skips retained ones and survives a lost member [MQTT-4.8.2-3]', async (t) => {
  await publish('jobs', 'retained', { retain: true });
  const options = { properties: { receiveMaximum: 1 } };
  const [a, b] = [await node.subscriber('$share/g/jobs', options), await node.subscriber('$share/g/jobs', options)];
  const other = await node.subscriber('$queue/jobs', {}, { qos: 0 });
  for (const payload of ['1', '2']) await publish('jobs', payload);
  const lost = `jobs=${(await a.next('publish')).payload}`;
  t.deepEqual([lost, ...(await b.take())].sort(), await other.take(2));
  a.socket.destroy();
  t.deepEqual(await b.take(), [lost]);
});

test('a shared subscription queues for offline members, and ends with the last one', async (t) => {
  await (await node.subscriber('$share/g/later', persistent('member'))).disconnect();
  await publish('later', 'kept');
  const wire = await node.connect(persistent('member'));
  t.deepEqual(await wire.take(), ['later=kept']);
  await wire.unsubscribe('$share/g/later');
  await publish('later', 'dropped');
  t.is(await wire.subscribe('$share/g/later', { qos: 2 }), 1);
  await publish('later', 'new', { qos: 0 });
  t.deepEqual(await wire.take(), ['later=new']);
});
