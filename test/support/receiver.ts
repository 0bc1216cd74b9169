/** A web server on loopback that records the requests of a connector. */
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders, type ServerResponse } from 'node:http';
import { buffer } from 'node:stream/consumers';
import type { ExecutionContext } from 'ava';
import { freePort } from './node.ts';

export interface Received {
  readonly at: number;
  readonly path: string;
  readonly headers: IncomingHttpHeaders;
  readonly key: string;
  readonly body: Buffer;
}

export async function startReceiver(t: ExecutionContext) {
  const port = await freePort();
  const server = createServer(async (request, response) => {
    const body = await buffer(request).catch(() => null);
    if (body === null) return;
    const { url: path = '', headers } = request;
    const received = { at: performance.now(), path, headers, key: String(headers['idempotency-key']), body };
    receiver.requests.push(received);
    receiver.respond(response, received);
  });
  const receiver = {
    url: `http://127.0.0.1:${port}`,
    requests: [] as Received[],
    respond: (response: ServerResponse, _request: Received): unknown => response.end(),
    up: () => once(server.listen(port, '127.0.0.1'), 'listening'),
    down: () => server.close().closeAllConnections(),
  };
  await receiver.up();
  t.teardown(receiver.down);
  return receiver;
}
