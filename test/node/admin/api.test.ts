/** The admin API and the labelled metrics of a real node with two shards. */
import { once } from 'node:events';
import { get } from 'node:http';
import { connect as connectTcp } from 'node:net';
import anyTest from 'ava';
import fc from 'fast-check';
import { formatCursor, parseCursor } from '../../../src/admin/messages/cursor.ts';
import { connect } from '../../../src/client/index.ts';
import { apiClient } from '../../support/http.ts';
import { seedOf } from '../../support/seeds.ts';
import { shardsOr } from '../../support/shards.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const node = await startNode({
  engine: 'memory',
  'topics.engine': 'local',
  shards: shardsOr(2),
  'metrics.seriesMax': 12,
  'admin.password': 'not-to-be-shown',
  'admin.allowedHosts': 'broker.test',
});
const api = apiClient(`http://127.0.0.1:${node.admin.port}`);
const client = await connect({ server: node.native });
anyTest.after.always(() => client.close().finally(node.stop));

/** Follows the cursors to the end, and returns one field of each message. */
async function readAll(topic: string, query: string, field = 'value'): Promise<unknown[]> {
  const found = [];
  for (let cursor = ''; ; ) {
    const page = await api(`GET /topics/${topic}/messages?${query}${cursor}`);
    for (const item of page.items) found.push(item[field]);
    if (!page.more) return found;
    cursor = `&cursor=${page.cursor}`;
  }
}

test('topics are created, paged, changed and deleted', async (t) => {
  for (const name of ['page-c', 'page-a', 'page-b'])
    t.like(await api.attempt('POST /topics', { name, partitions: 1 }), { status: 201 });
  t.like(await api('GET /topics?search=PAGE&offset=1&limit=1'), { total: 3, items: [{ name: 'page-b', messages: 0 }] });
  t.like(await api.attempt('POST /topics', { name: 'page-a' }), { status: 409 });
  await api('PATCH /topics/page-a', { partitions: 2, settings: { retentionMs: 5_000 } });
  t.like(await api('GET /topics/page-a'), { partitions: 2, settings: { retentionMs: 5_000 } });
  await api('DELETE /topics/page-a');
  const error = { code: 'UNKNOWN_TOPIC', manual: 'docs/reference/symptoms.md#a-topic-queue-or-group-does-not-exist' };
  t.like(await api.attempt('GET /topics/page-a'), { status: 404, body: { error } });
  t.like(await t.throwsAsync(client.admin().describeTopic('page-a')), error);
});

test('a small topic counts only committed messages, and a large one says that it counts offsets', async (t) => {
  const topic = 'counted';
  await api('POST /topics', { name: topic, partitions: 2 });
  t.teardown(() => api('DELETE /topics/counted'));
  await using producer = client.transactionalProducer({ transactionalId: topic });
  const both = [0, 1].map((partition) => ({ topic, partition, value: 'x' }));
  await t.throwsAsync(producer.transaction((tx) => tx.sendBatch(both).then(() => Promise.reject(new Error('abort')))));
  for (const round of [1, 2]) {
    await producer.transaction((tx) => tx.sendBatch(both));
    await until(async () => (await readAll(topic, '')).length === 2 * round);
    const { items } = await until(() => api('GET /topics?search=counted'), {
      accept: (page) => page.items[0].messagesExact,
    });
    t.is(items[0].messages, 2 * round);
  }
  await client.producer().sendBatch(both.map((one) => ({ ...one, value: Buffer.alloc(600_000) })));
  t.like(await api('GET /topics/counted'), { messages: 14, messagesExact: false });
});

test('a list is sorted by a field before it is paged', async (t) => {
  for (const [name, messages] of Object.entries({ 'rank-10': 1, 'rank-9': 3, 'rank-8': 2 })) {
    await api('POST /topics', { name, partitions: 1 });
    await api.send(name, Array(messages).fill('x'));
  }
  const names = async (query: string) =>
    (await api(`GET /topics?search=rank&${query}`)).items.map(({ name }: { name: string }) => name);
  t.deepEqual(await names('sort=-messages&limit=2'), ['rank-9', 'rank-8']);
  t.deepEqual(await names('sort=messages&offset=2'), ['rank-9']);
  t.deepEqual(await names('sort=name'), ['rank-8', 'rank-9', 'rank-10']);
  t.like(await api.attempt('GET /topics?sort=nothing'), { status: 400 });
  for (const name of await names('')) await api(`DELETE /topics/${name}`);
});

