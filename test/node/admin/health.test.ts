/** Tests `/health/in-sync`, `callboard health`, and the reasons for refusing a scrape. */
import test from 'ava';
import { InSyncCheck } from '../../../src/admin/in-sync.ts';
import { startAdmin } from '../../../src/admin/server.ts';
import type { PartitionGroupStatus } from '../../../src/requests/calls/cluster.ts';
import { health } from '../../support/admin/health.ts';
import { startNode } from '../../support/start.ts';

const ALL = [1, 2, 3];
const HEALTHY = { leader: 1, replicas: ALL, members: ALL, inSync: ALL, rebuilding: [], partitions: 4 };

/** A check on node 3, whose only group differs from a healthy one by `state.group`. */
function checkOf(group: Partial<PartitionGroupStatus>) {
  const state = { group, calls: 0 };
  const check = new InSyncCheck(async () => {
    state.calls++;
    return { node: 3, groups: [{ ...HEALTHY, ...state.group } as PartitionGroupStatus] };
  });
  return { state, check };
}

test('a node is out of sync while a replica of its own is behind or being rebuilt', async (t) => {
  for (const group of [{ inSync: [1, 2] }, { rebuilding: [3] }])
    for (const once of [false, true]) t.regex(String(await checkOf(group).check.whyNot(once)), /catching up: 4/);
});

test("another node's replica and an unfinished move do not fail the check", async (t) => {
  for (const group of [{ inSync: [1, 3] }, { members: [1, 2], inSync: [1, 2] }])
    t.is(await checkOf(group).check.whyNot(false), null);
});

test('with once, the check ignores partitions without a leader and keeps passing', async (t) => {
  const { state, check } = checkOf({ leader: -1, inSync: [1] });
  t.regex(String(await check.whyNot(false)), /no leader: 4/);
  t.is(await check.whyNot(true), null);
  state.group = { inSync: [1, 2] };
  t.is(await check.whyNot(true), null);
  t.not(await check.whyNot(false), null);
});

test('concurrent checks share one request', async (t) => {
  const { state, check } = checkOf({});
  await Promise.all([check.whyNot(false), check.whyNot(false)]);
  t.is(state.calls, 1);
});

test('callboard health prints the reason, and exits with 0 only if the check passes', async (t) => {
  const reasons = ['behind', 'behind'];
  const view = { unready: () => null, outOfSync: async () => reasons.pop() ?? null, metrics: () => [] };
  const admin = await startAdmin({ host: '127.0.0.1', port: 0, view });
  t.is(await health(admin.port), '0 ready');
  t.is(await health(admin.port, '--in-sync'), '1 not in sync: behind');
  t.is(await health(admin.port, '--in-sync', '--wait', '1min'), '0 in sync');
  await admin.close();
  t.regex(await health(admin.port, '--live'), /^3 no answer: http:.*ECONNREFUSED/);
});

test('a refused scrape gives the reason why the login failed', async (t) => {
  const { admin, stop } = await startNode({
    engine: 'memory',
    'auth.enabled': true,
    'admin.password': 'test-password',
  });
  t.teardown(stop);
  const headers = { authorization: `Basic ${btoa('admin:wrong')}` };
  const response = await fetch(`http://127.0.0.1:${admin.port}/metrics`, { headers });
  t.is(response.status, 403);
  t.regex(await response.text(), /^invalid user name or credentials/);
});
