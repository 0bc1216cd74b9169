/** The data of finished jobs leaves the data folders of a cluster. */
import test from 'ava';
import { connect } from '../../../../src/client/index.ts';
import {
  erased,
  filesWith,
  finishJobs,
  OPTIONS,
  QUIET,
  REMAINING,
  remainingData,
  WAIT,
} from '../../../support/jobs/erasure.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

test('finished jobs leave the disks of all replicas', async (t) => {
  t.timeout(300_000);
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  await using client = await connect({ servers: cluster.servers, logger: QUIET });
  const jobs = client.jobs('private', { ...OPTIONS, onError() {} });
  const folders = cluster.nodes.map(({ settings }) => settings.data as string);
  await finishJobs(client, jobs, 'private');
  for (const folder of folders) await until(async () => (await filesWith('PRIVATE', [folder])).length > 0, WAIT);
  await erased('PRIVATE', folders);
  await cluster.kill(1);
  t.deepEqual(await remainingData(jobs), REMAINING);
});
