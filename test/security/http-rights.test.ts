/** Every admin API and registry route needs a login, is denied without each of its rights, and is allowed with them. */
import { subscribe } from 'node:diagnostics_channel';
import test from 'ava';
import type { FastifyInstance } from 'fastify';
import { Management } from '../../src/rabbitmq/management.ts';
import { basic } from '../support/http.ts';
import { PASSWORD, rule, secureNode, weaker } from '../support/secure-node.ts';
import { HTTP_ROWS, type HttpCase, PARAMETERS, STATIC_ROUTES } from './http-rights-table.ts';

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
  .sendBatch(['redriven', 'discarded'].map((value) => ({ topic: 'q.dlq', value, headers: { 'dlq.queue': 'q' } })));
const declared = { durable: true, autoDelete: false, arguments: {} };
await new Management(secure.admin).changeAll('/', [
  { change: 'queue', name: 'a', ...declared },
  { change: 'exchange', name: 'x', type: 'fanout', internal: false, ...declared },
]);
test.after.always(() => secure.stop());

async function send(route: string, { body, query = '' }: HttpCase, headers = {}) {
  const [method = '', template = ''] = route.split(' ');
  const path = template.replace(/([\w-]+)\/:\w+\??/g, (_, parent) => `${parent}/${PARAMETERS[parent] ?? 'other'}`);
  const response = await fetch(`http://127.0.0.1:${secure.node.admin.port}${path}?${query}`, {
    method,
    headers,
    body: JSON.stringify(body),
  });
  return { status: response.status, text: await response.text() };
}

test('every route has a row in http-rights-table.ts', async (t) => {
  await send('GET /api/v1/login', {});
  t.deepEqual([...served].sort(), [...HTTP_ROWS.keys(), ...STATIC_ROUTES].sort());
});

for (const [route, [needed, options = {}]] of HTTP_ROWS)
  test.serial(`${route} needs its rights`, async (t) => {
    t.is((await send(route, options)).status, needed === 'public' ? 200 : 401);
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
