/** A backup repairs the objects that HDFS has lost or damaged. */
import { rmSync } from 'node:fs';
import { largeFilesIn, setUp } from '../../support/backup/silent-damage.ts';
import { backup, contentsOf, flipBit, start } from '../../support/backup/support.ts';
import { startHdfs } from '../../support/object-stores.ts';
import { needs } from '../../support/optional.ts';

needs('hdfs').serial('a backup replaces objects whose blocks HDFS has lost or damaged', async (t) => {
  t.timeout(900_000);
  const hdfs = await startHdfs();
  t.teardown(() => hdfs.stop());
  const environment = { CALLBOARD_REMOTE_USER: hdfs.settings['remote.user'] };
  const { expectRepair } = await setUp(t, hdfs.settings['remote.url'], environment);
  const harmed = new Set<string>();
  for (const harm of [rmSync, flipBit]) {
    const blocks = largeFilesIn(hdfs.folder).filter((file) => /blk_\d+$/.test(file) && !harmed.has(file));
    t.is(blocks.length, 1);
    for (const block of blocks) {
      harm(block);
      harmed.add(block);
    }
    await expectRepair('--timeout', '3s');
  }
  const empty = await start(t);
  const restore = ['restore', '--from', hdfs.settings['remote.url']];
  t.is((await backup(restore, { ...environment, CALLBOARD_SERVER: empty.server })).code, 0);
  t.is((await contentsOf(empty.client, 'orders')).length, 20);
});
