/** Chromium logs in through a provider, while a proxy sends each request to the next node of a cluster. */
import { needs } from '../../../support/optional.ts';
import { cluster, nodeApi, provider, startPortal } from '../../../support/portal/single-sign-on.ts';
import { until } from '../../../support/until.ts';

const test = needs('chromium');

test.before(() => startPortal(3));

test('a login begins on one node, completes on another, outlives that node, and ends on a third', async (t) => {
  const { token } = await nodeApi(2)('POST /login/oidc/token', await provider.authorize(nodeApi(1), 'operator'));
  t.like(await nodeApi(3, token)('GET /login'), { user: 'sso:operator' });
  await cluster.node(2).stop();
  t.like(await nodeApi(1, token)('GET /login'), { user: 'sso:operator' });
  await nodeApi(3, token)('DELETE /login');
  await until(async () => (await nodeApi(1, token).attempt('GET /login')).status === 401);
});
