/** Real file systems on loop devices that fill up, shut down, or are mounted again. */
import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { cacheId } from '../../../runtime/disk/cache-id.ts';
import { connect } from '../../../src/client/index.ts';
import { DELETION_RESERVES } from '../../../src/core/log/format/paths.ts';
import { callboard, freePort, TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { until } from '../../support/until.ts';

const test = needs('volumes');
const env = { ...process.env, PATH: `${process.env.PATH}:/usr/sbin:/sbin` };
const run = (file: string, ...args: string[]) => execFileSync(file, args, { env });
/** FS_IOC_SHUTDOWN without a flush. */
const SHUT_DOWN = 'open(my $d, "<", $ARGV[0]) or die; my $how = pack("L", 2); ioctl($d, 0x8004587d, $how) or die $!';
const FILL = `for pass in 1 2; do sync -f .; for size in 64M 4M 256K 16K 4K; do
  while fallocate -l $size other-$$-$((n=n+1)); do :; done; done; done`;

function volume(t: ExecutionContext, type: string, options = 'defaults') {
  const base = mkdtempSync(join(tmpdir(), 'callboard-'));
  const [image, path] = [join(base, 'image'), join(base, 'mount')];
  const mount = () => run('mount', '-o', `loop,${options}`, image, path);
  writeFileSync(image, '');
  truncateSync(image, 900 * 2 ** 20);
  mkdirSync(path);
  run(`mkfs.${type}`, '-q', image);
  mount();
  t.teardown(async () => {
    await until(() => spawnSync('umount', [path]).status === 0);
    rmSync(base, { recursive: true });
  });
  return {
    base,
    path,
    data: join(path, 'data'),
    fail: () => run('perl', '-e', SHUT_DOWN, path),
    fill: () => spawnSync('sh', ['-c', FILL], { cwd: path }),
    mountAgain() {
      run('umount', path);
      mount();
    },
  };
}

async function start(t: ExecutionContext, data: string, flags: string[] = []) {
  const node = await TestNode.start({ data, flags });
  t.teardown(async () => {
    await node.kill();
    // A failed volume cannot delete the folder.
    await node.dispose().catch(() => undefined);
  });
  return node;
}

for (const type of ['ext4', 'xfs', 'btrfs'])
  test(`${type}: the cache id survives a bind mount, but not a new mount of the same device`, (t) => {
    const disk = volume(t, type);
    const bound = join(disk.base, 'bound');
    for (const folder of [disk.data, bound]) mkdirSync(folder);
    const first = cacheId([disk.data]);
    run('mount', '--bind', disk.data, bound);
    const throughBind = cacheId([bound]);
    run('umount', bound);
    t.not(first, null);
    t.is(throughBind, first);
    disk.mountAgain();
    t.false([null, first].includes(cacheId([disk.data])));
  });

for (const [type, what] of [
  ['ext4', 'standalone'],
  ['xfs', 'cluster'],
  ['ext4', 'journal'],
] as const)
  test(`${type}: an idle node names its failed volume and exits with 74 (${what})`, async (t) => {
    const disk = volume(t, type);
    const data = what === 'journal' ? join(disk.base, 'data') : disk.data;
    const peer = `127.0.0.1:${await freePort()}`;
    const flags = what === 'cluster' ? ['--cluster-join', peer, '--cluster-port', peer.split(':')[1] as string] : [];
    const node = await start(t, data, flags);
    if (what === 'journal') {
      await node.stop();
      run('mv', join(data, 'journal'), disk.path);
      run('sync', '-f', disk.path);
      symlinkSync(join(disk.path, 'journal'), join(data, 'journal'));
      await node.startAgain();
    }
    disk.fail();
    const health = () => fetch(`http://127.0.0.1:${node.adminPort}/health/ready`).then((response) => response.text());
    await until(async () => /disk of the data folder fail with E/.test(await health()));
    t.is(await node.exited, 74, node.output);
    t.regex(node.output, /writes to the volume fail/);
    t.regex(node.output, /the volume of .* has failed/);
    if (what !== 'journal') t.is((await callboard(['start', '--data', data])).code, 74);
    disk.mountAgain();
    await node.startAgain();
  });

for (const [type, options, mode] of [
  ['ext4', 'defaults', 'standalone'],
  ['xfs', 'defaults', 'standalone'],
  ['xfs', 'defaults', 'cluster'],
  ['btrfs', 'defaults', 'cluster'],
  ['btrfs', 'compress=zstd', 'standalone'],
] as const)
  test(`${type} with ${options}: a killed ${mode} node starts on a full disk, serves and deletes`, async (t) => {
    const disk = volume(t, type, options);
    const port = String(await freePort());
    const node = await start(
      t,
      disk.data,
      mode === 'cluster' ? ['--cluster-join', `127.0.0.1:${port}`, '--cluster-port', port] : [],
    );
    const reserve = join(disk.data, 'journal/reserve');
    await until(() => existsSync(reserve) && existsSync(join(disk.data, 'reserves/3')));
    const writer = await connect(node.server);
    await writer.admin().createTopic('orders', { partitions: 1 });
    const producer = writer.producer();
    for (let index = 0; index < 20; index++)
      await producer.send({ topic: 'orders', value: randomBytes(index % 2 ? 10 : 200_000) });
    await writer.close();
    disk.fill();
    await until(() => !existsSync(reserve));
    for (let restart = 0; restart < 2; restart++) {
      await node.kill();
      disk.fill();
      await node.startAgain();
    }
    const client = await connect(node.server);
    t.teardown(() => client.close());
    let count = 0;
    for await (const _ of client.reader({ topic: 'orders', from: 'begin' })) if (++count === 20) break;
    t.is(count, 20, node.output);
    await client.admin().deleteTopic('orders');
    t.false((await client.admin().listTopics()).some(({ name }) => name === 'orders'));
  });

const bytesIn = (folder: string): number =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' }).reduce(
    (sum, name) => sum + (statSync(join(folder, name), { throwIfNoEntry: false })?.size ?? 0),
    0,
  );

