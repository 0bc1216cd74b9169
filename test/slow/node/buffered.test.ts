/** Without direct I/O, the node falls back to the page cache, reports that, and keeps acknowledged records. */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { callboard, TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { shardsOr } from '../../support/shards.ts';

const REFUSE = new URL('../../support/node/refuse-direct.ts', import.meta.url).href;
/** A script that verifies that the preload makes O_DIRECT fail. */
const OPEN_DIRECT = `const fs = require('node:fs');
fs.open(process.execPath, fs.constants.O_DIRECT, (error) => { if (error) throw error; });`;
/** Values that go through the journal, and one large enough to bypass it. */
const VALUES = [20, 5_000, 200_000].map((bytes) => randomBytes(bytes / 2).toString('hex'));

async function storageOf(server: string): Promise<string> {
  const { stdout, stderr } = await callboard(['status'], { server });
  return /^writes +(.*)$/m.exec(stdout)?.[1] ?? stderr;
}

needs('linux').serial('without direct I/O the node uses the page cache and `status` reports it', async (t) => {
  const direct = await TestNode.start({ shards: shardsOr(2) });
  t.teardown(() => direct.dispose());
  t.regex(await storageOf(direct.server), /^direct/, 'direct I/O is the default');
  process.env.NODE_OPTIONS = `--import=${REFUSE}`;
  t.teardown(() => {
    delete process.env.NODE_OPTIONS;
  });
  t.throws(() => execFileSync(process.execPath, ['-e', OPEN_DIRECT], { stdio: 'pipe' }), { message: /EINVAL/ });
  const node = await TestNode.start({ shards: shardsOr(2) });
  t.teardown(() => node.dispose());
  t.is(await storageOf(node.server), 'buffered: the file system does not support direct I/O');
  const input = VALUES.map((value) => `${value}\n`).join('');
  t.is((await callboard(['pub', 'orders', '--partition', '0'], { server: node.server, input })).code, 0);
  await node.kill();
  await node.startAgain();
  const read = ['sub', 'orders', '--from', 'beginning', '--count', String(VALUES.length)];
  const { stdout } = await callboard(read, { server: node.server });
  const values = stdout
    .trim()
    .split('\n')
    .map((line) => line.split('\t').at(-1));
  t.deepEqual(values, VALUES);
  t.is(await node.stop(), 0);
  t.is((await callboard(['log', 'verify', node.data])).code, 0);
});
