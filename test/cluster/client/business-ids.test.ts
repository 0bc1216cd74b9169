/** Moves a business id between two clusters. */
import test from 'ava';
import { moveUnderLoad, startSite } from '../../support/client/business-ids.ts';

test('an id moves under load between clusters of three nodes', async (t) => {
  const from = await startSite();
  t.teardown(from.stop);
  const to = await startSite();
  t.teardown(to.stop);
  await moveUnderLoad(t, from, to);
});
