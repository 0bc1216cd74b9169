/** RabbitMQ's management API, checked against what AMQP clients see. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { Message } from 'amqplib';
import test from 'ava';
import { drain, send, subscribe } from '../../support/amqp/harness.ts';
import { ALL, managedNode, PASSWORD } from '../../support/amqp/management-harness.ts';
import { until } from '../../support/until.ts';

const { node, url, as, call, api, login, newHost } = await managedNode();
test.after.always(() => node.stop());

const namesOf = (items: { name: string }[]): string[] => items.map(({ name }) => name);

test('topology that the API declares is that of AMQP clients, with any names', async (t) => {
  const { vhost, channel } = await newHost(t);
  const name = 'zäh/100% #1?';
  const [queue, exchange] = ['queues', 'exchanges'].map((kind) => `/${kind}/${vhost}/${encodeURIComponent(name)}`);
  const args = { 'x-max-length': 5, 'x-own': { list: [1, 'two'] } };
  t.is((await call(`PUT ${queue}`, { durable: 'true', arguments: args })).status, 201);
  t.is((await call(`PUT ${queue}`, { arguments: args })).status, 204);
  t.like(await call(`PUT ${queue}`, {}), { status: 400, body: { error: 'bad_request' } });
  await api(`PUT ${exchange}`, { type: 'headers' });
  await channel.assertQueue(name, { arguments: args });
  t.like(await api(`GET ${queue}`), { name, vhost, type: 'classic', durable: true, arguments: args });

  const ends = `/bindings/${vhost}/e/${encodeURIComponent(name)}/q/`;
  const bound = await call(`POST ${ends}${encodeURIComponent(name)}`, {
    routing_key: 'a/b~',
    arguments: { kind: 'x' },
  });
  await send(channel, '', 'a', { headers: { kind: 'x' } }, name);
  t.is(await drain(channel, name), 'a');
  t.deepEqual(
    (await api(`GET ${queue}/bindings`)).map(({ source }: { source: string }) => source),
    ['', name],
  );
  t.like(await api(`GET ${exchange}/bindings/source`), [{ routing_key: 'a/b~', arguments: { kind: 'x' } }]);
  await api(`DELETE ${ends}${bound.headers.get('location')}`);
  t.deepEqual(await api(`GET ${exchange}/bindings/source`), []);

  for (const path of [queue, exchange]) {
    await api(`DELETE ${path}`);
    for (const method of ['GET', 'DELETE']) t.is((await call(`${method} ${path}`)).status, 404);
  }
});

test('messages are published, counted, peeked at, taken and purged', async (t) => {
  const { vhost, channel } = await newHost(t);
  const queue = `/queues/${vhost}/q`;
  await channel.assertQueue('q', { arguments: { 'x-queue-type': 'quorum', 'x-delivery-limit': 1 } });
  const properties = { content_type: 'text/plain', priority: 2, headers: { nested: { n: 1 }, toString: 'a' } };
  const publish = (routing_key: string, payload: string, payload_encoding = 'string') =>
    api(`POST /exchanges/${vhost}/amq.default/publish`, { routing_key, payload, payload_encoding, properties });
  t.deepEqual([await publish('q', 'grüß'), await publish('none', '')], [{ routed: true }, { routed: false }]);
  await publish('q', '/w==', 'base64');
  await publish('q', 'third');

  for (let round = 0; round < 3; round++)
    t.like(await api(`POST ${queue}/get`, { count: 2, ackmode: 'ack_requeue_true', encoding: 'auto' }), [
      { payload: 'grüß', payload_encoding: 'string', payload_bytes: 6, message_count: 2, properties },
      { payload: '/w==', payload_encoding: 'base64' },
    ]);
  t.like(await api(`POST ${queue}/get`, { count: '1', ackmode: 'ack_requeue_false', truncate: 2 }), [
    { payload: 'gr' },
  ]);
  await channel.prefetch(1);
  const consumer = await subscribe(channel, 'q');
  t.like((await consumer.next()).properties, { contentType: 'text/plain', priority: 2, headers: { nested: { n: 1 } } });
  t.like(await api(`GET ${queue}`), {
    messages: 2,
    messages_ready: 1,
    messages_unacknowledged: 1,
    delivery_limit: 1,
    message_stats: { publish: 3 },
    consumer_details: [{ consumer_tag: consumer.consumerTag, prefetch_count: 1, ack_required: true }],
  });
  t.is((await call(`DELETE ${queue}?if-unused=true`)).status, 400);
  await api(`DELETE ${queue}/contents`);
  t.deepEqual(await api(`GET ${queue}?columns=messages,message_stats.publish`), {
    messages: 1,
    message_stats: { publish: 3 },
  });
});

test('lists are filtered, sorted and paged', async (t) => {
  const { vhost, channel } = await newHost(t);
  const names = Array.from({ length: 520 }, (_, index) => `q${1_000 + index}`);
  await api(`POST /definitions/${vhost}`, { queues: names.map((name) => ({ name })) });
  await send(channel, 'q1300', 'ab');
  const list = (query: string) => api(`GET /queues/${vhost}/?${query}`);
  t.deepEqual(namesOf(await list('')), names);
  const page = await list('page=2&page_size=3&use_regex=true&name=%5EQ10[01]');
  t.like(page, { page: 2, page_count: 7, item_count: 3, filtered_count: 20, total_count: 520 });
  t.deepEqual(namesOf(page.items), ['q1003', 'q1004', 'q1005']);
  t.like(await list('page=1&page_size=1&sort=messages&sort_reverse=true'), { items: [{ name: 'q1300', messages: 2 }] });
  for (const query of ['page=0', 'page=9&page_size=100', 'page=1&page_size=501', 'use_regex=true&name=(a%2B)%2B$'])
    t.is((await call(`GET /queues/${vhost}?${query}`)).status, 400, query);
});

test('connections and channels are listed, and closed', async (t) => {
  const { vhost, connection, channel } = await newHost(t);
  await channel.assertQueue('q');
  await subscribe(channel, 'q', { noAck: true });
  const [found, ...others] = await api(`GET /vhosts/${vhost}/connections`);
  t.like([found, others.length], [{ user: 'admin', channels: 1, port: node.port, ssl: false }, 0]);
  const path = `/connections/${encodeURIComponent(found.name)}`;
  t.like(await api(`GET ${path}/channels`), [{ number: 1, confirm: true, consumer_count: 1 }]);
  t.like(await api(`GET /consumers/${vhost}`), [{ queue: { name: 'q', vhost }, ack_required: false }]);
  const closed = new Promise((resolve) => connection.once('close', resolve));
  await api(`DELETE ${path}`);
  await closed;
});

test('a deleted virtual host loses its clients, messages and permissions, and its name can be used again', async (t) => {
  const { vhost, connection, channel } = await newHost(t, { default_queue_type: 'quorum', tags: 'a, b' });
  await api(`PUT /users/${vhost}`, { password: PASSWORD, tags: '' });
  await api(`PUT /permissions/${vhost}/${vhost}`, ALL);
  await api(`PUT /policies/${vhost}/p`, { pattern: '', definition: { 'max-length': 9 } });
  await channel.assertQueue('q');
  await send(channel, 'q', 'old');
  t.like(await api(`GET /vhosts/${vhost}`), { tags: ['a', 'b'], messages: 3 });
  t.like(await api(`GET /queues/${vhost}/q`), { type: 'quorum' });
  const closed = new Promise((resolve) => connection.once('close', resolve));
  await api(`DELETE /vhosts/${vhost}`);
  await closed;
  await t.throwsAsync(login(t, vhost));
  t.is((await call(`GET /queues/${vhost}`)).status, 404);

  await api(`PUT /vhosts/${vhost}`);
  t.deepEqual([await api(`GET /queues/${vhost}`), await api(`GET /policies/${vhost}`)], [[], []]);
  await t.throwsAsync((await login(t, vhost, vhost)).channel.assertQueue('q'), { code: 403 });
  const again = (await login(t, vhost)).channel;
  await again.assertQueue('q');
  await send(again, 'q', 'new');
  t.is(await drain(again, 'q'), 'new');
  t.regex((await call('DELETE /vhosts/%2F')).body.reason, /amqp\.vhosts/);
});

test('permissions become rules that apply to open connections and to the API', async (t) => {
  const { vhost, channel } = await newHost(t);
  const permit = (patterns: object) => call(`PUT /permissions/${vhost}/app`, { ...ALL, ...patterns });
  await api('PUT /users/app', { password: PASSWORD, tags: 'management' });
  await channel.assertQueue('other');
  const own = '^(app\\..*|amq\\.default)$';
  t.is((await permit({ configure: own, write: own, read: own })).status, 201);
  t.like(await api('GET /users/app/permissions'), [{ vhost, configure: own }]);
  const app = (await login(t, vhost, 'app')).channel;
  await app.assertQueue('app.jobs');
  t.deepEqual(namesOf((await as('app')(`GET /queues/${vhost}`)).body), ['app.jobs']);
  t.deepEqual(
    (await as('app')('GET /connections')).body.map(({ user }: { user: string }) => user),
    ['app'],
  );
  t.regex((await permit({ read: '\\.log$' })).body.reason, /not a list of names and prefixes/);
  await api(`DELETE /permissions/${vhost}/app`);
  await t.throwsAsync(app.assertQueue('app.more'), { code: 403 });
  await api('PUT /users/app', { password_hash: '' });
  t.is((await as('app')('GET /whoami')).status, 401);
  await api('DELETE /users/app');
  t.is((await call('GET /users/app')).status, 404);
});

test('each tag gives its rights, and a user without rights changes and reads nothing', async (t) => {
  const { vhost, channel } = await newHost(t);
  await channel.assertQueue('q');
  await send(channel, 'q', 'a');
  const [connection] = await api(`GET /vhosts/${vhost}/connections`);
  const policy = { pattern: '^none$', definition: { 'max-length': 1 } };
  const attempts: [route: string, tags: string, body?: object][] = [
    ['GET /nodes', 'monitoring administrator'],
    ['GET /nodes/callboard@node1/memory', 'monitoring administrator'],
    [`PUT /policies/${vhost}/p`, 'policymaker administrator', policy],
    [`PUT /operator-policies/${vhost}/p`, 'administrator', policy],
    ...['users', 'users/admin', 'permissions', 'definitions', `definitions/${vhost}`].map((path): [string, string] => [
      `GET /${path}`,
      'administrator',
    ]),
    ['POST /definitions', 'administrator', { queues: [] }],
    ['PUT /users/made', 'administrator', { password: PASSWORD }],
    [`PUT /permissions/${vhost}/made`, 'administrator', ALL],
    ['DELETE /users/made', 'administrator'],
    ['PUT /vhosts/made', 'administrator'],
    ['DELETE /vhosts/made', 'administrator'],
    ['PUT /cluster-name', 'administrator', { name: 'made' }],
    [`PUT /queues/${vhost}/made`, ''],
    [`DELETE /queues/${vhost}/q`, ''],
    [`DELETE /queues/${vhost}/q/contents`, ''],
    [`POST /queues/${vhost}/q/get`, '', { ackmode: 'ack_requeue_true' }],
    [`PUT /exchanges/${vhost}/made`, '', { type: 'topic' }],
    [`POST /exchanges/${vhost}/amq.default/publish`, '', { routing_key: 'q', payload: '' }],
    [`POST /bindings/${vhost}/e/amq.topic/q/q`, ''],
  ];
  for (const tag of ['management', 'monitoring', 'policymaker', 'administrator']) {
    await api(`PUT /users/${tag}`, { password: PASSWORD, tags: [tag] });
    await api(`PUT /permissions/${vhost}/${tag}`, { configure: '', write: '^$', read: '^$' });
    t.deepEqual((await as(tag)('GET /whoami')).body, { name: tag, tags: [tag] });
    for (const [route, tags, body] of attempts) {
      const { status } = await as(tag)(route, body);
      t.true(tags.includes(tag) ? status < 300 : status === 401, `${tag}: ${route}: ${status}`);
    }
    const closing =
      tag !== 'administrator' && (await as(tag)(`DELETE /connections/${encodeURIComponent(connection.name)}`));
    t.true(!closing || [401, 404].includes(closing.status));
  }
  t.is(await drain(channel, 'q'), 'a');
});

test('the overview and health checks answer, and other origins, missing logins and bad input are refused', async (t) => {
  t.like(await api('GET /overview'), { product_name: 'Callboard', rabbitmq_version: '4.2.0' });
  t.like(await api('GET /nodes'), [{ running: true, disk_free_alarm: false }]);
  for (const check of ['alarms', 'virtual-hosts', `port-listener/${node.port}`, 'protocol-listener/amqp091'])
    t.deepEqual(await api(`GET /health/checks/${check}`), { status: 'ok' });
  t.is((await call('GET /health/checks/protocol-listener/stomp')).status, 503);
  t.is((await fetch(`${url}/overview`)).status, 401);
  t.is((await fetch(`${url}/overview`, { headers: { origin: 'http://elsewhere.test' } })).status, 403);
  const publish = 'POST /exchanges/%2F/amq.topic/publish';
  const bad: [string, unknown][] = [
    ['PUT /queues/%2F/bad', []],
    ['PUT /queues/%2F/bad', { durable: 'maybe' }],
    ['PUT /queues/%2F/bad', { arguments: { 'x-message-ttl': 'soon' } }],
    [`PUT /queues/%2F/${'é'.repeat(128)}`, {}],
    ['PUT /exchanges/%2F/bad', { type: 'x-random' }],
    [publish, { routing_key: '', payload: '!', payload_encoding: 'base64' }],
    [publish, { routing_key: '', payload: '', properties: { user_id: 'another' } }],
    ['PUT /policies/%2F/bad', { pattern: '', definition: { 'federation-upstream': 'a' } }],
    ['PUT /policies/%2F/bad', { pattern: '(', definition: { expires: 1 } }],
    ['PUT /vhost-limits/%2F/max-queues', { value: 1 }],
    [`PUT /vhosts/${'v'.repeat(65)}`, {}],
    ['PUT /users/bad', { password_hash: 'short' }],
  ];
  for (const [route, body] of bad) t.is((await call(route, body)).status, 400, route);
});

test('a port that was asked for and is in use fails the start', async (t) => {
  const taken = createServer().listen(0, '127.0.0.1');
  t.teardown(() => taken.close());
  await once(taken, 'listening');
  const { port } = taken.address() as { port: number };
  await t.throwsAsync(managedNode({ 'amqp.managementPort': port }), { message: /in use.*amqp\.managementPort/ });
});

test('queues and exchanges report what has happened to their messages', async (t) => {
  const { vhost, channel } = await newHost(t);
  const read = () => api(`GET /queues/${vhost}/q`);
  await channel.assertQueue('q', { arguments: { 'x-single-active-consumer': true } });
  for (const key of ['a.*', '*.b']) await channel.bindQueue('q', 'amq.topic', key);
  await channel.get('q');
  for (const size of [1, 10, 100, 1_000]) channel.publish('amq.topic', 'a.b', Buffer.alloc(size));
  await send(channel, 'nowhere', 'ab', { mandatory: true }, 'amq.topic');
  await channel.get('q', { noAck: true });
  channel.nack((await channel.get('q')) as Message);
  t.like(await read(), { consumer_utilisation: 0, single_active_consumer_tag: null });
  await channel.prefetch(1);
  const active = await subscribe(channel, 'q');
  await subscribe(channel, 'q');
  await active.next();
  t.like(await read(), {
    message_bytes: 1_110,
    message_bytes_ready: 1_100,
    message_bytes_unacknowledged: 10,
    message_stats: { publish: 4, get_empty: 1, get_no_ack: 1, get: 1, deliver: 1, deliver_get: 3, redeliver: 1 },
    single_active_consumer_tag: active.consumerTag,
    consumer_details: [{ active: true }, { active: false, activity_status: 'waiting' }],
  });
  t.like(await api(`GET /exchanges/${vhost}/amq.topic`), { message_stats: { publish_in: 6, publish_out: 4 } });
  t.like(await api('GET /overview'), { message_stats: { return_unroutable: 2 } });
  await until('the consumer counts as busy', async () => (await read()).consumer_utilisation < 0.7);
  await channel.purgeQueue('q');
  await until('it counts as free', async () => (await read()).consumer_utilisation > 0.7);
});

test('a node reports its memory, connections and limits', async (t) => {
  await (await newHost(t)).channel.assertQueue('q');
  const [{ name, ...figures }] = await api('GET /nodes');
  for (const field of ['mem_used', 'mem_limit', 'disk_free_limit', 'sockets_used', 'sockets_total'])
    t.true(Number.isInteger(figures[field]) && figures[field] > 0, field);
  const { total, strategy: _, ...parts } = (await api(`GET /nodes/${name}/memory`)).memory;
  t.true(parts.queue_procs > 0 && parts.connection_other > 0);
  t.is(
    Object.values<number>(parts).reduce((sum, bytes) => sum + bytes),
    total.rss,
  );
  t.is((await call('GET /nodes/other/memory')).status, 404);
});

test('rates follow the traffic', async (t) => {
  const { vhost, channel } = await newHost(t);
  await channel.assertQueue('q');
  await until('the rate shows', async () => {
    await send(channel, 'q', 'abc');
    return (await api(`GET /queues/${vhost}/q`)).message_stats.publish_details.rate > 0;
  });
  t.true((await api('GET /overview')).message_stats.publish >= 3);
});