test('messages are filtered by their headers', async (t) => {
  const messages = ['eu', 'us'].map((region) => ({ value: region, headers: [{ key: 'region', value: region }] }));
  await api('POST /topics/regions/messages', { messages });
  t.deepEqual(await readAll('regions', `filter=${encodeURIComponent("region = 'us'")}`), ['us']);
  t.like(await api.attempt('GET /topics/regions/messages?filter=region%20%3D'), { status: 400 });
  await api('DELETE /topics/regions');
});

test('invalid input gets a 400 that names the field', async (t) => {
  await api.send('input', ['x']);
  const cases: [field: string, route: string, body?: unknown][] = [
    ['name', 'POST /topics', {}],
    ['name', 'POST /topics', { name: 'a b' }],
    ['body', 'POST /topics', []],
    ['partitons', 'POST /topics', { name: 'a', partitons: 2 }],
    ['partitions', 'POST /topics', { name: 'a', partitions: '2' }],
    ['settings.cleanup', 'PATCH /topics/input', { settings: { cleanup: 'often' } }],
    ['limit', 'GET /topics?limit=0'],
    ['limit', 'GET /topics?limit=Infinity'],
    ['order', 'GET /topics/input/messages?order=up'],
    ['cursor', 'GET /topics/input/messages?cursor=9:1'],
    ['partition', 'GET /topics/input/messages?partition=4'],
    ['messages.0.value', 'POST /topics/input/messages', { messages: [{ value: '!', valueEncoding: 'base64' }] }],
    ['value', 'POST /groups/g/reset', { topic: 'input', to: 'offset' }],
    ['at', 'POST /scheduled', { topic: 'input', message: { value: '' } }],
    ['measure', 'PUT /alerts/rules/r', { measure: 'mood', above: 1 }],
  ];
  for (const [field, route, body] of cases)
    t.like(await api.attempt(route, body), { status: 400, body: { error: { field } } }, route);
  t.is((await fetch(`${api.url}/api/v1/topics`, { method: 'POST', body: '{' })).status, 400);
  t.like(await api.attempt('POST /topics/input/messages', { messages: [{ value: 'x'.repeat(1_500_000) }] }), {
    status: 413,
  });
});

test('every documented route rejects an unknown name without a server error', async (t) => {
  const { paths } = await api('GET /openapi.json');
  t.true(Object.keys(paths).length > 30);
  for (const [path, operations] of Object.entries<object>(paths))
    for (const method of Object.keys(operations)) {
      const route = `${method.toUpperCase()} ${path.replace(/\{\w+\}/g, 'no%20such')}`;
      const { status, body } = await api.attempt(route);
      t.true(status < 500 && !body?.error?.message.includes('no route'), `${route}: ${JSON.stringify(body)}`);
    }
});

test('a request from a foreign page or through a foreign host name is refused', async (t) => {
  const cases: [Record<string, string>, number][] = [
    [{ host: 'other.test' }, 403],
    [{ host: 'localhost.other.test' }, 403],
    [{ origin: 'http://other.test' }, 403],
    [{ origin: 'http://127.0.0.1:1' }, 403],
    [{ origin: 'null' }, 403],
    [{ 'sec-fetch-site': 'cross-site' }, 403],
    [{ origin: api.url }, 200],
    [{ host: '[::1]:7680' }, 200],
    [{ host: 'broker.test', origin: 'https://broker.test' }, 200],
  ];
  for (const [headers, status] of cases) {
    const [response] = await once(get(`${api.url}/api/v1/node`, { headers }), 'response');
    t.is(response.resume().statusCode, status, JSON.stringify(headers));
  }
});

test('binary data, tombstones and JSON survive an export and import', async (t) => {
  const messages = [
    { key: '/w==', keyEncoding: 'base64', value: null, headers: [{ key: 'h', value: 'é' }] },
    { value: '' },
  ];
  await api('POST /topics/export/messages', {
    messages: [...messages, { value: { a: 1 } }].map((one) => ({ ...one, partition: 0 })),
  });
  await api('POST /topics/import/messages', { messages: (await api('GET /topics/export/messages')).items });
  t.like((await api('GET /topics/import/messages')).items, [...messages, { value: '{"a":1}' }]);
});

