/** Behaviour specific to the real disk: short writes, the direct I/O fallback and system errors. */
import fs, { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { probeDirect } from '../../../../runtime/disk/direct-io.ts';
import { NodeDisk } from '../../../../runtime/disk/disk.ts';
import { fromErrno } from '../../../../runtime/disk/disk-error.ts';
import type { DiskError, DiskFile, DiskSpace, DoneWith } from '../../../../runtime/ports.ts';
import { needs } from '../../../support/optional.ts';

interface Completion<T> {
  readonly error: DiskError | null;
  readonly value: T | undefined;
}
function complete<T>(call: (done: DoneWith<T>) => void): Promise<Completion<T>> {
  return new Promise((resolve) => call((error, value) => resolve({ error, value })));
}

async function opened(call: (done: DoneWith<DiskFile>) => void): Promise<DiskFile> {
  const { error, value } = await complete(call);
  if (value === undefined) throw new Error(error?.message);
  return value;
}

function temporary(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-disk-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Limits each write system call to `most` bytes during `run`. */
async function takingAtMost(most: number, run: () => Promise<void>): Promise<void> {
  const { write, writev } = fs;
  const first = (views: readonly NodeJS.ArrayBufferView[]): Uint8Array => views[0] as Uint8Array;
  const short = ((descriptor: number, view: Uint8Array, _offset: number, _length: number, at: number, done: never) =>
    write(descriptor, view, 0, Math.min(most, view.length), at, done)) as unknown as typeof fs.write;
  fs.write = short;
  fs.writev = ((descriptor: number, views: readonly NodeJS.ArrayBufferView[], at: number, done: never) =>
    short(descriptor, first(views), 0, 0, at, done)) as unknown as typeof fs.writev;
  syncBuiltinESMExports();
  try {
    await run();
  } finally {
    fs.write = write;
    fs.writev = writev;
    syncBuiltinESMExports();
  }
}

test.serial('continues after a short write and fails on a zero-length one', async (t) => {
  const disk = new NodeDisk({ folder: temporary(t) });
  const file = await opened((done) => disk.open('a', { mode: 'write' }, done));
  const views = ['one', '', 'three', 'fourteen', '5'].map((text) => Buffer.from(text));
  await takingAtMost(3, async () => {
    t.is((await complete((done) => disk.write(file, views, 2, done))).error, null);
  });
  const { value } = await complete<Uint8Array>((done) => disk.readAll('a', done));
  t.is(Buffer.from(value ?? []).toString(), '\0\0onethreefourteen5');
  await takingAtMost(0, async () => {
    t.is((await complete((done) => disk.write(file, views, 0, done))).error?.code, 'SHORT');
  });
  await takingAtMost(3, async () => {
    const written = complete((done) => disk.write(file, views, 2, done));
    const closed = complete((done) => disk.close(file, done));
    t.is((await written).error, null, 'a close waits for all of it');
    t.is((await closed).error, null);
  });
});

test('probes direct I/O once, and reports the fallback to buffered I/O', async (t) => {
  const reasons: string[] = [];
  let probes = 0;
  const disk = new NodeDisk({
    folder: temporary(t),
    buffered: (reason) => reasons.push(reason),
    probe: (_folder, done) => {
      probes += 1;
      setImmediate(done, 'EINVAL: of all things');
    },
  });
  const open = (path: string): Promise<DiskFile> =>
    opened((done) => disk.open(path, { mode: 'write', direct: true }, done));
  const files = await Promise.all([open('a'), open('b')]);
  files.push(await open('c'));
  t.deepEqual(
    files.map((file) => file.direct),
    [false, false, false],
  );
  t.deepEqual([probes, reasons], [1, ['EINVAL: of all things']]);
  const { error } = await complete((done) => disk.write(files[0] as DiskFile, [Uint8Array.of(1, 2, 3)], 1, done));
  t.is(error, null, 'buffered writes need no alignment');
});

for (const dsync of [true, false]) {
  test.serial(`a durable write uses ${dsync ? 'O_DSYNC' : 'fdatasync'}`, async (t) => {
    const { open, fdatasync } = fs;
    const calls: string[] = [];
    fs.open = ((path: string, flags: number, mode: number, done: never) => {
      if ((flags & fs.constants.O_DSYNC) !== 0) calls.push('opened with O_DSYNC');
      open(path, flags, mode, done);
    }) as unknown as typeof fs.open;
    fs.fdatasync = ((descriptor: number, done: never) => {
      calls.push('fdatasync');
      fdatasync(descriptor, done);
    }) as unknown as typeof fs.fdatasync;
    syncBuiltinESMExports();
    t.teardown(() => {
      Object.assign(fs, { open, fdatasync });
      syncBuiltinESMExports();
    });
    const disk = new NodeDisk({ folder: temporary(t), dsync });
    const file = await opened((done) => disk.open('a', { mode: 'write', durable: true }, done));
    const { error } = await complete((done) => disk.write(file, [Uint8Array.of(1)], 0, done));
    t.is(error, null);
    t.deepEqual(calls, [dsync ? 'opened with O_DSYNC' : 'fdatasync']);
  });
}

test('the probe leaves nothing in the folder', async (t) => {
  const folder = temporary(t);
  const refusal = await new Promise<string | null>((resolve) => probeDirect(folder, resolve));
  t.true(refusal === null || refusal.length > 0);
  t.deepEqual(readdirSync(folder), []);
  t.not(await new Promise((resolve) => probeDirect(join(folder, 'none'), resolve)), null);
});

needs('linux')('a file on a nested mount without direct I/O is opened buffered', async (t) => {
  const reasons: string[] = [];
  const disk = new NodeDisk({
    folder: '/proc/self',
    buffered: (reason) => reasons.push(reason),
    probe: (_folder, done) => setImmediate(done, null),
  });
  const file = await opened((done) => disk.open('status', { mode: 'read', direct: true }, done));
  t.false(file.direct);
  t.is(reasons.length, 1);
  const into = new Uint8Array(5);
  t.is((await complete((done) => disk.read(file, into, 0, done))).value, 5);
  t.is(Buffer.from(into).toString(), 'Name:');
});

needs('linux')('a full device is ENOSPC', async (t) => {
  const disk = new NodeDisk({ folder: '/dev' });
  const file = await opened((done) => disk.open('full', { mode: 'write' }, done));
  const { error } = await complete((done) => disk.write(file, [Uint8Array.of(1), Uint8Array.of(2)], 0, done));
  t.is(error?.code, 'ENOSPC');
  await complete((done) => disk.close(file, done));
});

test.serial('a full disk does not change the result of the direct I/O probe', async (t) => {
  const folder = temporary(t);
  const probe = (): Promise<string | null> => new Promise((resolve) => probeDirect(folder, resolve));
  const withSpace = await probe();
  const { write } = fs;
  const full = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });
  fs.write = ((...call: unknown[]) => setImmediate(call.at(-1) as (error: Error) => void, full)) as never;
  syncBuiltinESMExports();
  t.teardown(() => {
    fs.write = write;
    syncBuiltinESMExports();
  });
  t.is(await probe(), withSpace);
});

