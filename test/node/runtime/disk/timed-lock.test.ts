/** The data directory's timed lock: excludes nodes on other mounts and hosts, and stops the writes of an owner that loses it. */

import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import test from 'ava';
import { openFolder } from '../../../../runtime/disk/data-directory.ts';
import { NodeDisk } from '../../../../runtime/disk/disk.ts';
import { FencedDisk } from '../../../../runtime/disk/fenced-disk.ts';
import { lockHolder } from '../../../../runtime/disk/lock.ts';
import { isTimedLockName } from '../../../../runtime/disk/timed-lock.ts';
import { deadlineAfter, WriteFence } from '../../../../runtime/disk/write-fence.ts';
import { NodeClock } from '../../../../runtime/platform/clock.ts';
import { NodeRandom } from '../../../../runtime/platform/random.ts';
import type { DiskFile, Done } from '../../../../runtime/ports.ts';
import { needs } from '../../../support/optional.ts';
import { startNode } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const FOREVER = deadlineAfter(Number.POSITIVE_INFINITY);
const OTHER_HOST = { host: 'other-host', mount: 'other-mount', pidNamespace: null };

const open = (folder: string, fence?: WriteFence) =>
  openFolder(folder, { nodeId: 1 }, { clock: new NodeClock(), random: new NodeRandom() }, fence);
const timedLockPath = (folder: string): string => join(folder, readdirSync(folder).find(isTimedLockName) as string);
const codeOf = (call: (done: Done) => void): Promise<string> =>
  new Promise((resolve) => call((error) => resolve(error?.code ?? 'ok')));

function temporary(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-lease-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Makes the owner look as it does through another mount: its socket is unreachable and its timed lock has these fields. */
function disguiseOwner(folder: string, fields: object): void {
  rmSync(join(folder, 'lock.1'));
  writeFileSync(join(folder, 'lock.1'), '');
  const path = timedLockPath(folder);
  writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), ...fields }));
}

async function fencedFile(t: ExecutionContext) {
  const folder = temporary(t);
  const fence = new WriteFence();
  fence.extend(FOREVER);
  const disk = new FencedDisk(new NodeDisk({ folder }), new WriteFence(fence.memory));
  const file = await new Promise<DiskFile>((resolve) =>
    disk.open('a', { mode: 'write' }, (_, opened) => resolve(opened as DiskFile)),
  );
  return { folder, fence, disk, file, contents: () => readFileSync(join(folder, 'a'), 'utf8') };
}

test('a second node is rejected while an owner on another host renews its timed lock', async (t) => {
  const folder = temporary(t);
  const owner = await open(folder);
  disguiseOwner(folder, OTHER_HOST);
  const before = readdirSync(folder);
  await t.throwsAsync(open(folder), { code: 'LOCKED', message: /in use by process \d+ on other-host/ });
  t.like(await lockHolder(folder), { pid: process.pid, host: 'other-host' });
  t.deepEqual(readdirSync(folder), before);
  await owner.release();
  t.false(readdirSync(folder).some(isTimedLockName));
});

test('a corrupt timed lock excludes others while it is renewed', async (t) => {
  const folder = temporary(t);
  const owner = await open(folder);
  disguiseOwner(folder, OTHER_HOST);
  for (const text of ['', 'null', '{"pid":-1}']) {
    writeFileSync(timedLockPath(folder), text);
    await t.throwsAsync(open(folder), { code: 'LOCKED', message: /unidentified/ });
  }
  await owner.release();
});

test('exactly one of several contenders takes over an abandoned timed lock', async (t) => {
  const folder = temporary(t);
  writeFileSync(join(folder, 'lock.1'), '');
  writeFileSync(join(folder, 'lease.aa'), JSON.stringify({ pid: 7, startedAt: '', ...OTHER_HOST }));
  const results = await Promise.allSettled([open(folder), open(folder), open(folder)]);
  const winners = results.filter((result) => result.status === 'fulfilled');
  t.is(winners.length, 1);
  t.false(existsSync(join(folder, 'lease.aa')));
  await winners[0]?.value.release();
});

needs('linux')('the timed lock of an owner that is known to be dead is not waited for', async (t) => {
  const exited = spawnSync('true').pid;
  for (const fields of [{}, { mount: 'other-mount', pid: exited }]) {
    const folder = temporary(t);
    const owner = await open(folder);
    disguiseOwner(folder, fields);
    // The timed lock is still being renewed, so watching it would report a holder.
    t.is(await lockHolder(folder), 'dead');
    await owner.release();
  }
});

test('losing the timed lock revokes the write fence', async (t) => {
  const folder = temporary(t);
  const fence = new WriteFence();
  const owner = await open(folder, fence);
  rmSync(timedLockPath(folder));
  await until(() => fence.state === 'revoked');
  t.regex((await owner.lost).message, /lost the lease/);
  await owner.release();
});

test('a node that loses its timed lock stops with an error', async (t) => {
  const folder = temporary(t);
  const node = await startNode({ engine: 'memory', data: folder, 'log.level': 'error' });
  rmSync(timedLockPath(folder));
  t.regex((await node.ended)?.message ?? '', /lost the lease/);
});

for (const clock of ['wall', 'monotonic']) {
  test(`writes pause when the timed lock expires by the ${clock} clock, and resume after a renewal`, async (t) => {
    const { fence, disk, file, contents } = await fencedFile(t);
    fence.extend({ ...FOREVER, [clock]: 0 });
    const written = codeOf((done) => disk.write(file, [Buffer.from('x')], 0, done));
    const closed = codeOf((done) => disk.close(file, done));
    await sleep(50);
    t.is(contents(), '');
    fence.extend(FOREVER);
    t.deepEqual([await written, await closed, contents()], ['ok', 'ok', 'x']);
  });
}

test('after revocation, a write in flight is not acknowledged and no further change is made', async (t) => {
  const { folder, fence, disk, file, contents } = await fencedFile(t);
  const inFlight = codeOf((done) => disk.write(file, [Buffer.from('x')], 0, done));
  fence.revoke();
  fence.extend(FOREVER);
  t.is(await inFlight, 'EIO');
  const changes: ((done: Done) => void)[] = [
    (done) => disk.write(file, [Buffer.from('y')], 0, done),
    (done) => disk.sync(file, done),
    (done) => disk.truncate(file, 0, done),
    (done) => disk.open('b', { mode: 'write' }, done),
    (done) => disk.makeFolder('b', done),
    (done) => disk.syncFolder('.', done),
    (done) => disk.rename('a', 'b', done),
    (done) => disk.remove('a', done),
    (done) => disk.replace('a', Buffer.from('y'), done),
  ];
  for (const change of changes) t.is(await codeOf(change), 'EIO', String(change));
  t.is(await codeOf((done) => disk.close(file, done)), 'ok');
  t.deepEqual([readdirSync(folder), contents()], [['a'], 'x']);
});
