/** A cluster's life: from a standalone folder of release 0.1.0 through a rolling restart to a lost quorum. */

import { execFile } from 'node:child_process';
import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { restoreFolder } from '../../support/compatibility/fixtures.ts';
import { sized } from '../../support/long.ts';
import { BIN } from '../../support/node.ts';
import { startCluster, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const cli = async (...args: string[]) => (await promisify(execFile)(process.execPath, [BIN, ...args])).stdout;
const KEEP = { 'topics.retentionMs': -1, 'groups.offsetRetentionMs': 1e15 };
const STANDALONE = { engine: 'memory', ...KEEP } as const;

/** The messages of the recorded topics and the offsets of a recorded group. */
async function contents(server: string) {
  const messages = await cli(
    'sub',
    'orders',
    'compacted',
    '--from=beginning',
    '--exit-at-end',
    '--json',
    '--server',
    server,
  );
  await using client = await connect({ server });
  const { partitions } = await client.admin().describeGroup('billing');
  return { messages: messages.trim().split('\n').sort(), offsets: partitions.map(({ committed }) => committed) };
}

test('a standalone folder becomes a cluster whose data outlives that folder and the quorum', async (t) => {
  const [data, copy] = [restoreFolder(), restoreFolder()];
  for (const folder of [data, copy]) t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const standalone = await startNode({ ...STANDALONE, data: copy });
  const expected = await contents(`127.0.0.1:${standalone.native.port}`).finally(standalone.stop);
  t.true(expected.messages.length > 2 && expected.offsets.length > 0);

  const cluster = await startCluster({ settings: (node) => (node === 1 ? { ...KEEP, data } : KEEP) });
  t.teardown(() => cluster.stop());
  await using client = await connect({ servers: cluster.servers });
  const admin = client.admin();
  const untilGroups = async (holds: (health: string[], moves: number) => boolean) => {
    for (; ; await sleep(250)) {
      const { groups, moves } = await admin.describeCluster();
      if (
        holds(
          groups.map(({ health }) => health),
          moves.length,
        )
      )
        return;
    }
  };
  const untilReplicated = () =>
    untilGroups((health, moves) => moves === 0 && health.every((each) => each === 'healthy'));
  await until('three replicas', async () =>
    (await admin.describeCluster()).groups.every(
      ({ replicas, partitions }) => replicas.length === 3 || partitions === 0,
    ),
  );
  await untilReplicated();

  for (const node of cluster.nodes.slice(0, sized(1, 3))) {
    await node.stop();
    await cluster.restart(node.id);
    await untilReplicated();
  }
  for (const node of cluster.nodes) t.notRegex(node.log, /"level":"error"/);

  await Promise.all(cluster.nodes.map((node) => node.kill()));
  await t.throwsAsync(startNode({ ...STANDALONE, data }), { message: /belongs to a cluster node/ });
  const survivor = cluster.node(3);
  const stdout = await cli('cluster', 'recover', '--data', survivor.settings.data as string, '--yes');
  t.regex(stdout, /Other survivors keep their data folders/);
  await cluster.restart(3);
  await until(async () => (await admin.describeCluster()).nodes.filter(({ alive }) => alive).length <= 1);
  await cli('cluster', 'recover', '--group=all', '--yes', '--server', survivor.server);
  t.deepEqual(await contents(survivor.server), expected);

  await Promise.all([cluster.node(1).wipe(), cluster.node(2).wipe()]);
  await cluster.restart(1, 2);
  await untilReplicated();
  await survivor.stop();
  t.deepEqual(await contents(cluster.node(1).server), expected);
  await t.notThrowsAsync(cli('log', 'verify', survivor.settings.data as string));
});
