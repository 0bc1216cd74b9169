/** The data directory's identity and format checks, and its lock between processes on one host. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import fs, { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { type DataFolder, FolderError, openFolder } from '../../../../runtime/disk/data-directory.ts';
import { lockHolder, takeLock } from '../../../../runtime/disk/lock.ts';
import { NodeClock } from '../../../../runtime/platform/clock.ts';
import { NodeRandom } from '../../../../runtime/platform/random.ts';
import { STARTED_FORMAT } from '../../../../src/model/features.ts';
import { sized } from '../../../support/long.ts';
import { needs } from '../../../support/optional.ts';

const world = { clock: new NodeClock(), random: new NodeRandom() };
const self = { pid: 1, startedAt: '2026-01-01T00:00:00.000Z' };
const holderModule = new URL('../../../support/runtime/disk/lock-holder.ts', import.meta.url).pathname;

function temporary(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-folder-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

function refusal(folder: string, nodeId = 1): Promise<FolderError> {
  return openFolder(folder, { nodeId }, world).then(
    () => Promise.reject(new Error('was not refused')),
    (error: unknown) => {
      if (error instanceof FolderError) return error;
      throw error;
    },
  );
}

/** Starts a process that tries to lock the folder, and returns its first line of output. */
async function holder(t: ExecutionContext, folder: string): Promise<{ child: ChildProcess; says: string }> {
  const child = spawn(process.execPath, [holderModule, folder], { stdio: ['ignore', 'pipe', 'inherit'] });
  t.teardown(() => child.kill('SIGKILL'));
  const [line] = (await once(child.stdout, 'data')) as [Buffer];
  return { child, says: line.toString().trim() };
}

test('a new folder keeps its identity when reopened', async (t) => {
  const folder = join(temporary(t), 'deep', 'data');
  const first = await openFolder(folder, { nodeId: 3 }, world);
  t.is(first.identity.nodeId, 3);
  t.is(first.identity.format, STARTED_FORMAT);
  await first.release();
  const again = await openFolder(folder, { nodeId: 3 }, world);
  t.deepEqual(again.identity, first.identity);
  await again.release();
});

test('the opening number increases even if the clock is set back or its file is corrupt', async (t) => {
  const folder = temporary(t);
  const open = async (year: number): Promise<number> => {
    const clock = { ...world.clock, now: () => Date.UTC(year, 0, 1) } as typeof world.clock;
    const own = await openFolder(folder, { nodeId: 1 }, { ...world, clock });
    await own.release();
    return own.opening;
  };
  const first = await open(2026);
  t.is(await open(2026), first + 1, 'in the same second');
  t.is(await open(1970), first + 2);
  writeFileSync(join(folder, 'opening.json'), '{"opening": 7}');
  t.is(await open(2027), first + 365 * 86_400);
  t.is(await open(2100), 2 ** 31 - 1);
});

test('a newer format, another node and a corrupt node.json have distinct error codes', async (t) => {
  const folder = temporary(t);
  const path = join(folder, 'node.json');
  await (await openFolder(folder, { nodeId: 1 }, world)).release();
  const text = readFileSync(path, 'utf8');
  t.is((await refusal(folder, 2)).code, 'OTHER_NODE');
  writeFileSync(path, JSON.stringify({ format: 99, anything: true }));
  t.is((await refusal(folder)).code, 'NEWER_FORMAT');
  for (const broken of ['', '{', 'null', '[]', '{"format":0}', '{"format":1,"clusterId":"","nodeId":1,"created":""}']) {
    writeFileSync(path, broken);
    t.is((await refusal(folder)).code, 'UNREADABLE', broken);
    t.is(readFileSync(path, 'utf8'), broken, 'left as it was');
  }
  const bytes = Buffer.from(text);
  for (let at = 0; at < bytes.length; at++) {
    const flipped = Buffer.from(bytes);
    flipped[at] = (flipped[at] ?? 0) ^ (1 << (at % 7));
    writeFileSync(path, flipped);
    t.true(['UNREADABLE', 'NEWER_FORMAT'].includes((await refusal(folder)).code), `byte ${at}`);
  }
  writeFileSync(path, text);
  await (await openFolder(folder, { nodeId: 1 }, world)).release();
});

test('rejects a folder with unrelated files without modifying it', async (t) => {
  const folder = temporary(t);
  writeFileSync(join(folder, 'letters.txt'), 'dear');
  const error = await refusal(folder);
  t.is(error.code, 'NOT_OURS');
  t.true(error.message.includes('letters.txt'));
  t.deepEqual(readdirSync(folder), ['letters.txt']);
});

