/** What the TypeScript client's applications notice of a rolling restart. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { restartInTurn } from '../../../src/testing/chaos/rolling-restart.ts';
import { Applications } from '../../support/applications.ts';
import { startCluster } from '../../support/start.ts';

test('no feature of the client sees an error, a loss or a repeat while every node restarts', async (t) => {
  t.timeout(300_000);
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  const client = await connect({ servers: cluster.servers });
  t.teardown(() => client.close());
  const applications = new Applications();
  await applications.start(client, 20);
  for (const { id } of cluster.nodes) await restartInTurn(cluster, id);
  await applications.stop();
  t.deepEqual(applications.problems, []);
});