for (const type of ['ext4', 'xfs', 'btrfs'])
  for (const mode of ['standalone', 'cluster'])
    test(`${type}: a running ${mode} node frees space each time that the disk is filled`, async (t) => {
      const disk = volume(t, type);
      const port = String(await freePort());
      const flags = mode === 'cluster' ? ['--cluster-join', `127.0.0.1:${port}`, '--cluster-port', port] : [];
      const node = await start(t, disk.data, flags);
      const client = await connect(node.server);
      t.teardown(() => client.close());
      const [admin, producer] = [client.admin(), client.producer()];
      const deletions = {
        deleted: () => admin.deleteTopic('deleted'),
        shortened: () => admin.alterTopic('shortened', { settings: { retentionMs: 1_000 } }),
      };
      for (const topic of Object.keys(deletions)) {
        await admin.createTopic(topic, { partitions: 3 });
        for (let index = 0; index < 60; index++)
          await producer.send({ topic, partition: index % 3, value: randomBytes(index % 2 ? 10_000 : 500_000) });
      }
      for (const [topic, free] of Object.entries(deletions)) {
        await until(() => DELETION_RESERVES.every((name) => existsSync(join(disk.data, name))));
        disk.fill();
        await until(() => !existsSync(join(disk.data, 'journal/reserve')));
        disk.fill();
        const before = bytesIn(join(disk.data, 'partitions'));
        await free();
        const isFreed = () => bytesIn(join(disk.data, 'partitions')) < before - 12 * 2 ** 20;
        const freed = await until(isFreed, { retryErrors: true }).catch(() => false);
        t.true(freed, `${topic}: ${node.output}`);
        run('sh', '-c', `rm ${disk.path}/other-*; sync -f ${disk.path}`);
      }
    });
