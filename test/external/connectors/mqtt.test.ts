/** The MQTT bridge against Mosquitto, and between two nodes. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import test, { type ExecutionContext } from 'ava';
import { generate, type IConnectPacket, parser } from 'mqtt-packet';
import { Echoes } from '../../../src/connectors/kinds/mqtt/loops.ts';
import { mapName } from '../../../src/connectors/kinds/mqtt/options.ts';
import { withoutOverlaps } from '../../../src/connectors/kinds/mqtt/overlaps.ts';
import { PublishReader } from '../../../src/connectors/kinds/mqtt/publish-reader.ts';
import { filterMatches } from '../../../src/model/mqtt/topics.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { startConnectors } from '../../support/connectors/harness.ts';
import { bothWays, exchangeWithoutLoops, type Watcher } from '../../support/connectors/mqtt.ts';
import { folderFor, readUntil, startMosquitto, watch } from '../../support/connectors/peers.ts';
import { LONG } from '../../support/long.ts';
import { needs } from '../../support/optional.ts';
import { read } from '../../support/plugins.ts';
import { until } from '../../support/until.ts';

async function startBridged(t: ExecutionContext, connectors: Record<string, object>, given?: number) {
  const port = given ?? (await freePorts());
  const { client } = await startConnectors(t, connectors, { 'mqtt.port': port });
  return { port, client };
}

test('a prefix is replaced as whole levels, and a wildcard leaves out names with a dollar sign', (t) => {
  t.is(mapName('site/a/b', 'site', 'edge/1/', ['a/+']), 'edge/1/a/b');
  for (const name of ['sites/a/b', 'site/b/b', 'site']) t.is(mapName(name, 'site', 'edge', ['a/+']), null);
  t.is(mapName('$SYS/x', '', 'edge', ['#']), null);
});

test('an announced message accounts for one echo, also if it is sent again, and only for a minute', (t) => {
  const echoes = new Echoes();
  for (const id of ['a', 'a', 'b']) echoes.expect([[id, 'digest']], 0);
  t.deepEqual(
    [1, 2, 3].map(() => echoes.take('digest', 1)),
    [true, true, false],
  );
  echoes.expect([['c', 'digest']], 0);
  t.false(echoes.take('digest', 61_000));
});

test('merged filters match every name of the given ones, once', (t) => {
  const pathsOf = (levels: string[]) => levels.flatMap((one) => [one, ...levels.map((other) => `${one}/${other}`)]);
  const filters = pathsOf(['a', '$b', '+', '#']).filter((filter) => !filter.startsWith('#/'));
  const names = [...pathsOf(['a', '$b', 'c']), 'a/a/a'];
  const wrong = filters
    .flatMap((a) => filters.flatMap((b) => filters.map((c) => [a, b, c])))
    .find((given) => {
      const merged = withoutOverlaps(given);
      return names.some(
        (name) =>
          given.some((one) => filterMatches(one, name)) &&
          merged.filter((one) => filterMatches(one, name)).length !== 1,
      );
    });
  t.is(wrong, undefined);
  t.deepEqual(withoutOverlaps(['a/#', 'b/+', 'a/+/c']), ['a/#', 'b/+']);
});

test('packets are read alike wherever their bytes are split, and large ones are cut', async (t) => {
  let seed = 1;
  const below = (max: number): number => {
    seed = (seed * 48_271) % 2_147_483_647;
    return seed % max;
  };
  for (let run = 0; run < 100; run++) {
    const messages = Array.from({ length: 6 }, () => {
      const head = { cmd: 'publish', topic: 't'.repeat(1 + below(200)), qos: below(3), messageId: 7, payload: '' };
      const pairs = Array.from({ length: 1 + below(4) }, () => [`${below(3)}`, 'é'.repeat(below(3))] as const);
      const properties = {
        contentType: 'a',
        messageExpiryInterval: 38,
        subscriptionIdentifier: 300,
        userProperties: pairs.map((pair) => Object.fromEntries([pair])),
      };
      const payload = Buffer.alloc([0, 100, 2_000, 70_000][below(4)] as number);
      const [whole, cut] = [{ ...head, properties, payload }, head].map((packet) =>
        generate(packet as never, { protocolVersion: 5 }),
      ) as [Buffer, Buffer];
      return payload.length > 1_000 ? { whole, passed: cut, pairs: [] } : { whole, passed: whole, pairs };
    });
    const reader = new PublishReader(5, 1_000);
    for (let rest = Buffer.concat(messages.map(({ whole }) => whole)); rest.length > 0; ) {
      const size = 1 + below(4 ** below(9));
      reader.write(rest.subarray(0, size));
      rest = rest.subarray(size);
    }
    t.true(Buffer.concat(await reader.end().toArray()).equals(Buffer.concat(messages.map(({ passed }) => passed))));
    t.deepEqual(
      reader.details.map(({ userProperties }) => userProperties),
      messages.map(({ pairs }) => pairs),
    );
  }
});

needs('mosquitto').serial(
  'a message returns to its broker only under another name, with its User Properties in order',
  async (t) => {
    const mosquitto = await startMosquitto(t);
    const url = `mqtt://127.0.0.1:${mosquitto.port}`;
    const there = await watch(t, mosquitto.port, 'alarms');
    const pairs = [
      ['b', '1'],
      ['10', 'x'],
      ['a', ''],
      ['a', '2'],
      ['__proto__', 'p'],
      ['length', '3'],
      ['b', '3'],
    ];
    const userProperties = pairs.map((pair) => Object.fromEntries([pair])) as never;
    await there.client.publishAsync('s/a/temp', 'hot', { qos: 1, retain: true, properties: { userProperties } });
    const [site, other] = await Promise.all([
      startConnectors(t, {
        in: { from: { mqtt: { url, topics: ['s/a/+', 's/+/temp'] } }, to: { topic: 'raw' } },
        renamed: { from: { topic: 'raw' }, to: { mqtt: { url, name: 'alarms' } } },
        loop: { from: { topic: 'raw' }, to: { mqtt: { url, localPrefix: 'raw' } } },
      }),
      startConnectors(t, { in: { from: { mqtt: { url, topics: 'alarms' } }, to: { topic: 'seen' } } }),
    ]);
    const [seen] = await readUntil(other.client, 'seen', () => true);
    t.deepEqual(
      seen?.headers.slice(2, -1).map(({ key, value }) => [key, `${value}`]),
      pairs,
    );
    const via = `${seen?.header('callboard-via')}`.split(' ');
    t.is(new Set(via).size, via.length, 'two sites give one address different ids');

    for (const size of LONG ? [9e6, 16e6, 16e6, 16e6, 200e6] : [9e6, 17e6])
      await there.client.publishAsync('s/a/firmware', Buffer.alloc(size), { qos: size > 16e6 ? 0 : 1 });
    await there.client.publishAsync('s/a/temp', 'last', { qos: 1 });
    t.deepEqual(await there.seen('alarms last'), ['alarms hot', 'alarms last']);
    t.like(await site.status('in', ({ written }) => written >= 2), {
      written: 2,
      deadLetters: LONG ? 5 : 2,
      nodes: [{ restarts: 0 }],
    });
    t.like(await site.status('loop', ({ filtered }) => filtered === 2), { written: 0 });
  },
);

for (const version of ['5', '3.1.1']) {
  needs('mosquitto').serial(
    `MQTT ${version} bridges the same names both ways without loops, and buffers`,
    async (t) => {
      const mosquitto = await startMosquitto(t);
      const there = await watch(t, mosquitto.port, '#', {
        clean: false,
        clientId: 'watcher',
        properties: { sessionExpiryInterval: 600 },
      });
      await there.client.publishAsync('state/old', 'before', { qos: 1, retain: true });
      const { port } = await startBridged(t, bothWays(mosquitto.port, { version }));
      const here = await watch(t, port);
      await here.seen('state/old before');
      await exchangeWithoutLoops(t, here, there);

      for (const [from, to, name] of [
        [here, there, 'up'],
        [there, here, 'down'],
      ] as const) {
        for (const qos of [0, 1, 2] as const) await from.client.publishAsync(`qos/${name}`, `${qos}`, { qos });
        await from.client.publishAsync(`state/${name}`, 'kept', { qos: 1, retain: true });
        await from.client.publishAsync(`state/gone-${name}`, 'x', { qos: 1, retain: true });
        await from.client.publishAsync(`state/gone-${name}`, '', { qos: 1, retain: true });
        for (const line of [`state/gone-${name} `, `qos/${name} 0`, `qos/${name} 2`]) await to.seen(line);
        const received = to.packets.filter(({ topic }) => topic === `qos/${name}`);
        t.deepEqual(received.map(({ qos, payload }) => `${payload} ${qos}`).sort(), ['0 0', '1 1', '2 2']);
      }
      for (const side of [port, mosquitto.port]) {
        const late = await watch(t, side, 'state/#');
        await late.client.publishAsync('state/~', `${side}`, { qos: 2 });
        await late.seen(`state/~ ${side}`);
        const retained = late.packets.filter(({ retain }) => retain).map(({ topic }) => topic);
        t.deepEqual(retained.sort(), ['state/down', 'state/old', 'state/up']);
      }

      await mosquitto.stop('SIGTERM');
      const buffered = Array.from({ length: 300 }, (_, index) => `buffered ${index}`);
      await Promise.all(buffered.map((_, index) => here.client.publishAsync('buffered', `${index}`, { qos: 1 })));
      await mosquitto.start();
      await there.seen('buffered 299');
      t.deepEqual(
        there.lines().filter((line) => line.startsWith('buffered')),
        buffered,
      );
      await there.client.publishAsync('back', 'again', { qos: 1 });
      await here.seen('back again');
      t.is(here.lines().filter((line) => line === 'state/old before').length, 1);
    },
  );
}

needs('mosquitto', 'openssl').serial(
  'names are mapped and properties kept over TLS, and refusals become dead letters',
  async (t) => {
    const folder = folderFor(t);
    const [cert, key, passwords, acl] = ['cert', 'key', 'passwords', 'acl'].map((name) => join(folder, name)) as [
      string,
      string,
      string,
      string,
    ];
    const request = 'req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1'.split(' ');
    execFileSync('openssl', [...request, '-out', cert, '-keyout', key], { stdio: 'ignore' });
    execFileSync('mosquitto_passwd', ['-b', '-c', passwords, 'edge', 'p@ss:word']);
    writeFileSync(acl, 'topic #\nuser edge\ntopic deny plant/7/secret\ntopic plant/7/#\n');
    const secure = await freePorts();
    const mosquitto = await startMosquitto(
      t,
      `password_file ${passwords}`,
      `acl_file ${acl}`,
      'max_packet_size 10000',
      'message_size_limit 1000',
      `listener ${secure} 127.0.0.1`,
      `certfile ${cert}`,
      `keyfile ${key}`,
    );
    const options = { url: `mqtts://127.0.0.1:${secure}`, username: 'edge', password: 'p@ss:word', caFile: cert };
    const there = await watch(t, mosquitto.port);
    await there.client.publishAsync('plant/7/ready', 'yes', { qos: 1, retain: true });
    const { port, client } = await startBridged(
      t,
      bothWays(0, { ...options, localPrefix: 'site/', remotePrefix: 'plant/7' }),
    );
    const here = await watch(t, port);
    await here.seen('site/ready yes');
    const properties = {
      ...{ contentType: 'text/plain', responseTopic: 'replies', correlationData: Buffer.of(0, 255) },
      ...{ payloadFormatIndicator: true, userProperties: { a: ['1', '2'], 'content-type': 'mine' } },
    };
    for (const [name, payload] of [
      ['other', 'stays'],
      ['site/secret', 'denied'],
      ['site/large', 'x'.repeat(20_000)],
      ['site/medium', 'x'.repeat(2_000)],
    ] as const)
      await here.client.publishAsync(name, payload, { qos: 1 });
    await here.client.publishAsync('site/up', 'a', {
      qos: 1,
      properties: { ...properties, messageExpiryInterval: 600 },
    });
    await there.client.publishAsync('plant/7/down', 'b', {
      qos: 1,
      properties: { ...properties, messageExpiryInterval: 600 },
    });
    for (const [side, line] of [
      [there, 'plant/7/up a'],
      [here, 'site/down b'],
    ] as const) {
      const index = (await side.seen(line)).indexOf(line);
      const { messageExpiryInterval, userProperties, ...others } = side.packets[index]?.properties ?? {};
      const { 'callboard-via': _, ...own } = userProperties ?? {};
      t.deepEqual({ ...others, userProperties: own }, properties);
      t.true(Number(messageExpiryInterval) <= 600);
    }
    t.deepEqual([...new Set(there.lines())].sort(), ['plant/7/down b', 'plant/7/ready yes', 'plant/7/up a']);
    const dead = await readUntil(client, 'dead', ({ length }) => length === 3);
    t.deepEqual(
      dead.map(({ key }) => String(key)),
      ['site/secret', 'site/large', 'site/medium'],
    );
    t.regex(`${dead[0]?.header('dlq.error')}`, /Not authorized/);
  },
);

needs('mosquitto').serial(
  'an incoming bridge has a session without expiry, and leaves a message there that it cannot store',
  async (t) => {
    const mosquitto = await startMosquitto(t);
    const there = await watch(t, mosquitto.port, 'none');
    const expiries: unknown[] = [];
    const proxy = createServer((socket) => {
      const packets = parser({ protocolVersion: 5 });
      packets.once('packet', (packet) => expiries.push((packet as IConnectPacket).properties?.sessionExpiryInterval));
      socket.once('data', (bytes: Buffer) => packets.parse(bytes));
      pipeline(socket, connect(mosquitto.port, '127.0.0.1'), socket, () => {});
    }).listen(0, '127.0.0.1');
    t.teardown(() => void proxy.close());
    await once(proxy, 'listening');
    const url = `mqtt://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    const { admin, client, status } = await startConnectors(t, {
      in: { from: { mqtt: { url, topics: 's/#' } }, to: { topic: 'raw' } },
    });
    await status('in', ({ state }) => state === 'running');
    await until(async () => {
      await there.client.publishAsync('s/ready', '', { qos: 1 });
      return (await status('in')).written > 0;
    });
    t.deepEqual(expiries, [0xffff_ffff]);

    for (const size of [9e6, 17e6]) await there.client.publishAsync('s/large', Buffer.alloc(size), { qos: 1 });
    await status('in', (now) => JSON.stringify(now).includes('s/large is too large'));
    await there.client.publishAsync('s/last', 'last', { qos: 1 });
    t.is((await read(client, 'plugin.connector-in.dlq', 1))[0]?.value?.length, 9e6);
    await admin.alterTopic('raw', { settings: { batchBytesMax: 18e6 } });
    await admin.pauseConnector('in');
    await admin.resumeConnector('in');
    const stored = await readUntil(client, 'raw', (all) => all.at(-1)?.text() === 'last');
    t.deepEqual(stored.map(({ value }) => value?.length).filter(Boolean), [17e6, 4]);
  },
);

for (const [direction, version] of [
  ['up', '3.1.1'],
  ['down', '5'],
] as const)
  test.serial(`two nodes that each have a bridge ${direction} to the other exchange each message once`, async (t) => {
    const first = await freePorts(2);
    const ports = [first, first + 1];
    await Promise.all(
      ports.map((port, index) =>
        startBridged(t, { [direction]: bothWays(ports[1 - index] as number, { version })[direction] }, port),
      ),
    );
    const [here, there] = (await Promise.all(ports.map((port) => watch(t, port)))) as [Watcher, Watcher];
    for (const [from, to, name] of [
      [here, there, 'a'],
      [there, here, 'b'],
    ] as const) {
      await from.client.publishAsync(name, 'ready', { qos: 1, retain: true });
      await to.seen(`${name} ready`);
    }
    await exchangeWithoutLoops(t, here, there);
  });

needs('mosquitto')(
  'a bridge tries each URL, retains without any local client, and warns of a lost session',
  async (t) => {
    const remote = await startMosquitto(t, 'persistence false');
    const there = await watch(t, remote.port);
    await there.client.publishAsync('lamps/1', 'on', { qos: 1, retain: true });
    const url = [await freePorts(), remote.port].map((port) => `mqtt://127.0.0.1:${port}`);
    const { client, status } = await startConnectors(
      t,
      { down: { from: { mqtt: { url } }, backoff: '100ms' } },
      { 'mqtt.port': await freePorts() },
    );
    const retained = () => client.call({ call: 'mqttRetained', filter: '#', after: '', limit: 10 });
    t.like(await until(retained, { accept: ({ total }) => total > 0 }), { total: 1 });
    await remote.stop();
    await remote.start();
    await status('down', ({ lastError }) => lastError.includes("has lost the bridge's session"));
  },
);
