/** Containers and service managers send SIGTERM to npm, which must stop the node that it started. */
import { spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import test from 'ava';
import { shardsOr } from '../support/shards.ts';
import { takeSlots } from '../support/slots.ts';
import { root } from '../support/source.ts';

test('SIGTERM to npm stops the node cleanly', async (t) => {
  const data = await mkdtemp(join(tmpdir(), 'callboard-npm-'));
  t.teardown(() => rm(data, { recursive: true, force: true }));
  const ports = ['native', 'kafka', 'admin'].flatMap((name) => [`--${name}-port`, '0']);
  t.teardown(await takeSlots(1));
  const npm = spawn('npm', ['start', '--', '--data', data, `--shards=${shardsOr(1)}`, ...ports], {
    cwd: root,
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true,
  });
  // Kill the process group in case the node outlives npm.
  t.teardown(() => {
    if (npm.pid !== undefined && !npm.stderr.closed) process.kill(-npm.pid, 'SIGKILL');
  });
  const said = text(npm.stderr);
  for await (const line of createInterface(npm.stdout)) if (line.startsWith('Try in another terminal')) break;
  npm.kill('SIGTERM');
  // npm and the node share stderr, which closes once both have exited.
  const late = new Promise<string>((resolve) => setTimeout(resolve, 60_000, 'the node is still running').unref());
  t.regex(await Promise.race([said, late]), /Stopped\.\n$/);
});