test('rejects a locked folder and names the holder', async (t) => {
  const folder = temporary(t);
  const { child, says } = await holder(t, folder);
  t.is(says, 'held');
  const error = await refusal(folder);
  t.is(error.code, 'LOCKED');
  t.true(error.message.includes(`process ${child.pid}, started 20`), error.message);
});

test('a paused process still holds the lock', async (t) => {
  const folder = temporary(t);
  const { child } = await holder(t, folder);
  child.kill('SIGSTOP');
  const error = await refusal(folder);
  t.is(error.code, 'LOCKED');
  t.true(error.message.includes('unidentified process'), error.message);
});

test('the lock can be taken after each of several kills', async (t) => {
  const folder = temporary(t);
  for (let round = 0; round < 3; round += 1) {
    const { child, says } = await holder(t, folder);
    t.is(says, 'held');
    child.kill('SIGKILL');
    await once(child, 'exit');
  }
  const own = await openFolder(folder, { nodeId: 1 }, world);
  t.deepEqual(
    readdirSync(folder)
      .map((name) => name.replace(/^lease\..*/, 'lease'))
      .sort(),
    ['lease', 'lock.4', 'node.json', 'opening.json'],
  );
  await own.release();
});

test('exactly one of several processes takes a stale lock', async (t) => {
  const folder = temporary(t);
  const { child } = await holder(t, folder);
  child.kill('SIGKILL');
  await once(child, 'exit');
  const starters = await Promise.all([1, 2, 3].map(() => holder(t, folder)));
  t.is(starters.filter(({ says }) => says === 'held').length, 1);
  t.is(starters.filter(({ says }) => says.includes('is in use by')).length, 2);
});

test('exactly one of several concurrent attempts in one process takes the lock', async (t) => {
  const folder = temporary(t);
  for (let round = 0; round < sized(5, 20); round += 1) {
    const tries = Array.from({ length: 6 }, () =>
      openFolder(folder, { nodeId: 1 }, world).catch((error: unknown) => error),
    );
    const opened = (await Promise.all(tries)).filter((result): result is DataFolder => !(result instanceof Error));
    t.is(opened.length, 1);
    await opened[0]?.release();
  }
});

test('takes the next lock number and removes the lower ones', async (t) => {
  const folder = temporary(t);
  writeFileSync(join(folder, 'lock.3'), '');
  writeFileSync(join(folder, 'lock.8'), '');
  const holding = await takeLock(folder, self, 'aa');
  t.true('lock' in holding);
  t.deepEqual(await takeLock(folder, { ...self, pid: 2 }, 'bb'), { heldBy: self });
  t.deepEqual(readdirSync(folder), ['lease.aa', 'lock.9']);
  if ('lock' in holding) await holding.lock.release();
});

test.serial('a contender withdraws if a higher lock appears before it links its own', async (t) => {
  const folder = temporary(t);
  const other = createServer((socket) => socket.end(JSON.stringify({ ...self, pid: 7 })));
  await once(other.listen(join(folder, 'other')), 'listening');
  const link = fs.linkSync;
  fs.linkSync = (from, to) => {
    if (String(to).endsWith('lock.1')) link(join(folder, 'other'), join(folder, 'lock.5'));
    link(from, to);
  };
  syncBuiltinESMExports();
  try {
    t.deepEqual(await takeLock(folder, self, 'aa'), { heldBy: { ...self, pid: 7 } });
  } finally {
    fs.linkSync = link;
    syncBuiltinESMExports();
    other.close();
  }
  t.deepEqual(
    readdirSync(folder).filter((name) => name.startsWith('lock')),
    ['lock.5'],
  );
});

/** Returns the error from opening the folder while `call` fails with `code` for paths that end in `end`. */
async function refusalBy(
  call: 'linkSync' | 'accessSync',
  code: string,
  folder: string,
  end = '',
): Promise<FolderError> {
  const real = fs[call];
  fs[call] = (path: fs.PathLike) => {
    if (String(path).endsWith(end)) throw Object.assign(new Error(`${code}: injected by the test`), { code });
  };
  syncBuiltinESMExports();
  try {
    return await refusal(folder);
  } finally {
    Object.assign(fs, { [call]: real });
    syncBuiltinESMExports();
  }
}

test.serial('a file system without hard links gives a clear error and no leftover files', async (t) => {
  const folder = temporary(t);
  const error = await refusalBy('linkSync', 'EPERM', folder);
  t.is(error.code, 'UNLOCKABLE');
  t.regex(error.message, /EPERM.*hard links/);
  t.deepEqual(readdirSync(folder), []);
});

