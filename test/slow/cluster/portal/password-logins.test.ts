/** Logins to the portal with a password, in a cluster whose nodes stop and start. */
import test from 'ava';
import { apiClient } from '../../../support/http.ts';
import { PASSWORD } from '../../../support/secure-node.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

test('a login counts and ends on every node, outlasts restarts, and needs no quorum', async (t) => {
  const cluster = await startCluster({ settings: { 'auth.enabled': true, 'admin.password': PASSWORD } });
  t.teardown(() => cluster.stop());
  const at = (id: number, token = '') => apiClient(cluster.node(id).adminUrl, { authorization: `Bearer ${token}` });
  const logIn = async (id: number, user = 'admin'): Promise<string> =>
    (await until(() => at(id)('POST /login', { user, password: PASSWORD }), { retryErrors: true })).token;
  const statusOf = async (id: number, token: string) => (await at(id, token).attempt('GET /login')).status;
  const everyNodeGives = (status: number, token: string) =>
    Promise.all([1, 2, 3].map((id) => until(async () => (await statusOf(id, token)) === status)));
  const admin = await logIn(1);
  const ends = {
    leaves: (token: string) => at(3, token)('DELETE /login'),
    changed: () => at(3, admin)('PATCH /users/changed', { password: 'another-password' }),
    deleted: () => at(3, admin)('DELETE /users/deleted'),
    banned: () => at(3, admin)('POST /bans', { type: 'user', name: 'banned' }),
  };
  for (const [name, end] of Object.entries(ends)) {
    await at(2, admin)('POST /users', { name, password: PASSWORD });
    const token = await logIn(1, name);
    for (const id of [2, 3]) t.is(await statusOf(id, token), 200, name);
    await end(token);
    await everyNodeGives(name === 'banned' ? 403 : 401, token);
  }

  await Promise.all(cluster.nodes.map((node) => node.kill()));
  const alone = cluster.node(1).start();
  const firstAnswer = await until(() => statusOf(1, admin), { retryErrors: true, accept: (status) => status < 500 });
  t.is(firstAnswer, 200);
  const withoutQuorum = await logIn(1);
  t.is(await statusOf(1, withoutQuorum), 200);
  t.is((await at(1, admin).attempt('DELETE /login')).status, 503);
  t.is(await statusOf(1, admin), 401);
  await Promise.all([alone, cluster.node(2).start(), cluster.node(3).start()]);
  await everyNodeGives(200, withoutQuorum);
  await everyNodeGives(401, admin);
});
