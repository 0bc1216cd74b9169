/** Records the data folder that logged-commit.test.ts reads: `node test/support/compatibility/recording/record-logged-commit.ts`. */
import assert from 'node:assert/strict';
import { connect } from '../../../../src/client/index.ts';
import { TestNode } from '../../node.ts';
import { until } from '../../until.ts';
import { METERS } from '../all-features/releases.ts';
import { archiveFolder, forgetHost, formatOf, NODE_FLAGS } from '../fixtures.ts';
import { KEY, LOGGED_COMMIT_ARCHIVE, MESSAGES } from '../logged-commit.ts';

const preload = import.meta.resolve('./kill-after-decision.ts');
const node = await TestNode.start({ flags: [...NODE_FLAGS, '--plugins', METERS], preload });
try {
  const client = await connect({ server: node.server });
  await client.admin().createTopic('meters.seen', { partitions: 1 });
  const meters = client.actors('meters');
  await until(() => meters.ask(KEY, { sequence: 1 }), { retryErrors: true });
  for (let sequence = 2; sequence < MESSAGES; sequence++) await meters.ask(KEY, { sequence });
  await meters.send(KEY, { sequence: MESSAGES });
  await node.exited;
  await client.close();
  assert.equal(formatOf(node.data), 11);
  forgetHost(node.data);
  archiveFolder(node.data, LOGGED_COMMIT_ARCHIVE);
} finally {
  await node.dispose();
}
