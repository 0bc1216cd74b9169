/** Who may bind and change a subject, each user's share of the registry, and its other refusals. */
import test from 'ava';
import { basic } from '../../support/http.ts';
import { PASSWORD, secureNode } from '../../support/secure-node.ts';

const secure = await secureNode({ 'tls.except': 'kafka,admin', 'auth.userShare': 0.01 });
test.after.always(() => secure.stop());

function request(user: string, method: string, path: string, body?: object): Promise<Response> {
  const url = `http://127.0.0.1:${secure.node.admin.port}${path}`;
  return fetch(url, { method, headers: basic(user, PASSWORD), body: JSON.stringify(body) });
}
const status = async (...given: Parameters<typeof request>) => (await request(...given)).status;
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

test('the default compatibility level needs the right on the cluster', async (t) => {
  await secure.addUser('tenant', 'all topic');
  await secure.addUser('operator', 'alterConfigs cluster');
  for (const method of ['PUT', 'DELETE'])
    for (const [user, expected] of Object.entries({ tenant: 403, operator: 200 }))
      t.is(await status(user, method, '/registry/config', { compatibility: 'BACKWARD' }), expected);
});

test("refusals have Confluent's error codes, and what is in use cannot be deleted", async (t) => {
  const part = { schema: '{"type":"fixed","name":"Part","size":1}' };
  const whole = { schema: '["null","Part"]', references: [{ name: 'Part', subject: 'part', version: 1 }] };
  const steps: [route: string, code: number, body?: object][] = [
    ['POST /subjects/whole/versions', 42201, whole],
    ['POST /subjects/part/versions', 42201, {}],
    ['POST /subjects/part/versions', 42205, { ...part, id: 7 }],
    ['POST /subjects/a%00b/versions', 42208, part],
    ['POST /subjects/part/versions', 200, part],
    ['POST /subjects/whole/versions', 200, whole],
    ['POST /subjects/part', 40403, { schema: '"int"' }],
    ['GET /schemas/ids/999', 40403],
    ['GET /subjects/part/versions/0', 42202],
    ['GET /subjects/part/versions/2', 40402],
    ['GET /nothing', 404],
    ['PUT /config/part', 42203, { compatibility: 'SOME' }],
    ['PUT /config/part', 42205, { alias: 'whole' }],
    ['DELETE /subjects/part', 42206],
    ['PUT /../api/v1/topics/wholes/schema', 200, { value: ['whole'] }],
    ['DELETE /subjects/whole', 42206],
    ['DELETE /../api/v1/topics/wholes/schema', 204],
    ['DELETE /subjects/whole?permanent=true', 40405],
    ['DELETE /subjects/whole/versions/1?permanent=true', 40407],
    ['DELETE /subjects/whole', 200],
    ['DELETE /subjects/whole', 40404],
    ['DELETE /subjects/whole/versions/1', 40406],
    ['DELETE /subjects/part', 200],
    ['DELETE /subjects/part?permanent=true', 42206],
  ];
  for (const [route, code, body] of steps) {
    const [method = '', path] = route.split(' ');
    const response = await request('admin', method, `/registry${path}`, body);
    t.is(response.ok ? response.status : JSON.parse(await response.text()).error_code, code, route);
  }
});
