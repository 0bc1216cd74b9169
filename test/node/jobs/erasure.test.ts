/** The data of finished jobs leaves the data folders of real nodes. Each test waits for rounds that are 10 s apart. */

import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { forgetUndo } from '../../support/forget-undo.ts';
import {
  erased,
  filesWith,
  finishJobs,
  OPTIONS,
  QUIET,
  REMAINING,
  remainingData,
  WAIT,
} from '../../support/jobs/erasure.ts';
import { TestNode } from '../../support/node.ts';
import { until } from '../../support/until.ts';

test('finished jobs leave the disk, and the unfinished ones before them run after a restart', async (t) => {
  t.timeout(300_000);
  const node = await TestNode.start({ shards: 2 });
  t.teardown(() => node.dispose());
  await using client = await connect({ server: node.server, logger: QUIET });
  const jobs = client.jobs('private', { ...OPTIONS, onError() {} });
  await finishJobs(client, jobs, 'private');
  t.notDeepEqual(await filesWith('PRIVATE', [node.data]), []);
  await erased('PRIVATE', [node.data]);
  await node.kill();
  await node.startAgain();
  t.deepEqual(await remainingData(jobs), REMAINING);
  t.deepEqual(await filesWith('PRIVATE', [node.data]), []);
});

test('without the option, expired jobs leave their topic behind an unfinished one, whose reports stay', async (t) => {
  t.timeout(300_000);
  const node = await TestNode.start();
  t.teardown(() => node.dispose());
  await using client = await connect({ server: node.server, logger: QUIET });
  const admin = client.admin();
  const jobs = client.jobs('plain', { resultsMs: '5s', onError() {} });
  await finishJobs(client, jobs, 'plain');
  t.like((await admin.describeTopic('plain.retry')).topic.settings, { retentionMs: 604_800_000, keepUnconsumed: true });
  const { partitions } = await admin.alterTopic('plain', { settings: { retentionMs: 1_000 } });
  await forgetUndo(client);
  const reports = (await admin.describeTopic('plain.results')).topic.partitions[2];
  const folders = [partitions[0], reports].map((log) => join(node.data, 'partitions', String(log)));
  for (const folder of folders) await until(async () => (await filesWith('SURVIVOR', [folder])).length > 0, WAIT);
  await erased('PRIVATE', folders);
  t.deepEqual(await remainingData(jobs), REMAINING);
});

test('a bound that cannot be honoured is refused', async (t) => {
  const node = await TestNode.start();
  t.teardown(() => node.dispose());
  await using client = await connect({ server: node.server, logger: QUIET });
  const admin = client.admin();
  const refused = { code: 'INVALID_SETTING', message: /eraseWithinMs/ };
  t.throws(() => client.jobs('soon', { eraseWithinMs: '59s' }), { code: 'INVALID_OPTION', message: /at least 60000/ });
  await t.throwsAsync(admin.createTopic('soon', { settings: { eraseWithinMs: 59_000 } }), refused);
  await t.throwsAsync(admin.createTopic('table', { settings: { eraseWithinMs: 60_000, cleanup: 'compact' } }), refused);
  await admin.createTopic('old.dlq', { settings: { cleanup: 'none' } });
  await t.throwsAsync(client.jobs('old', OPTIONS).add('x', 1), refused);
  await client.jobs('new', OPTIONS).add('x', 1);
  await t.throwsAsync(admin.alterTopic('new.results', { settings: { cleanup: 'none' } }), refused);
});
