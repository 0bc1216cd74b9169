/** What `callboard cluster local` says about its nodes. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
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
