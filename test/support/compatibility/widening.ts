/** Adds partitions to the MQTT topic of a recorded folder while clients publish. */
import { rmSync } from 'node:fs';
import type { ExecutionContext } from 'ava';
import { Wire } from '../mqtt-wire.ts';
import { root } from '../source.ts';
import { until } from '../until.ts';
import { sessionOf } from './all-features/contents.ts';
import { type Layout, PASSWORD, startNodes } from './all-features/nodes.ts';
import { restoreFolder } from './fixtures.ts';

const PUBLISHERS = 12;

export async function widen(t: ExecutionContext, layout: Layout, shards: number): Promise<void> {
  const folder = restoreFolder(`all-features-${layout}`);
  const nodes = await startNodes(root, layout, folder, () => ({ shards, plugins: '' }));
  t.teardown(async () => {
    await nodes.cluster.stop();
    rmSync(folder, { recursive: true });
  });
  await using client = await nodes.connect();
  const admin = client.admin();
  const ports = nodes.cluster.nodes.map(({ settings }) => settings['mqtt.port'] as number);
  const login = { username: 'app', password: Buffer.from(PASSWORD) };
  const open = (index: number, options = {}) =>
    until(() => Wire.connect(ports[index % ports.length] as number, { ...login, ...options }), {
      accept: ({ connack }) => connack.reasonCode === 0,
      retryErrors: true,
    });
  const publishers: Wire[] = [];
  while (publishers.length < PUBLISHERS)
    publishers.push(await open(publishers.length, { clientId: `p${publishers.length}` }));
  t.is((await admin.describeTopic('mqtt')).partitions.length, 1);

  const expected = ['home/hall=21', 'home/door=open'];
  const publishInTurn = async (): Promise<void> => {
    for (const publisher of publishers) {
      t.is(await publisher.publish('home/relay', String(expected.length)), 0);
      expected.push(`home/relay=${expected.length}`);
    }
  };
  await publishInTurn();
  await Promise.all([publishInTurn(), admin.alterTopic('mqtt', { partitions: ports.length * shards })]);
  await publishInTurn();

  t.deepEqual(await (await open(0, sessionOf('offline'))).take(expected.length), expected);
  const reader = await open(1);
  await reader.subscribe('home/hall');
  t.deepEqual(await reader.take(), ['home/hall=21']);
  const { partitions } = await admin.describeTopic('mqtt');
  t.true(partitions.every((partition) => 'end' in partition && partition.end > 0));
}