test.serial('space is computed from frsize, not bsize', async (t) => {
  const { statfs } = fs;
  const shared = { bsize: 1_048_576, frsize: 4_096, blocks: 1_000, bavail: 100 };
  fs.statfs = ((_path: string, done: (error: null, stats: object) => void) =>
    setImmediate(done, null, shared)) as never;
  syncBuiltinESMExports();
  t.teardown(() => {
    fs.statfs = statfs;
    syncBuiltinESMExports();
  });
  const disk = new NodeDisk({ folder: temporary(t) });
  const { value } = await complete<DiskSpace>((done) => disk.space(done));
  t.deepEqual(value, { freeBytes: 409_600, totalBytes: 4_096_000 });
});

test('system errors keep their message', (t) => {
  const named = (code: string): NodeJS.ErrnoException => Object.assign(new Error(`${code}: text`), { code });
  t.deepEqual(fromErrno(named('EDQUOT')), { code: 'ENOSPC', message: 'EDQUOT: text' });
  t.deepEqual(fromErrno(named('ENFILE')), { code: 'EMFILE', message: 'ENFILE: text' });
  t.deepEqual(fromErrno(named('ELOOP')), { code: 'OTHER', message: 'ELOOP: text' });
  t.deepEqual(fromErrno(new Error('no code')), { code: 'OTHER', message: 'no code' });
});
