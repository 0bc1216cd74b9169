/** Leaders leave a disk that is far slower than the others. */

import test from 'ava';
import type { SlowDevice } from './device.ts';
import { mqttPair } from './mqtt-operations.ts';
import { Site } from './site.ts';

test('a node hands over while only its disk is slow, and no node does while all are', async (t) => {
  const site = new Site({}, { nodes: 3 });
  const leaders = () =>
    [...new Set([...site.cluster.state.groups.values()].map(({ leader }) => +(leader ?? 0)))].sort();
  const impairments = () => site.cluster.nodes.map(({ id }) => site.cluster.state.nodes.get(id)?.impaired);
  for (const ms of [60, 800]) {
    site.diskMs = ms;
    await site.sleep(15_000);
    t.deepEqual(impairments(), [undefined, undefined, undefined]);
  }
  site.diskMs = 2;
  (site.devices[1] as SlowDevice).delayMs = 60;
  await site.sleep(18_000);
  t.deepEqual(impairments(), [undefined, 'disk-slow', undefined]);
  t.deepEqual(leaders(), [1, 3]);
});

test('a pause of all disks moves no leader, unless one disk stays paused', async (t) => {
  const site = new Site({}, { nodes: 3 });
  const { cluster } = site;
  const terms = () => [...cluster.state.groups.values()].map(({ leader, epoch }) => [leader, epoch]);
  const pause = async (...durations: number[]) => {
    for (const [index, { name }] of cluster.nodes.entries()) {
      const endsAt = site.now + (durations[index] as number);
      const effect = { kind: 'hang', lasts: () => site.now < endsAt } as const;
      cluster.world.disk(name).faults.add({ operations: ['write', 'sync'], effect });
    }
    await site.sleep(16_130);
  };
  const { publisher, topic } = await site.finish(mqttPair(site, true));
  const before = terms();
  for (const durations of [
    [8_000, 8_400, 8_900],
    [5_700, 5_000, 5_000],
  ]) {
    publisher.publish(topic, 1);
    await pause(...durations);
    t.deepEqual(terms(), before);
  }
  await pause(5_000, 5_000, 60_000);
  t.is(cluster.state.members[2]?.impaired, 'disk-stalled');
});
