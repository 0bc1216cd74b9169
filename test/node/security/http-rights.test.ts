/**
 * Every admin API and registry route needs a login, is denied without each of its rights, and is allowed with them.
 * Every response of the admin API also matches the OpenAPI document.
 */
import { deepStrictEqual } from 'node:assert';
import { subscribe } from 'node:diagnostics_channel';
import test from 'ava';
import type { FastifyInstance } from 'fastify';
import { readResponses } from '../../../src/admin/openapi.ts';
import { Management } from '../../../src/admin/rabbitmq/management.ts';
import { basic } from '../../support/http.ts';
import { responseCheck } from '../../support/openapi.ts';
import { PASSWORD, rule, secureNode, weaker } from '../../support/secure-node.ts';
import { HTTP_ROWS, type HttpCase, PARAMETERS, STATIC_ROUTES } from '../../support/security/http-rights-table.ts';

/** Taken from fastify, so that it includes routes that are not in the OpenAPI document. */
const served = new Set<string>();
subscribe('fastify.initialization', (message) => {
  (message as { fastify: FastifyInstance }).fastify.addHook('onRoute', ({ method, url }) => {
    if (method !== 'HEAD') served.add(`${method} ${url}`);
  });
});

const secure = await secureNode({ 'tls.except': 'admin,kafka', 'amqp.port': 0 });
await secure.addUser('app');
await secure.admin.admin().createTopic('t');
await secure.admin
  .producer()
  .sendBatch(
    ['resent', 'redriven', 'discarded'].map((value) => ({ topic: 'q.dlq', value, headers: { 'dlq.queue': 'q' } })),
  );
const declared = { durable: true, autoDelete: false, arguments: {} };
await new Management(secure.admin).changeAll('/', [
  { change: 'queue', name: 'a', ...declared },
  { change: 'exchange', name: 'x', type: 'fanout', internal: false, ...declared },
]);
const url = `http://127.0.0.1:${secure.node.admin.port}`;
const differences = await responseCheck(url);
test.after.always(() => secure.stop());

async function send(route: string, { body, query = '' }: HttpCase, headers = {}) {
  const [method = '', template = ''] = route.split(' ');
  const path = template.replace(/([\w-]+)\/:\w+\??/g, (_, parent) => `${parent}/${PARAMETERS[parent] ?? 'other'}`);
  const response = await fetch(`${url}${path}?${query}`, {
    method,
    headers,
    body: JSON.stringify(body),
  });
  const { status } = response;
  const text = await response.text();
  if (template.startsWith('/api/v1/'))
    deepStrictEqual(differences(route.replace('/api/v1', ''), status, JSON.parse(text || 'null')), []);
  return { status, text };
}

test('every route has a row in http-rights-table.ts', async (t) => {
  await send('GET /api/v1/login', {});
  t.deepEqual([...served].sort(), [...HTTP_ROWS.keys(), ...STATIC_ROUTES].sort());
});

test('every route of the admin API has a response schema', async (t) => {
  const described = Object.keys((await readResponses()).routes).map((route) => route.replace(' ', ' /api/v1'));
  const routes = [...HTTP_ROWS.keys()].filter((route) => route.includes(' /api/v1/'));
  t.deepEqual(described, routes.sort(), 'run "npm run generate -- api"');
});

for (const [route, [needed, options = {}]] of HTTP_ROWS)
  test.serial(`${route} needs its rights`, async (t) => {
    t.is((await send(route, options)).status, needed === 'public' ? (options.status ?? 200) : 401);
    const rights = needed === 'public' ? [] : needed.split(', ').filter(Boolean);
    for (const missing of [...rights, undefined]) {
      const rules = rights
        .flatMap((right) => (right === missing ? weaker(right) : [right]))
        .map((right) => rule('app', right));
      await secure.access.addRules(rules);
      const { status, text } = await send(route, options, basic('app', PASSWORD)).finally(() =>
        secure.access.removeRules(rules),
      );
      const outcome = `without ${missing}: ${status} ${text.slice(0, 300)}`;
      if (options.lists !== undefined)
        t.deepEqual([status, text.includes(`"${options.lists}"`)], [200, missing === undefined], outcome);
      else if (missing !== undefined) t.is(status, options.deniedStatus ?? 403, outcome);
      else t.true(options.status === undefined ? status < 300 : status === options.status, outcome);
    }
  });
