/**
 * Marks, move throttles and set-aside files keep being read. A failure here means a breaking change: fix the code
 * instead of recording the folder again.
 */

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { restoreFolder } from '../../support/compatibility/fixtures.ts';
import { ADMIN, startOneNodeCluster } from '../../support/compatibility/format-2.ts';
import { callboard } from '../../support/node.ts';
import { readTexts } from '../../support/plugins.ts';

test('a recorded folder reveals a lost partition, and keeps its throttles and set-aside records', async (t) => {
  const data = restoreFolder('marks');
  rmSync(join(data, 'partitions/65'), { recursive: true });
  const cluster = await startOneNodeCluster(data);
  t.teardown(() => cluster.stop().finally(() => rmSync(data, { recursive: true })));
  await using client = await cluster.connect();
  t.deepEqual((await client.admin().describeCluster()).throttles, [
    { send: 5_000, receive: 5_000 },
    { node: 1, send: 0, receive: 0 },
  ]);
  await client.admin().describeTopic('doomed');
  const env = { CALLBOARD_USER: ADMIN.user, CALLBOARD_PASSWORD: ADMIN.password };
  t.like(await callboard(['cluster', 'salvage', '--data', data, '--yes'], { server: cluster.node.server, env }), {
    code: 0,
  });
  t.deepEqual(await readTexts(client, 'orders', 2), ['kept', 'set aside']);
  // An empty replica stops while it is unused, and reports the loss again each time that it is opened.
  t.deepEqual(
    [...new Set(cluster.node.log.match(/"partition":\d+(?=.*has lost stored records)/g))],
    ['"partition":65'],
  );
});
