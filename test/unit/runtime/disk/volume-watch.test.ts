/** When a volume counts as failed, and which evidence lets a node trust its page cache. */
import { cpSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { bootId } from '../../../../runtime/disk/boot-id.ts';
import { cacheId } from '../../../../runtime/disk/cache-id.ts';
import type { DataFolder } from '../../../../runtime/disk/data-directory.ts';
import { deadlineAfter, WriteFence } from '../../../../runtime/disk/write-fence.ts';
import { toFailure } from '../../../../src/cli/exit.ts';
import { ClusterFolder } from '../../../../src/node/cluster/folder.ts';
import { VolumeWatch } from '../../../../src/node/volume-watch.ts';
import { needs } from '../../../support/optional.ts';
import { until } from '../../../support/until.ts';

function temporary(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  return folder;
}

/** A watch whose nth test write fails with the code that `codeOf` gives. */
function watch(t: ExecutionContext, codeOf: (count: number) => string | undefined | Promise<never>) {
  const [fence, lines, tests] = [new WriteFence(), [] as string[], { count: 0 }];
  const log = (_fields: unknown, message: string) => lines.push(message);
  const write = async () => {
    const code = await codeOf(++tests.count);
    if (code) throw Object.assign(new Error(code), { code });
  };
  fence.extend(deadlineAfter(600_000));
  const volume = new VolumeWatch(temporary(t), fence, { error: log, warn: log, info: log } as never, {
    tickMs: 1,
    test: write,
  });
  t.teardown(() => volume.close());
  fence.reportFailure();
  return { volume, fence, lines, tests };
}

for (const code of ['EIO', 'EROFS', 'ENOTCONN'])
  test(`lasting ${code} is named, stops all writes, and gives the exit code 74`, async (t) => {
    const { volume, fence, lines } = watch(t, () => code);
    await until(() => fence.state === 'revoked');
    t.regex(volume.problem ?? '', new RegExp(`disk .* ${code}`));
    t.is(toFailure(await volume.failed, '').exitCode, 74);
    t.is(lines.length, 2);
  });

test('errors that pass do not add up', async (t) => {
  const { volume, fence, tests } = watch(t, (count) => (count % 53 > 0 && count % 53 <= 50 ? 'EIO' : undefined));
  await until(() => tests.count === 53 && volume.problem === null);
  fence.reportFailure();
  await until(() => tests.count === 106 && volume.problem === null);
  t.is(fence.state, 'valid');
});

for (const code of ['ENOSPC', 'EDQUOT', 'EMFILE'])
  test(`${code} is no failure of the volume`, async (t) => {
    const { volume, tests, lines } = watch(t, () => code);
    await until(() => tests.count > 0);
    t.is(volume.problem, null);
    t.deepEqual(lines, []);
  });

test('a folder without permissions makes the node unready, but does not end it', async (t) => {
  const { volume, fence, tests } = watch(t, () => 'EACCES');
  await until(() => tests.count > 100);
  t.regex(volume.problem ?? '', /EACCES/);
  t.is(volume.failure, null);
  t.is(fence.state, 'valid');
});

test('a disk that hangs makes the node unready until it continues, but does not end it', async (t) => {
  const { volume, fence } = watch(t, () => new Promise(() => {}));
  fence.extend(deadlineAfter(0));
  await until(() => volume.problem !== null);
  t.is(volume.failure, null);
  fence.extend(deadlineAfter(600_000));
  await until(() => volume.problem === null);
});

test('a folder on an unknown file system, or a missing one, has no cache id', (t) => {
  t.is(cacheId(['/proc']), null);
  t.is(cacheId([temporary(t), '/absent']), null);
});

test('after a kill, a cluster node trusts only the same folder in the same cache', (t) => {
  const root = temporary(t);
  const [path, copy] = [join(root, 'data'), join(root, 'copy')];
  const start = () => new ClusterFolder({ path, identity: { format: 2 }, opening: 1 } as DataFolder, true);
  const register = (folder: ClusterFolder) => folder.clearCrashOnce(() => true);
  mkdirSync(path);
  t.false(start().hostCrashed);
  const restarted = start();
  t.is(restarted.hostCrashed, cacheId([path]) === null);
  register(restarted);

  cpSync(path, copy, { recursive: true });
  rmSync(path, { recursive: true });
  renameSync(copy, path);
  t.true(start().hostCrashed, 'a copy');
  const again = start();
  t.true(again.hostCrashed, 'until the controller knows');
  register(again);

  const file = join(path, 'cluster.json');
  const asReleased = (clean: boolean) =>
    writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), bootId: bootId() ?? '', clean }));
  asReleased(false);
  t.true(start().hostCrashed, 'killed under 0.5.0');
  asReleased(true);
  t.false(start().hostCrashed, 'stopped under 0.5.0');
});

needs('linux')('a cluster node records its start although no new file can be written', (t) => {
  const path = temporary(t);
  const start = (opening: number) => new ClusterFolder({ path, identity: { format: 2 }, opening } as DataFolder, true);
  start(1).close(true);
  symlinkSync('/dev/full', join(path, 'cluster.json.new'));
  start(2).close(true);
  start(3);
  t.like(JSON.parse(readFileSync(join(path, 'cluster.json'), 'utf8')), { clean: false, starts: [0, 1, 2, 3] });
});
