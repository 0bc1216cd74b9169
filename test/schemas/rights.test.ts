/** Who may bind and change a subject, and each user's share of the registry. */
import test from 'ava';
import { basic } from '../support/http.ts';
import { PASSWORD, secureNode } from '../support/secure-node.ts';

const secure = await secureNode({ 'tls.except': 'kafka,admin', 'auth.userShare': 0.01 });
test.after.always(() => secure.stop());

async function status(user: string, method: string, path: string, body?: object): Promise<number> {
  const url = `http://127.0.0.1:${secure.node.admin.port}${path}`;
  return (await fetch(url, { method, headers: basic(user, PASSWORD), body: JSON.stringify(body) })).status;
}
const register = (user: string, subject: string, doc: string) =>
  status(user, 'POST', `/registry/subjects/${subject}/versions`, { schema: JSON.stringify({ type: 'int', doc }) });
const bind = (user: string, topic: string, more = {}) =>
  status(user, 'PUT', `/api/v1/topics/${topic}/schema`, { value: ['orders-value'], ...more });

test("a binding needs the right on the subject, and never locks out the subject's owner", async (t) => {
  await secure.addUser('owner', 'all topic orders');
  await secure.addUser('producer', 'write topic orders');
  await secure.addUser('stranger', 'all topic other');
  t.is(await register('owner', 'orders-value', '1'), 200);
  t.is(await bind('stranger', 'other'), 403);
  t.is(await register('producer', 'orders-value', '2'), 200);

  t.is(await bind('admin', 'other'), 200);
  t.is(await bind('stranger', 'other', { onFailure: 'ignore' }), 200);
  t.is(await register('owner', 'orders-value', '3'), 200);
  t.is(await register('producer', 'orders-value', '4'), 403);
});

test('a user who has filled its share can still delete, and others can still register', async (t) => {
  await secure.addUser('greedy', 'all topic big');
  const large = (letter: string) => register('greedy', 'big', letter.repeat(50_000));
  t.is(await large('a'), 200);
  t.is(await large('b'), 400);
  t.is(await register('admin', 'small', 'c'.repeat(50_000)), 200);
  for (const query of ['', '?permanent=true'])
    t.is(await status('greedy', 'DELETE', `/registry/subjects/big${query}`), 200);
  t.is(await large('b'), 200);
});