test('a file in place of the folder gives a clear error', async (t) => {
  const file = join(temporary(t), 'data');
  writeFileSync(file, '');
  const error = await refusal(file);
  t.is(error.code, 'UNUSABLE');
  t.regex(error.message, /data cannot be used \(EEXIST.*Choose a folder/);
});

needs('linux')('a path under /proc gives a clear error instead of hanging', async (t) => {
  const error = await refusal('/proc/callboard/data');
  t.is(error.code, 'UNUSABLE');
  t.regex(error.message, /data cannot be used \(ENOENT.*Choose a folder/);
});

test.serial('an inaccessible folder is reported as a permission problem', async (t) => {
  const folder = temporary(t);
  // Inject the error, because the tests may run as root.
  const error = await refusalBy('accessSync', 'EACCES', folder);
  t.is(error.code, 'UNUSABLE');
  t.regex(error.message, /EACCES.*may read and write/);
  t.deepEqual(readdirSync(folder), []);
});

test.serial('files owned by another user are not mistaken for a running node', async (t) => {
  const folder = temporary(t);
  await (await openFolder(folder, { nodeId: 1 }, world)).release();
  for (const name of ['lock.1', 'node.json']) {
    const error = await refusalBy('accessSync', 'EACCES', folder, name);
    t.is(error.code, 'UNUSABLE');
    t.true(error.message.startsWith(`${join(folder, name)} belongs to another user`), error.message);
    t.regex(error.message, /chown -R \w+ \//);
  }
  await (await openFolder(folder, { nodeId: 1 }, world)).release();
});

test('locks a folder whose path exceeds the socket path limit', async (t) => {
  const folder = join(temporary(t), 'x'.repeat(120), 'y'.repeat(120));
  const own = await openFolder(folder, { nodeId: 1 }, world);
  t.is((await refusal(folder)).code, 'LOCKED');
  await own.release();
});

for (const [kind, name] of [
  ['short', 't'],
  ['long', 't'.repeat(120)],
] as const)
  needs('posix').serial(`locks a folder with a long path on macOS, if the temporary folder's is ${kind}`, async (t) => {
    const base = mkdtempSync('/tmp/callboard-folder-');
    const [folder, links] = [join(base, 'é'.repeat(60), 'y'.repeat(120)), join(base, name)];
    mkdirSync(links);
    const { platform } = process;
    const previous = tmpdir();
    const { symlinkSync: link } = fs;
    const parents = new Map<string, number>();
    fs.symlinkSync = (target, path) => {
      const parent = dirname(String(path));
      parents.set(parent, fs.statSync(parent).mode & 0o777);
      link(target, path);
    };
    syncBuiltinESMExports();
    Object.defineProperty(process, 'platform', { value: 'darwin' });
    process.env.TMPDIR = links;
    t.teardown(() => {
      fs.symlinkSync = link;
      syncBuiltinESMExports();
      Object.defineProperty(process, 'platform', { value: platform });
      process.env.TMPDIR = previous;
      rmSync(base, { recursive: true });
    });

    const own = await openFolder(folder, { nodeId: 1 }, world);
    t.regex((await refusal(folder)).message, new RegExp(`process ${process.pid},`));
    t.deepEqual(new Set(parents.values()), new Set([0o700]), 'other users cannot replace a link');
    t.deepEqual([...parents.keys()].filter(fs.existsSync), [], 'a kill would leave no link behind');
    t.deepEqual(new Set([...parents.keys()].map(dirname)), new Set([kind === 'short' ? links : '/tmp']));
    await own.release();
    await (await openFolder(folder, { nodeId: 1 }, world)).release();
    t.deepEqual(readdirSync(folder).sort(), ['lock.2', 'node.json', 'opening.json']);
  });

test('the lock holds through a symbolic link', async (t) => {
  const base = temporary(t);
  mkdirSync(join(base, 'data'));
  symlinkSync(join(base, 'data'), join(base, 'link'));
  const own = await openFolder(join(base, 'data'), { nodeId: 1 }, world);
  t.is((await refusal(join(base, 'link'))).code, 'LOCKED');
  await own.release();
});

test('lockHolder reports the holder without taking the lock', async (t) => {
  const folder = temporary(t);
  t.is(await lockHolder(folder), 'dead');
  const answer = await takeLock(folder, self, '0c');
  t.deepEqual(await lockHolder(folder), self);
  if ('lock' in answer) await answer.lock.release();
  t.is(await lockHolder(folder), 'dead');
});