test('paging returns every message once in either direction, and seeks and searches', async (t) => {
  const keys = Array.from({ length: 900 }, (_, index) => `key-${index}`);
  const start = Date.now();
  // The large values overflow the scan's window.
  const messages = keys.map((key, index) => ({
    topic: 'scan',
    key,
    partition: index % 3,
    timestamp: start + index,
    value: 'x'.repeat(index > 300 && index < 330 ? 200_000 : 9),
  }));
  await client.producer({ compression: 'gzip' }).sendBatch(messages);
  t.deepEqual(await readAll('scan', 'limit=170', 'key'), keys);
  t.deepEqual(await readAll('scan', 'limit=170&order=newest', 'key'), keys.toReversed());
  t.deepEqual(await readAll('scan', 'search=KEY-123&order=newest', 'key'), ['key-123']);
  t.deepEqual(await readAll('scan', `timestamp=${start + 898}`, 'key'), keys.slice(898));
  t.deepEqual(await readAll('scan', 'partition=1&offset=1&order=newest', 'key'), ['key-4', 'key-1']);
});

test('a cursor round-trips, and other text is rejected', (t) => {
  const pairs = fc.array(fc.tuple(fc.nat(9), fc.nat()), { minLength: 1 });
  fc.assert(
    fc.property(pairs, fc.string(), (offsets, text) => {
      t.deepEqual(parseCursor(formatCursor(offsets), 10), new Map(offsets));
      t.throws(() => parseCursor(`${text}x`, 10), { message: /^cursor/ });
    }),
    { seed: seedOf(1) },
  );
});

test('a group consumes, commits and is reset; its metrics are exact and end with it', async (t) => {
  await api('POST /topics', { name: 'feed', partitions: 1 });
  const waiting = api('GET /topics/feed/messages?group=web&waitMs=20000&limit=1');
  await api.send('feed', ['a', 'b', 'c']);
  await api('POST /groups/web/commit', { topic: 'feed', cursor: (await waiting).cursor });
  t.deepEqual(await readAll('feed', 'group=web'), ['b', 'c']);
  t.like(await api('POST /groups/web/reset', { topic: 'feed', to: 'end', dryRun: true }), {
    partitions: [{ from: 1, to: 3 }],
  });
  const metrics = await api.metrics();
  t.regex(metrics, /^callboard_topic_enqueued_messages_total\{topic="feed",node="1"\} 3$/m);
  t.regex(metrics, /^callboard_group_lag_messages\{group="web",topic="feed",node="1"\} 2$/m);
  await api('POST /groups/web/reset', { topic: 'feed', to: 'end' });
  t.like(await api('GET /groups?search=web'), { items: [{ lag: { messages: 0 } }] });
  await api('DELETE /groups/web');
  await api('DELETE /topics/feed');
  t.notRegex(await api.metrics(), /"feed"|"web"/);
  await api.send('feed', ['again']);
  t.deepEqual(await readAll('feed', ''), ['again']);
});

test('a queue is managed, and its dead letters are searched, redriven and discarded', async (t) => {
  await api('POST /topics', { name: 'jobs', partitions: 1 });
  await api('POST /queues', { name: 'work', topics: ['jobs'] });
  await api.send('jobs', ['first', 'second']);
  t.regex(await api.metrics(), /^callboard_queue_pending_messages\{queue="work",node="1"\} 2$/m);
  const queue = client.queue({ queue: 'work', topics: ['jobs'] });
  for await (const message of queue) {
    await message.reject('broken');
    if (message.text() === 'second') break;
  }
  await queue.close();
  await until('dead letters', async () => (await api('GET /dead-letters/work')).total === 2, { retryErrors: true });
  t.regex(await api.metrics(), /^callboard_queue_dead_lettered_messages_total\{queue="work",node="1"\} 2$/m);
  t.like(await api('GET /dead-letters'), { items: [{ name: 'work', unresolved: 2 }] });
  t.regex(await api.metrics(), /^callboard_dead_letter_messages\{topic="work.dlq",node="1"\} 2$/m);
  t.like(await api('GET /topics/jobs/queues'), { total: 1, items: [{ name: 'work' }] });
  const { items } = await api('GET /dead-letters/work?search=second');
  t.like(items, [{ value: 'second', error: 'broken' }]);
  t.like(await api('POST /dead-letters/work/redrive', { ids: [items[0].id] }), { count: 1 });
  t.like(await api('POST /dead-letters/work/discard'), { count: 1 });
  t.like(await api('POST /queues/work/reset', { topic: 'jobs', to: 'begin' }), { partitions: [{ from: 2, to: 0 }] });
  await until('the backlog', async () => (await api('GET /queues/work')).ready === 3, { retryErrors: true });
  t.like(await api('PATCH /queues/work', { settings: { paused: true } }), { settings: { paused: true } });
  t.like(await api.attempt('PATCH /queues/work', { settings: { pased: true } }), { status: 400 });
  t.deepEqual(await api('POST /queues/work/unpark', { action: 'retry' }), { count: 0 });
  t.like(await api('POST /queues/work/purge'), { count: 3 });
  await api('DELETE /queues/work');
  t.notRegex(await api.metrics(), /queue="work"/);
});

