/** The refusals, figures and grants that the members of an app's team see. */
import test from 'ava';
import { apiClient, basic } from '../../support/http.ts';
import { startProvider } from '../../support/oidc-provider.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

test("a team member sees her app's refusals and the grants on its topics, and nothing of other apps", async (t) => {
  const provider = await startProvider('https://portal.invalid/', { ann: ['shop-team'] });
  t.teardown(() => provider.stop());
  const node = await startNode({ ...provider.settings, engine: 'memory', 'admin.password': PASSWORD });
  t.teardown(() => node.stop());
  const url = `http://127.0.0.1:${node.admin.port}`;
  const admin = apiClient(url, basic('admin', PASSWORD));
  const create = async (name: string, team?: string) =>
    apiClient(url, basic(name, (await admin('POST /apps', { name, team })).password));
  const [shop, bank] = [await create('shop', 'shop-team'), await create('bank')];
  const ann = await provider.logIn(apiClient(url), 'ann');

  await admin('POST /apps/bank/grants', { access: 'consume', topic: 'rates' });
  await ann('POST /apps/bank/grants', { access: 'consume', topic: 'shop.prices' });
  t.deepEqual((await ann('GET /apps/shop/grants')).items, [{ app: 'bank', access: 'consume', topic: 'shop.prices' }]);
  t.deepEqual((await shop('GET /apps/shop/grants')).items, []);
  t.deepEqual(Object.keys(await ann('GET /apps/shop/history')), [
    'producedBytes',
    'consumedBytes',
    'refusals',
    'storedBytes',
  ]);

  await t.throwsAsync(bank.send('payroll', ['x']));
  await t.throwsAsync(bank.send('shop.orders', ['x']));
  await t.throwsAsync(shop.send('bank.loans', ['x']));
  const { items } = await until(() => ann('GET /refusals?sort=user'), { accept: ({ total }) => total >= 2 });
  t.is(items.length, 2);
  t.like(items, [
    { user: 'bank', topic: 'shop.orders', app: 'shop', code: 'TOPIC_DENIED', message: '' },
    { user: 'shop', topic: 'bank.loans', app: '', code: 'TOPIC_DENIED' },
  ]);
  t.regex(items[1].message, /no \w+ right on topic bank.loans/);
  for (const route of ['grants', 'history']) t.is((await ann.attempt(`GET /apps/bank/${route}`)).status, 403);
});
