/** The people behind an app, and the end of their logins. */
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { appNode } from '../../support/apps/node.ts';
import { apiClient } from '../../support/http.ts';
import { startProvider } from '../../support/oidc-provider.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const many = Array.from({ length: 2_000 }, (_, index) => `group-${index}`);
const provider = await startProvider('https://portal.invalid/', {
  ann: ['shop-team'],
  bob: ['bank-team'],
  Eve: ['shop-team'],
  temp: ['shop-team', 'Contractors'],
  joiner: ['shop-team', ...many],
});
const { node, admin, create, logIn, run, stop } = await appNode(undefined, provider.settings);
const anonymous = apiClient(`http://127.0.0.1:${node.admin.port}`);
const signOn = (account: string) => provider.logIn(anonymous, account);
const [shop, bank] = await Promise.all([create('shop'), create('bank')]);
await run('app alter shop --team shop-team');
await Promise.all([shop.http.send('shop.orders', ['first']), bank.http.send('bank.loans', ['secret'])]);
test.after.always(async () => {
  await stop();
  provider.stop();
});

test.serial("a team has its app's rights, grants its topics and replaces its secrets, but does no more", async (t) => {
  const ann = await signOn('ann');
  t.like(await ann('GET /login'), { teams: ['shop'], administers: false });
  t.like(await ann('GET /apps'), { total: 1, items: [{ name: 'shop', team: 'shop-team' }] });
  await ann.send('shop.orders', ['second']);
  await ann('POST /apps/bank/grants', { access: 'consume', topic: 'shop.orders' });
  t.is((await bank.http('GET /topics/shop.orders/messages')).items.length, 2);
  await ann('DELETE /apps/bank/grants?access=consume&topic=shop.orders');
  const { password, signingKey } = await ann('PATCH /apps/shop', { newSecrets: true, graceMs: 600_000 });
  await logIn('shop', password);
  const audit = JSON.stringify(await admin.http('GET /audit?search=sso:ann'));
  t.regex(audit, /alterUser.*alterAcls/);
  t.false(audit.includes(password) || audit.includes(signingKey));
  const refused = [
    ['GET /topics/bank.loans/messages'],
    ['GET /apps/bank'],
    ['GET /apps/shop/affected'],
    ['GET /apps/shop/affected?grant=bank.*'],
    ['DELETE /apps/shop'],
    ['PATCH /apps/bank', { newSecrets: true }],
    ['PATCH /apps/shop', { storedBytesMax: null }],
    ['PATCH /apps/shop', { team: 'everyone' }],
    ...['bank.loans', 'shop*', 'shop'].map(
      (topic) => ['POST /apps/shop/grants', { access: 'consume', topic }] as const,
    ),
  ] as const;
  for (const [route, body] of refused) t.is((await ann.attempt(route, body)).status, 403, route);
  t.is((await shop.http.attempt('PATCH /apps/shop', { newSecrets: true })).status, 403);
});

test.serial('a team is exported, applied, and ends with its app', async (t) => {
  await t.throwsAsync(signOn('bob'), { message: /no rule allows anything/ });
  await admin.http('POST /configuration', { document: { apps: [{ name: 'bank', team: 'sso-group:bank-team' }] } });
  t.like((await admin.http('GET /configuration')).apps, [{ team: 'bank-team' }, { team: 'shop-team' }]);
  const bob = await signOn('bob');
  await bob('GET /topics/bank.loans/messages');
  await run('app delete bank');
  await run('app create bank --adopt');
  await until(async () => (await bob.attempt('GET /topics/bank.loans/messages')).status === 403);
});

test.serial('a logout ends the reads that wait', async (t) => {
  const { token } = await anonymous('POST /login', { user: 'admin', password: PASSWORD });
  const logins = [await signOn('ann'), apiClient(anonymous.url, { authorization: `Bearer ${token}` })];
  for (const topic of ['shop.busy', 'shop.quiet']) await admin.client.admin().createTopic(topic);
  const reads = logins.flatMap((api) =>
    ['busy', 'quiet'].map((name) => api.attempt(`GET /topics/shop.${name}/messages?waitMs=20000`)),
  );
  await sleep(300);
  for (const api of logins) await api('DELETE /login');
  await admin.http.send('shop.busy', ['after the logout']);
  for (const { status } of await Promise.all(reads)) t.is(status, 401);
});

test.serial('a ban reaches the logins of a group without rules, and what they have left behind', async (t) => {
  const [ann, eve, temp, joiner] = await Promise.all([signOn('ann'), signOn('Eve'), signOn('temp'), signOn('joiner')]);
  await temp('POST /repeats', { topic: 'shop.orders', name: 'beat', everyMs: 3_600_000, message: { value: 'x' } });
  const listed = async () =>
    (await admin.http('GET /logins?search=sso:')).items.map(({ user }: { user: string }) => user);
  t.deepEqual([...new Set(await listed())], ['sso:ann', 'sso:bob', 'sso:Eve', 'sso:joiner', 'sso:temp']);
  for (const name of ['sso-group:contractors', 'sso:eve', 'sso-group:group-1999'])
    await admin.http('POST /bans', { type: 'user', name });
  for (const api of [eve, temp, joiner])
    t.like(await api.attempt('GET /topics'), { body: { error: { code: 'BANNED' } } });
  t.regex((await ann('GET /repeats')).items[0].refusal, /is banned/);
  t.deepEqual([...new Set(await listed())], ['sso:ann', 'sso:bob']);
});
