/** The exit status of `callboard start` when a real node cannot flush a partition during shutdown. */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { DiskFaultInjector } from '../../support/crashes/failing-disk.ts';
import { runNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

test('a stop that cannot flush a partition exits with status 1 and names it', async (t) => {
  const data = await mkdtemp(join(tmpdir(), 'callboard-stop-'));
  t.teardown(() => rm(data, { recursive: true, force: true }));
  const disk = new DiskFaultInjector();
  const listeners = { 'native.port': 0, 'kafka.enabled': false, 'admin.port': 0 };
  const flags = { ...listeners, data, shards: 1, 'log.level': 'error' };
  const { settings } = resolveSettings({ flags, machine: thisMachine() });
  const node = await runNode(settings, {
    shardUrl: new URL('../../support/crashes/failing-shard.ts', import.meta.url).href,
  });
  const console = testConsole();
  const status = cli(['start'], testDependencies(node), console);

  const client = await connect({ server: node.native });
  await client.admin().createTopic('orders', { partitions: 1 });
  await client.producer().send({ topic: 'orders', value: 'acknowledged' });
  await client.close();
  await until(() => console.out() !== '');

  disk.fail('sync');
  console.interrupt();
  t.is(await status, 1);
  t.regex(console.err(), /failed to flush .*partitions\/64/);
});
