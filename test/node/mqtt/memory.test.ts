/** `mqtt.qos0: memory`, and presence events, which take the same relay. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { persistent, startMqttNode, type Wire } from '../../support/mqtt-wire.ts';
import { shardsOr } from '../../support/shards.ts';

const node = await startMqttNode({
  shards: shardsOr(2),
  'mqtt.qos0': 'memory',
  'mqtt.eventsTopic': 'presence',
  'mqtt.queuedMessagesMax': 50,
  'mqtt.sysIntervalMs': 200,
});
const client = await connect({ server: node.server });
test.after.always(async () => {
  await client.close();
  await node.stop();
});

const QOS0 = { qos: 0 } as const;
const range = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

/** The values of a topic's records, up to the one that `isLast` accepts. */
async function read(topic: string, isLast: (value: string) => boolean): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of client.reader({ topic, from: 'begin' })) {
    values.push(Buffer.from(value ?? []).toString());
    if (isLast(values.at(-1) as string)) break;
  }
  return values;
}

test.serial('QoS 0 reaches every kind of subscriber in order, from its SUBACK on, and is not stored', async (t) => {
  const publisher = await node.connect();
  // This tells the relay that no coordinator has a subscription.
  await publisher.publish('live/0', 'unheard', QOS0);
  await publisher.subscribe('live/#', { nl: true });
  const [old, modern] = [await node.subscriber('live/#', { protocolVersion: 4 }), await node.connect()];
  await modern.subscribe('live/+', { qos: 2 }, 7);
  const member = await node.subscriber('$share/g/live/#');
  const properties = { userProperties: { unit: 'C' } };
  publisher.send(
    ...range(40).map((index) =>
      publisher.message(`live/${index >> 3}`, String(index), { qos: 0, ...(index === 0 && { properties }) }),
    ),
  );
  const expected = range(40).map((index) => `live/${index >> 3}=${index}`);
  t.like(await modern.next('publish'), {
    qos: 0,
    properties: { subscriptionIdentifier: 7, userProperties: { unit: 'C' } },
  });
  t.deepEqual(await modern.take(39), expected.slice(1));
  for (const wire of [old, member]) t.deepEqual(await wire.take(40), expected);
  await publisher.expectNothing();
  await publisher.publish('stored', 'durable');
  t.deepEqual(await read('mqtt', (value) => value === 'durable'), ['durable']);
  for (const wire of [old, modern, member, publisher]) await wire.disconnect();
});

test.serial('the last retained value stays, whichever QoS set it', async (t) => {
  const publisher = await node.connect();
  const live = await node.subscriber('state/a');
  const set = (name: string, value: string, qos: number) =>
    publisher.message(`state/${name}`, value, { qos: qos as 0 | 1, retain: true });
  publisher.send(
    ...range(7).map((index) => set('a', String(index), index % 2)),
    ...[set('b', 'memory', 0), set('b', 'log', 1), set('c', 'log', 1), set('c', '', 0)],
    { cmd: 'pingreq' },
  );
  for (const _ of range(5)) await publisher.next('puback');
  await publisher.next('pingresp');
  t.deepEqual(
    await live.take(7),
    range(7).map((index) => `state/a=${index}`),
  );
  const current = async (): Promise<string[]> => {
    const wire = await node.subscriber('state/#');
    const values = await wire.take(2);
    await wire.expectNothing();
    return values.sort();
  };
  t.deepEqual(await current(), ['state/a=6', 'state/b=log']);
  await read('mqtt.retained', (value) => value === '6');
  t.deepEqual(await current(), ['state/a=6', 'state/b=log']);
});

test.serial('a client is followed from CONNECT to the reason of its end, under $SYS and in a topic', async (t) => {
  const watcher = await node.subscriber('$SYS/brokers/+/clients/a%2Fb/+');
  const next = async (): Promise<object> => {
    const { topic, payload } = await watcher.next('publish');
    return { kind: topic.split('/').at(-1), ...JSON.parse(String(payload)) };
  };
  const open = async (options = {}): Promise<Wire> =>
    node.connect({ ...persistent('a/b'), username: 'ann', keepalive: 60, ...options });
  const first = await open();
  t.like(await next(), {
    kind: 'connected',
    clientid: 'a/b',
    username: 'ann',
    ipaddress: '127.0.0.1',
    keepalive: 60,
    proto_ver: 5,
  });
  await first.subscribe('backlog', { nl: true });
  t.like(await next(), { kind: 'subscribed', topic: 'backlog', subopts: { qos: 1, nl: 1, is_new: true } });
  await first.publish('$SYS/forged', '');
  await first.disconnect();
  t.like(await next(), { kind: 'dropped', reason: 'publish_denied', topic: '$SYS/forged', count: 1 });
  t.like(await next(), { kind: 'disconnected', reason: 'normal' });

  const publisher = await node.connect();
  publisher.send(...range(51).map(() => publisher.message('backlog', '')));
  t.like(await next(), { kind: 'dropped', reason: 'queue_full', count: 1 });

  const endings: Record<string, (wire: Wire) => unknown> = {
    tcp_closed: ({ socket }) => socket.destroy(),
    protocol_error: (wire) => wire.send('2000'),
    discarded: () => open({ clean: true }),
  };
  for (const [reason, end] of Object.entries(endings)) {
    await end(await open({ clean: true }));
    t.like(await next(), { kind: 'connected', clean_start: true });
    t.like(await next(), { kind: 'disconnected', reason });
  }
  const stored = (await read('presence', (value) => value.includes('discarded'))).map((value) => JSON.parse(value));
  t.deepEqual(
    stored.filter(({ clientid }) => clientid === 'a/b').map(({ event, reason }) => reason ?? event),
    [
      'connected',
      'subscribed',
      'publish_denied',
      'normal',
      'queue_full',
      ...Object.keys(endings).flatMap((reason) => ['connected', reason]),
    ],
  );
});

test.serial('$SYS has the values that dashboards for Mosquitto read', async (t) => {
  const wire = await node.subscriber('$SYS/broker/#');
  const values = new Map<string, number>();
  while (!values.has('load/bytes/sent/15min')) {
    const { topic, payload } = await wire.next('publish');
    values.set(topic.slice('$SYS/broker/'.length), Number(payload));
  }
  for (const name of [
    'bytes/sent',
    'publish/bytes/received',
    'clients/maximum',
    'load/messages/received/1min',
    'messages/stored',
  ])
    t.true((values.get(name) as number) > 0, name);
});

test.serial('a retained value that is not saved yet survives a shutdown', async (t) => {
  const data = await mkdtemp(join(tmpdir(), 'callboard-mqtt-'));
  t.teardown(() => rm(data, { recursive: true }));
  const options = { data, 'mqtt.qos0': 'memory' } as const;
  const first = await startMqttNode(options);
  const publisher = await first.connect();
  await publisher.publish('lamp', 'on', { qos: 0, retain: true });
  await publisher.expectNothing();
  await first.stop();
  const second = await startMqttNode(options);
  t.teardown(() => second.stop());
  t.deepEqual(await (await second.subscriber('lamp')).take(), ['lamp=on']);
});
