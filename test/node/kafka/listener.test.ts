/** Kafka listeners: ports, advertised addresses and bind errors. */
import { createServer } from 'node:net';
import { networkInterfaces } from 'node:os';
import test from 'ava';
import { describeCluster } from '../../../src/protocols/kafka/calls/describe-cluster.ts';
import { findCoordinator } from '../../../src/protocols/kafka/calls/find-coordinator.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { append, batch, fetched, newTopic } from '../../support/kafka/requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { freePort, TestNode } from '../../support/node.ts';
import { shardsOr } from '../../support/shards.ts';
import { startNode } from '../../support/start.ts';

// The node tries to reach these addresses, so they stay on loopback.
for (const [advertised, host, port] of [
  ['', '127.0.0.1', undefined],
  ['localhost', 'localhost', undefined],
  ['localhost:19092', 'localhost', 19_092],
  ['[::1]:19092', '::1', 19_092],
] as const)
  test(`kafka.advertised="${advertised}" sets the address in responses`, async (t) => {
    const node = await startNode({ engine: 'memory', 'kafka.advertised': advertised });
    const own = node.kafka?.port ?? 0;
    const wire = await Wire.connect(own);
    const place = { host, port: port ?? own };
    t.like((await wire.request(metadata, 12, { topics: [] }))?.brokers[0], place);
    t.like((await wire.request(describeCluster, 1, { includeClusterAuthorizedOperations: false }))?.brokers[0], place);
    t.like((await wire.request(findCoordinator, 4, { coordinatorKeys: ['g'] }))?.coordinators[0], {
      ...place,
      errorCode: 0,
    });
    wire.end();
    await node.stop();
  });

/** Wildcard addresses; `::` only if the machine has IPv6. */
const everywhere = Object.values(networkInterfaces()).some((all) => all?.some(({ family }) => family === 'IPv6'))
  ? ['0.0.0.0', '::']
  : ['0.0.0.0'];

for (const host of everywhere)
  test(`a listener on ${host} advertises the address that the client connected to`, async (t) => {
    const node = await startNode({ engine: 'memory', 'kafka.host': host, insecure: true });
    t.teardown(() => node.stop());
    for (const address of ['127.0.0.1', '127.0.0.2', ...(host === '::' ? ['::1'] : [])]) {
      const wire = await Wire.connect(node.kafka?.port ?? 0, address);
      const told = (await wire.request(metadata, 12, { topics: [] }))?.brokers[0];
      t.like(told, { host: address, port: node.kafka?.port });
      wire.end();
    }
  });

test('the outside listener advertises its own address and serves the same data', async (t) => {
  const outside = await freePort();
  const flags = ['--kafka-outside-port', `${outside}`, '--kafka-outside-advertised', 'localhost:19092'];
  const node = await TestNode.start({ shards: shardsOr(2), flags });
  t.teardown(() => node.dispose());
  const [inner, outer] = [await Wire.connect(node.kafkaPort), await Wire.connect(outside)];
  t.teardown(() => {
    for (const wire of [inner, outer]) wire.end();
  });
  const topic = await newTopic(inner);
  t.is((await append(inner, topic, batch()))?.errorCode, 0);
  t.is((await fetched(outer, topic, [{ partition: 0, fetchOffset: 0 }])).parts[0]?.highWatermark, 1);
  for (const [wire, host, port] of [
    [inner, '127.0.0.1', node.kafkaPort],
    [outer, 'localhost', 19_092],
  ] as const) {
    t.like((await wire.request(metadata, 12, { topics: [] }))?.brokers[0], { host, port });
    t.like((await wire.request(findCoordinator, 4, { coordinatorKeys: ['g'] }))?.coordinators[0], { host, port });
  }
});

test('kafka.enabled=false opens no Kafka port', async (t) => {
  const node = await startNode({ engine: 'memory', 'kafka.enabled': false });
  t.is(node.kafka, null);
  await node.stop();
});

test('only an unreachable advertised address logs a warning', async (t) => {
  const second = async (place: string): Promise<readonly string[]> => [
    ...['--kafka-outside-port', `${await freePort()}`],
    ...['--kafka-outside-advertised', place],
  ];
  for (const [advertised, warned, more] of [
    ['127.0.0.1:1', true, []],
    ['127.0.0.1', false, await second('127.0.0.1')],
    ['127.0.0.1', true, await second('127.0.0.1:1')],
  ] as const) {
    const node = await TestNode.start({ flags: ['--kafka-advertised', advertised, '--log-level', 'warn', ...more] });
    t.teardown(() => node.dispose());
    const tells = (): boolean => node.output.includes('cannot be reached from this host');
    for (let tries = 0; tries < 600 && tells() !== warned; tries++)
      await new Promise((later) => setTimeout(later, 100));
    if (!warned) await new Promise((later) => setTimeout(later, 500));
    t.is(tells(), warned, advertised);
  }
});

test('the error for a port in use names the setting', async (t) => {
  const other = createServer();
  await new Promise<void>((resolve) => other.listen(0, '127.0.0.1', resolve));
  const address = other.address();
  const port = address !== null && typeof address === 'object' ? address.port : 0;
  const error = await t.throwsAsync(startNode({ engine: 'memory', 'kafka.port': port }));
  t.regex(error?.message ?? '', /the port is in use.*kafka\.port.*kafka\.enabled/);
  await new Promise((resolve) => other.close(resolve));
});

test('the error for a non-local bind address names the setting', async (t) => {
  // 192.0.2.0/24 is reserved for documentation (RFC 5737).
  const settings = { engine: 'memory', 'native.host': '192.0.2.1', insecure: true } as const;
  const error = await t.throwsAsync(startNode(settings));
  t.regex(
    error?.message ?? '',
    /can't listen on 192\.0\.2\.1:\d+: .*\. Choose another native\.host or native\.port\.$/,
  );
});