test('scheduled messages are listed, cancelled and brought forward', async (t) => {
  const schedule = (value: string, delayMs: number) =>
    api('POST /scheduled', { topic: 'later', message: { value }, delayMs });
  const [kept, cancelled] = [await schedule('kept', 2e6), await schedule('cancelled', 1e6)];
  t.like(await api('GET /scheduled?offset=1'), { total: 2, items: [{ value: 'kept' }] });
  await api(`DELETE /scheduled/${cancelled.handle}`);
  await api(`PATCH /scheduled/${kept.handle}`, { delayMs: 0 });
  t.deepEqual(await readAll('later', 'waitMs=20000'), ['kept']);
});

test('a client is listed and disconnected', async (t) => {
  const socket = connectTcp(node.native.port, '127.0.0.1').resume();
  await once(socket, 'connect');
  const route = `GET /clients?search=:${socket.localPort}`;
  await until('the client', async () => (await api(route)).total === 1, { retryErrors: true });
  const [{ id, protocol }] = (await api(route)).items;
  t.is(protocol, 'native');
  await Promise.all([once(socket, 'close'), api(`DELETE /clients/${id}`)]);
  t.like(await api.attempt('DELETE /clients/1:0:journal:0'), { status: 404 });
});

test('secret settings are neither shown nor searched', async (t) => {
  t.like(await api('GET /settings?search=CALLBOARD_ADMIN_PASSWORD'), { items: [{ value: '(hidden)' }] });
  t.like(await api('GET /settings?search=not-to-be'), { total: 0 });
});

test('series beyond the limit are combined, and the total stays exact', async (t) => {
  const series = async () => (await api.metrics()).match(/^callboard_topic_enqueued_messages_total.*/gm) ?? [];
  const totalOf = (lines: string[]) => lines.reduce((sum, line) => sum + Number(line.split(' ')[1]), 0);
  const before = totalOf(await series());
  await Promise.all(Array.from({ length: 13 }, (_, index) => api.send(`many-${index}`, ['x'])));
  t.is((await series()).length, 13);
  t.is(totalOf(await series()), before + 13);
});

test('repeating messages are set, listed by topic or queue, and removed', async (t) => {
  const repeat = { topic: 'ticks', name: '..', message: { value: { n: 1 } } };
  await api('POST /queues', { name: 'ticking', topics: ['ticks'] });
  await api('POST /repeats', { ...repeat, topic: 'tocks', everyMs: 1e7 });
  const { nextAt } = await api('POST /repeats', { ...repeat, cron: '@yearly', timeZone: 'Asia/Tokyo' });
  for (const query of ['topic=ticks', 'queue=ticking', 'search=TICKS'])
    t.like(await api(`GET /repeats?${query}`), {
      total: 1,
      items: [{ nextAt, timeZone: 'Asia/Tokyo', value: '{"n":1}' }],
    });
  for (const timing of [{}, { cron: 'often' }, { cron: '' }, { everyMs: 1 }, { everyMs: 1e7, timeZone: 'UTC' }])
    t.like(await api.attempt('POST /repeats', { ...repeat, ...timing }), { status: 400 });
  for (const status of [204, 404]) t.like(await api.attempt('DELETE /repeats?topic=ticks&name=..'), { status });
  t.like(await api('GET /repeats'), { total: 1, items: [{ topic: 'tocks' }] });
});
