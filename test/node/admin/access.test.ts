/** The admin API of a node that requires a login. */
import anyTest from 'ava';
import { type ApiClient, apiClient, basic } from '../../support/http.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const password = 'a-test-password';
const node = await startNode({ engine: 'memory', 'auth.enabled': true, 'admin.password': password });
const anonymous = apiClient(`http://127.0.0.1:${node.admin.port}`);
const logIn = async (user: string) =>
  apiClient(anonymous.url, { authorization: `Bearer ${(await anonymous('POST /login', { user, password })).token}` });
const admin = await logIn('admin');
anyTest.after.always(() => node.stop());

async function newUser(name: string): Promise<ApiClient> {
  await admin('POST /users', { name, password });
  return logIn(name);
}

/** Every route that needs a login, with `name` for each parameter. */
async function routes(name: string): Promise<string[]> {
  const { paths } = await anonymous('GET /openapi.json');
  return Object.entries<object>(paths)
    .flatMap(([path, operations]) =>
      Object.keys(operations).map((method) => `${method.toUpperCase()} ${path.replace(/\{\w+\}/g, name)}`),
    )
    .filter((route) => !['POST /login', 'GET /openapi.json'].includes(route) && !route.includes(' /login/oidc'));
}

anyTest.before(async () => {
  await admin.send('private', ['private']);
  await admin('POST /groups/private/commit', { topic: 'private', cursor: '0:0' });
  await admin('POST /queues', { name: 'private-work', topics: ['private'] });
  await admin('POST /scheduled', { topic: 'private', message: { value: 'private' }, delayMs: 1e7 });
  await admin('POST /repeats', { topic: 'private', name: 'daily', message: { value: 'private' }, everyMs: 1e7 });
});

test('every route needs a login', async (t) => {
  for (const route of await routes('private')) t.is((await anonymous.attempt(route)).status, 401, route);
  t.like(await anonymous.attempt('POST /login', { user: 'admin', password: 'wrong' }), { status: 401 });
  t.like(await apiClient(admin.url, basic('admin', password))('GET /login'), { user: 'admin' });
});

test('a user without rights sees no names and changes nothing', async (t) => {
  const user = await newUser('guest');
  for (const route of new Set([...(await routes('private')), ...(await routes('private-work'))])) {
    if (route === 'DELETE /login') continue;
    const { status, body } = await user.attempt(route);
    // The user's own refusals repeat the names that it has sent.
    const shown =
      route === 'GET /refusals' ? body.items.filter(({ user }: { user: string }) => user !== 'guest') : body;
    const isHarmless = route.startsWith('GET') && !`${route}${JSON.stringify(shown)}`.includes('private');
    t.true(status < 500 && (status >= 400 || isHarmless), `${route}: ${status} ${JSON.stringify(body)}`);
  }
});

test('only a scrape with rights gets the metrics that name topics', async (t) => {
  t.regex(await admin.metrics(), /topic="private"/);
  t.regex(await anonymous.metrics(), /callboard_requests_total/);
  t.notRegex(await anonymous.metrics(), /private/);
  t.regex(await (await newUser('scraper')).metrics(), /^the credentials do not allow/);
});

test('rules, topic modes, bans and password changes apply to an open login, and are audited', async (t) => {
  const user = await newUser('reader');
  const readGets = (status: number) =>
    until(`status ${status}`, async () => (await user.attempt('GET /topics/private/messages')).status === status, {
      retryErrors: true,
    });
  const rule = { user: 'reader', action: 'read', type: 'topic', name: 'private' };
  await admin('POST /acls', rule);
  await readGets(200);
  await t.throwsAsync(user.send('private', ['x']), { message: /403/ });
  for (const [deny, body, allow, undo] of [
    ['POST /bans', { type: 'user', name: 'reader' }, 'DELETE /bans?type=user&name=reader'],
    ['PUT /topics/private/access', { mode: 'write-only' }, 'PUT /topics/private/access', { mode: 'read-write' }],
    [`DELETE /acls?${new URLSearchParams(rule)}`, undefined, 'POST /acls', rule],
  ] as const) {
    await admin(deny, body);
    await readGets(403);
    await admin(allow, undo);
    await readGets(200);
  }
  await admin('PATCH /users/reader', { password: 'another-password' });
  await readGets(401);
  await admin('DELETE /users/reader');
  await until('the audit entry', async () => (await admin('GET /audit?search=deleteUser')).items[0].user === 'admin', {
    retryErrors: true,
  });
});

test('logging out invalidates the token', async (t) => {
  const second = await logIn('admin');
  await second('DELETE /login');
  t.like(await second.attempt('GET /login'), { status: 401 });
});
