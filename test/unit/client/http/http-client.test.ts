/** Transfers time out when nothing moves, and requests wait for their turn. */
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { HttpClient, type HttpClientOptions } from '../../../../src/client/http/http-client.ts';
import { MIB } from '../../../../src/model/limits.ts';
import { serveHttp } from '../../../support/http-servers.ts';
import { until } from '../../../support/until.ts';

function clientOf(t: ExecutionContext, options?: HttpClientOptions): HttpClient {
  const client = new HttpClient(options);
  t.teardown(() => client.close());
  return client;
}

test('a request fails if its upload, its response or its download stalls', async (t) => {
  const { url } = await serveHttp(t, (request, response) => request.url === '/download' && response.write('begun'));
  const client = clientOf(t);
  await t.throwsAsync(client.send(url, { idleMs: 100 }), { message: 'no response within 100 ms' });
  await t.throwsAsync(client.send(url, { method: 'PUT', body: Buffer.alloc(64 * MIB), idleMs: 100 }), {
    message: /the upload made no progress/,
  });
  await t.throwsAsync(client.send(`${url}/download`, { idleMs: 2_000 }).then(text), {
    message: /the download made no progress/,
  });
});

test('an interim response that was not asked for is skipped', async (t) => {
  const { url } = await serveHttp(t, (_request, response) => {
    response.writeContinue();
    response.end('ok');
  });
  t.is(await clientOf(t).send(url, { method: 'POST', body: 'a' }).then(text), 'ok');
});

test('a response that comes before the end of the upload frees its turn', async (t) => {
  const { url } = await serveHttp(t, (request, response) => {
    request.on('data', () => request.pause());
    response.writeHead(403).end('refused');
  });
  const client = clientOf(t, { requestsMax: 1 });
  const send = () => client.send(url, { method: 'PUT', body: Buffer.alloc(64 * MIB) }).then(text);
  t.deepEqual(await Promise.all([send(), send()]), ['refused', 'refused']);
});

test('requests beyond the limit wait, and end with their signal or their client', async (t) => {
  const seen: unknown[] = [];
  const { url } = await serveHttp(t, ({ url }) => seen.push(url));
  const client = clientOf(t, { requestsMax: 1 });
  const controls = [0, 1, 2, 3].map(() => new AbortController());
  const failures = controls.map(({ signal }, index) =>
    client.send(`${url}/${index}`, { signal }).then(String, ({ message }) => message),
  );
  await until('the first request', () => seen.length === 1);
  controls[1]?.abort(new Error('waiting'));
  controls[0]?.abort(new Error('running'));
  await until('the next request', () => seen.length === 2);
  client.close(new Error('closed'));
  t.deepEqual(await Promise.all(failures), ['running', 'waiting', 'closed', 'closed']);
  t.deepEqual(seen, ['/0', '/2']);
  await t.throwsAsync(client.send(url), { message: /closed/ });
});

test('only a repeatable request is sent again after its pooled connection was closed', async (t) => {
  const used = new Set<unknown>();
  const { url } = await serveHttp(t, ({ socket }, response) => {
    if (used.has(socket)) socket.destroy();
    else response.end('fresh');
    used.add(socket);
  });
  const client = clientOf(t, { requestsMax: 1 });
  t.is(await client.send(url).then(text), 'fresh');
  t.is(await client.send(url).then(text), 'fresh');
  await t.throwsAsync(client.send(url, { method: 'POST' }), { code: 'ECONNRESET' });
});
