/** Records the data folder that packs.test.ts reads: `node test/support/compatibility/recording/record-packs.ts`. */
import { existsSync } from 'node:fs';
import { basename, join } from 'node:path';
import { connect } from '../../../../src/client/index.ts';
import { directoryCopyPath } from '../../../../src/core/log/format/paths.ts';
import { TestNode } from '../../node.ts';
import { fillWide, PACK_ROUNDS, PACKING_FLAGS, packsOf, WIDE_PARTITIONS } from '../../packs.ts';
import { until } from '../../until.ts';
import { archiveFolder, forgetHost } from '../fixtures.ts';

const node = await TestNode.start({ flags: [...PACKING_FLAGS, '--disk-pack-partitions-min=0'] });
try {
  const client = await connect({ server: node.server });
  await client.admin().createTopic('wide', { partitions: WIDE_PARTITIONS, settings: { retentionMs: -1 } });
  await fillWide(client, 0, PACK_ROUNDS);
  await node.stop();
  await node.startAgain(PACKING_FLAGS);
  await fillWide(client, PACK_ROUNDS, 2 * PACK_ROUNDS);
  await until('a pack', () =>
    packsOf(node.data).find((pack) => existsSync(join(node.data, directoryCopyPath(basename(pack))))),
  );
  await client.close();
  await node.kill();
  forgetHost(node.data);
  archiveFolder(node.data, 'packs');
} finally {
  await node.dispose();
}
