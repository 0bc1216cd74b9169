/** Retained values while the nodes of a cluster stop or are drained. */
import test from 'ava';
import { connect as connectNative } from '../../../../src/client/index.ts';
import { Wire } from '../../../support/mqtt-wire.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

test.serial('unsaved retained values survive the shutdown and the drain of any node', async (t) => {
  const cluster = await startCluster({
    settings: { 'mqtt.port': 0, 'mqtt.qos0': 'memory' },
  });
  t.teardown(() => cluster.stop());
  const open = (id: number): Promise<Wire> => Wire.connect(cluster.node((id % 3) + 1).settings['mqtt.port'] as number);
  const survives = async (id: number, how: string, handOver: () => Promise<unknown>): Promise<void> => {
    const name = `${how}/${id}`;
    const wire = await open(id);
    await wire.publish(name, 'old', { retain: true });
    await wire.publish(name, 'new', { qos: 0, retain: true });
    await wire.expectNothing();
    await handOver();
    const hasNewValue = until(`${name} has its new value`, async () => {
      const reader = await open(id);
      await reader.subscribe(name);
      const [value] = await reader.take();
      await reader.disconnect();
      return value === `${name}=new`;
    });
    await t.notThrowsAsync(hasNewValue);
  };
  const client = await connectNative({ server: cluster.servers.join() });
  t.teardown(() => client.close());
  for (const id of [1, 2, 3]) {
    await survives(id, 'drain', async () => {
      await client.admin().drainNode(id);
      await until(`node ${id} leads nothing`, async () =>
        (await client.admin().describeCluster()).groups.every(({ leader }) => leader !== id),
      );
    });
    await client.admin().drainNode(id, { cancel: true });
  }
  for (const id of [1, 2, 3]) {
    await survives(id, 'stop', () => cluster.node(id).stop());
    await cluster.heal();
  }
});
