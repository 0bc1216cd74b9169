/** What `callboard cluster local` says about its nodes. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import type { CommandContext } from '../../../src/cli/command.ts';
import { portsWith } from '../../../src/cli/commands/cluster-local.ts';
import type { StartFlags } from '../../../src/cli/dependencies.ts';
import { effectiveSettings, loadSettings } from '../../../src/settings/config.ts';
import { settingDescriptions } from '../../../src/settings/settings.ts';
import { BIN, freePort } from '../../support/node.ts';
import { takeSlots } from '../../support/slots.ts';
import { until } from '../../support/until.ts';

const FIRST_CLUSTER_PORT = 7626;

test('it prints the ports that the flags of its nodes choose, and no disabled listener', async (t) => {
  const data = mkdtempSync(join(tmpdir(), 'callboard-local-'));
  const [cluster, native, admin] = [await freePort(), await freePort(), await freePort()];
  const own = ['--nodes=1', `--data=${data}`, `--port-offset=${cluster - FIRST_CLUSTER_PORT}`];
  const flags = ['--kafka-enabled', 'false', `--native-port=${native}`, `--admin-port=${admin}`];
  let text = '';
  const release = await takeSlots(1);
  const child = spawn(process.execPath, [BIN, 'cluster', 'local', ...own, '--', ...flags]);
  const closed = once(child, 'close');
  t.teardown(async () => {
    child.kill();
    await closed.finally(release);
    rmSync(data, { recursive: true });
  });
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (text += chunk));
  await until(() => text.includes('cluster status') || child.exitCode !== null);
  t.regex(text, new RegExp(`native 127.0.0.1:${native}  http://127.0.0.1:${admin}\n`));
});

test('a further node moves the ports that it would share, and enables no other protocol', async (t) => {
  const settingsInForce = async ({ settings }: StartFlags) => effectiveSettings(await loadSettings(settings, {}));
  const context = { dependencies: { settings: settingDescriptions, settingsInForce } } as unknown as CommandContext;
  const ports = { native: 7825, cluster: 7826, kafka: 9094, admin: 7682 };
  const own = Object.entries(ports).map(([name, port]) => `--${name}-port=${port}`);
  const flags = [...own, '--rocketmq-grpc-port=8081', '--native-ws-port=8000'];
  const third = await portsWith(context, flags, { node: 3, ports });
  t.deepEqual(third.ports, ports);
  t.deepEqual(third.moved.sort(), [
    '--native-ws-port=8200',
    '--rocketmq-grpc-port=8281',
    '--rocketmq-port=10076',
    '--rocketmq-vip-port=10074',
  ]);
  t.deepEqual((await portsWith(context, own, { node: 3, ports })).moved, []);
});
