/** Transfers time out when nothing moves, and requests wait for their turn. */
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { HttpClient, type HttpClientOptions, type HttpResponse } from '../../../../src/client/http/http-client.ts';
import { MIB } from '../../../../src/model/limits.ts';
import { serveHttp } from '../../../support/http-servers.ts';
import { until } from '../../../support/until.ts';

const text = ({ body }: HttpResponse): Promise<string> => body.text();

function clientOf(t: ExecutionContext, options?: HttpClientOptions): HttpClient {
  const client = new HttpClient(options);
  t.teardown(() => client.close());
  return client;
}

test.serial('a request fails if its upload, its response or its download stalls', async (t) => {
  const { url } = await serveHttp(t, (request, response) => request.url === '/download' && response.write('begun'));
  const client = clientOf(t);
  await t.throwsAsync(client.send(url, { idleMs: 100 }), { message: 'no response within 100 ms' });
  await t.throwsAsync(client.send(url, { method: 'PUT', body: Buffer.alloc(64 * MIB), idleMs: 200 }), {
    message: /^no response within/,
  });
  await t.throwsAsync(client.send(`${url}/download`, { idleMs: 2_000 }).then(text), {
    message: /the download made no progress/,
  });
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
  await t.throwsAsync(client.send(url, { method: 'POST' }), { code: 'UND_ERR_SOCKET' });
});

test('an upload that keeps moving may take longer than its timeout', async (t) => {
  const { url } = await serveHttp(t, async (request, response) => {
    let bytes = 0;
    for await (const chunk of request) {
      bytes += chunk.length;
      if (bytes % MIB < chunk.length) await sleep(70);
    }
    response.end(String(bytes));
  });
  const request = { method: 'PUT', body: Buffer.alloc(64 * MIB), idleMs: 700 };
  t.is(await clientOf(t).send(url, request).then(text), String(64 * MIB));
});

test('a response fails if it exceeds its limit', async (t) => {
  const { url } = await serveHttp(t, (_, response) => response.end('12345'));
  const client = clientOf(t);
  t.is(await client.send(url, { bytesMax: 5 }).then(text), '12345');
  await t.throwsAsync(client.send(url, { bytesMax: 4 }).then(text), { message: 'the response exceeds 4 bytes' });
});

/** A server that never answers a TLS handshake. `open` has its current connections. */
async function serveSilently(t: ExecutionContext) {
  const open = new Set<Socket>();
  const server = createServer((socket) => {
    open.add(socket.resume());
    socket.on('error', () => {}).on('close', () => open.delete(socket));
  });
  t.teardown(() => server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { open, url: `https://127.0.0.1:${(server.address() as AddressInfo).port}` };
}

test("a TLS handshake ends with its request's timeout, its signal or its client", async (t) => {
  const { open, url } = await serveSilently(t);
  const client = clientOf(t);
  await t.throwsAsync(client.send(url, { idleMs: 100 }), { message: 'no response within 100 ms' });
  const control = new AbortController();
  for (const [signal, end] of [
    [control.signal, (reason: Error) => control.abort(reason)],
    [undefined, (reason: Error) => client.close(reason)],
  ] as const) {
    await until('the previous connection to close', () => open.size === 0);
    const failure = t.throwsAsync(client.send(url, { signal }), { message: 'ended' });
    await until('the connection', () => open.size === 1);
    end(new Error('ended'));
    await failure;
  }
  await until('the last connection to close', () => open.size === 0);
});

test('the limit still holds after a connection has failed', async (t) => {
  const { url } = await serveSilently(t);
  const client = clientOf(t, { requestsMax: 1 });
  const first = client.send(url, { idleMs: 50 });
  const second = t.throwsAsync(client.send(url, { idleMs: 500 }));
  await t.throwsAsync(first);
  const third = t.throwsAsync(client.send(url, { idleMs: 50 }));
  t.is((await Promise.race([second, third])).message, 'no response within 500 ms');
  await third;
});

test("a request leaves the dispatcher of the program's fetch alone", async (t) => {
  const { url } = await serveHttp(t, (_, response) => response.end());
  await clientOf(t).send(url).then(text);
  const loaded = Object.keys(createRequire(import.meta.url).cache);
  t.true(loaded.some((file) => /undici.lib.dispatcher.pool\.js$/.test(file)));
  t.false(loaded.some((file) => /undici.lib.global\.js$/.test(file)));
});
