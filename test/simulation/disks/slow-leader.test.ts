/** Leaders leave a disk that is far slower than the others. */
import test from 'ava';
import type { SlowDevice } from './device.ts';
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
