/** A failure here means a breaking change: fix the code instead of recording the folder again. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { checkSequence } from '../../support/compatibility/actor-work.ts';
import { METERS } from '../../support/compatibility/all-features/releases.ts';
import { formatOf, NODE_FLAGS, readArchive, restoreFolder } from '../../support/compatibility/fixtures.ts';
import { KEY, LOGGED_COMMIT_ARCHIVE, MESSAGES } from '../../support/compatibility/logged-commit.ts';
import { callboard, TestNode } from '../../support/node.ts';
import { readTexts } from '../../support/plugins.ts';

const reportOf = (sequence: number): string => `${KEY} ${sequence} ${sequence}`;

/** An applied report is stored in the coordinator's log and in its topic. */
const copiesOf = (report: string): number =>
  Buffer.concat(readArchive(LOGGED_COMMIT_ARCHIVE).map(([, , bytes]) => bytes))
    .toString('latin1')
    .split(report).length - 1;

test('a recorded folder of format 11 applies its decided commit exactly once', async (t) => {
  t.deepEqual([copiesOf(reportOf(MESSAGES - 1)), copiesOf(reportOf(MESSAGES))], [2, 1]);
  const data = restoreFolder(LOGGED_COMMIT_ARCHIVE);
  t.is(formatOf(data), 11);
  t.like(await callboard(['log', 'verify', data]), { code: 0 });

  // Without the plugin, only the coordinator can finish the commit.
  const node = await TestNode.start({ data, flags: NODE_FLAGS });
  t.teardown(() => node.dispose());
  {
    await using client = await connect({ server: node.server });
    t.is((await readTexts(client, 'meters.seen', MESSAGES)).at(-1), reportOf(MESSAGES));
    t.like(await client.actors('meters').state(KEY), { state: MESSAGES });
  }

  await node.kill();
  await node.startAgain([...NODE_FLAGS, '--plugins', METERS]);
  await using client = await connect({ server: node.server });
  await checkSequence(t, client, KEY, MESSAGES);
});
