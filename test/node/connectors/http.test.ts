/** The HTTP connector against a server on loopback. */
import { createHmac } from 'node:crypto';
import test from 'ava';
import { retryAfterMs, signatureOf } from '../../../src/connectors/kinds/http/endpoint.ts';
import { startConnectors } from '../../support/connectors/harness.ts';
import { startReceiver } from '../../support/receiver.ts';
import { until } from '../../support/until.ts';

const hook = (http: object) => ({ hook: { from: { topic: 'in' }, backoff: '20ms', to: { http } } });
const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, index) => from + index);

test('a secret that starts with whsec_ is base64', (t) => {
  const sign = (secret: string) => signatureOf(secret, 'id', 1, Buffer.from('{}'));
  t.is(sign(`whsec_${btoa('raw key')}`), sign('raw key'));
});

test('Retry-After is seconds or a date, and anything else is no wait', (t) => {
  const given = ['2', 'Thu, 01 Jan 1970 00:00:05 GMT', 'Thu, 01 Jan 1970 00:00:00 GMT', 'soon', undefined];
  t.deepEqual(
    given.map((header) => retryAfterMs(header, 1_000)),
    [2_000, 4_000, 0, 0, 0],
  );
});

test('batches are signed, and a refused record becomes a dead letter without the secrets', async (t) => {
  const receiver = await startReceiver(t);
  const accepted: unknown[] = [];
  receiver.respond = (response, { body, headers, path }) => {
    if (body.includes('bad')) return response.writeHead(422).end(`no: ${headers.authorization} ${path}`);
    accepted.push(...JSON.parse(String(body)));
    return response.end();
  };
  const options = {
    url: `${receiver.url}/T0/k3y?token=t0ken`,
    secret: 'sign-me',
    headers: { Authorization: 'Bearer b3arer' },
    batchMax: 4,
  };
  const { send, caughtUp, deadLetters } = await startConnectors(t, hook(options));
  await send('in', [...range(0, 5), '"bad"', 'text', null, ...range(5, 10)]);
  const status = await caughtUp('hook');
  t.deepEqual(accepted, [...range(0, 5), null, ...range(5, 10)]);
  const reasons = (await deadLetters('hook', 2)).map((letter) => letter.header('dlq.error'));
  t.is(reasons[0], 'HTTP 422: no: (hidden) (hidden)?(hidden)');
  t.regex(reasons[1] ?? '', /not JSON/);
  t.notRegex(JSON.stringify(status), /k3y|t0ken|sign-me|b3arer/);
  t.is(new Set(receiver.requests.map(({ key }) => key)).size, receiver.requests.length);
  for (const { headers, body, key } of receiver.requests) {
    const signed = `${key}.${headers['webhook-timestamp']}.${body}`;
    t.is(headers['webhook-signature'], `v1,${createHmac('sha256', 'sign-me').update(signed).digest('base64')}`);
    t.true(JSON.parse(String(body)).length <= 4);
  }
});

test('a request that fails is repeated with its key and body, whatever has arrived since', async (t) => {
  const receiver = await startReceiver(t);
  const { requests } = receiver;
  const { send, status, caughtUp, admin } = await startConnectors(
    t,
    hook({ url: receiver.url, format: 'lines', batchMax: 3, timeoutMs: 1_000 }),
  );
  const failures: [RegExp, typeof receiver.respond][] = [
    [/HTTP 503/, (response) => response.writeHead(503).end()],
    [/HTTP 401/, (response) => response.writeHead(401).end()],
    [/redirects/, (response) => response.writeHead(307, { location: '/elsewhere' }).end()],
    [/no response within/, () => undefined],
    [/hang up|ECONNRESET/, (response) => response.destroy()],
  ];
  for (const [round, [reason, fail]] of failures.entries()) {
    receiver.respond = (response, request) =>
      request.body.includes('0\n1\n') ? response.end() : fail(response, request);
    await send('in', round === 0 ? range(0, 5) : [4 + round]);
    await status('hook', ({ state, lastError }) => state === 'retrying' && reason.test(lastError));
  }
  await admin.pauseConnector('hook');
  // The status decides, although the body never ends.
  receiver.respond = (response) => response.write('endless');
  await admin.resumeConnector('hook');
  t.is((await caughtUp('hook')).deadLetters, 0);
  t.deepEqual(
    [...new Map(requests.map(({ key, body }) => [key, String(body)])).values()],
    ['0\n1\n2\n', '3\n4\n', '5\n6\n7\n', '8\n'],
  );
  t.is(new Set(requests.map(({ key, body }) => key + body)).size, 4);
  t.deepEqual([...new Set(requests.map(({ path }) => path))], ['/']);
});

test('single values are sent as they are, and not before Retry-After', async (t) => {
  const receiver = await startReceiver(t);
  const { requests } = receiver;
  receiver.respond = (response) =>
    (requests.length === 2 ? response.writeHead(429, { 'retry-after': '1' }) : response).end();
  const { send } = await startConnectors(t, hook({ url: receiver.url, format: 'single' }));
  await send('in', [{ a: 1 }, Buffer.of(255, 0), 'text']);
  await until(() => requests.length === 4);
  t.deepEqual(
    requests.map(({ headers, body }) => `${headers['content-type']} ${body.toString('latin1')}`),
    [
      'application/json {"a":1}',
      'application/octet-stream \xff\0',
      'application/octet-stream \xff\0',
      'text/plain; charset=utf-8 text',
    ],
  );
  t.true(Number(requests[2]?.at) - Number(requests[1]?.at) >= 990);
});

test('a divided request and a message of many requests advance under a rate limit', async (t) => {
  const receiver = await startReceiver(t);
  const accepted: unknown[] = [];
  receiver.respond = (response, { body }) => {
    if (receiver.requests.length % 3 === 0) return response.writeHead(429).end();
    if (body.includes('bad')) return response.writeHead(422).end('no');
    accepted.push(...JSON.parse(String(body)));
    return response.end();
  };
  const { send, caughtUp, deadLetters } = await startConnectors(t, {
    hook: { ...hook({ url: receiver.url, batchMax: 8 }).hook, map: 'items' },
  });
  await send('in', [...[0, 'bad', ...range(1, 7)].map((one) => ({ items: [one] })), { items: range(7, 40) }]);
  await caughtUp('hook');
  t.deepEqual(accepted, range(0, 40));
  t.is((await deadLetters('hook', 1))[0]?.header('dlq.error'), 'HTTP 422: no');
});

test('partitions that open at once share the creation and the growth of their state topic', async (t) => {
  const receiver = await startReceiver(t);
  const { admin, producer, caughtUp } = await startConnectors(t, hook({ url: receiver.url }));
  for (const partitions of [8, 16]) {
    await (partitions === 8 ? admin.createTopic('in', { partitions }) : admin.alterTopic('in', { partitions }));
    await producer.send({ topic: 'in', partition: 7, value: '1' });
    await until(async () => {
      const { partitions: all } = await admin
        .describeTopic('plugin.connector-hook.state.in')
        .catch(() => ({ partitions: [] }));
      return all.length === partitions;
    });
    t.is((await caughtUp('hook')).lastError, '');
  }
});
