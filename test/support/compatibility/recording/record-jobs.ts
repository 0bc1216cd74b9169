/**
 * Records a data folder, a backup and the listed jobs for jobs/suite.ts: `node test/support/compatibility/recording/record-jobs.ts FORMAT`.
 * It runs the node and the client of the format's release, from the Git history.
 */
import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { checkOut, connectOf } from '../../check-out.ts';
import { callboard, TestNode } from '../../node.ts';
import { archiveFolder, forgetHost } from '../fixtures.ts';
import { fillDates, fillEveryState, fillNewStates, type Listing, listAll, RELEASE_0_3 } from '../jobs/contents.ts';

const format = Number(process.argv[2]);
assert([7, 8, 9].includes(format), 'usage: record-jobs.ts 7|8|9');
const checkout = checkOut([RELEASE_0_3, '04bb2fbc', '11836457'][format - 7] as string);
const bin = join(checkout, 'bin/callboard.js');
const folder = mkdtempSync(join(tmpdir(), 'callboard-'));
const node = await TestNode.start({ bin, shards: 1, data: join(folder, 'data') });
try {
  const connect = await connectOf(checkout);
  const client = await connect({ server: node.server });
  const queues = await (format === 9 ? fillDates : fillEveryState)(client);
  if (format === 8) queues.push(...(await fillNewStates(client)));
  const listing: Listing = {};
  for (const name of queues) listing[name] = await listAll(client.jobs(name));
  const backup = await callboard(['backup', 'create', '--to', join(folder, 'backup')], { bin, server: node.server });
  assert.equal(backup.code, 0, backup.stderr);
  await node.kill();

  assert.equal(JSON.parse(readFileSync(join(node.data, 'node.json'), 'utf8')).format, format);
  const objects = join(folder, 'backup/data');
  const stored = readdirSync(objects).map((name) => readFileSync(join(objects, name), 'latin1'));
  // The names of the four kinds of shelves, and the records that only format 8 has.
  for (const pattern of format === 9
    ? []
    : [/w\/\d{13}/, /b\/\d{13}/, /shelf.f\/\d/, /shelf.n\d+\//, /extended/, /duplicates/])
    assert.equal(pattern.test(stored.join()), format === 8, String(pattern));
  assert.equal(/w@\d{13}/.test(stored.join()), format === 9);
  forgetHost(node.data);
  writeFileSync(join(folder, 'recorded.json'), JSON.stringify({ at: Date.now(), listing }));
  archiveFolder(folder, `format-${format}-jobs`);
} finally {
  await node.dispose();
  rmSync(folder, { recursive: true });
}
// The workers of the killed node would keep reconnecting.
process.exit(0);
