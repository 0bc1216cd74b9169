/** The admin HTTP server: health checks, Prometheus metrics, and the socket of the API and the portal. Every request is limited in size and time. */

import { once } from 'node:events';
import type { IncomingMessage, Server, ServerOptions, ServerResponse } from 'node:http';
import { createRequire } from 'node:module';
import type { AddressInfo, Socket } from 'node:net';
import { HTTP_HEADER_BYTES_MAX, KIB } from '../model/limits.ts';
import { Connections, isActorRequest, type RequestKind } from './connections.ts';
import { type Metric, shardMetrics } from './metrics.ts';
import { PROMETHEUS_TYPE } from './prometheus-text.ts';
import type { Services } from './services.ts';

// An ES import would also load Node's fetch and WebSocket clients, which costs 20 ms and 3 MiB at startup.
const { createServer }: typeof import('node:http') = createRequire(import.meta.url)('node:http');

export type { Metric } from './metrics.ts';

/** The node state that the server reports. */
export interface NodeView {
  /** Returns the reason why the node is not accepting requests, or null if it is ready. */
  unready(): string | null;
  /** Returns the reason why the node's replicas are not in sync, or null. Absent on a standalone node. */
  outOfSync?(once: boolean): Promise<string | null>;
  metrics(): readonly Metric[];
}

export interface AdminOptions {
  readonly host: string;
  /** 0 picks a free port. */
  readonly port: number;
  readonly view: NodeView;
  /** The setting that errors name. Default: `admin.port`. */
  readonly setting?: string;
  readonly services?: Services;
  /** The node's setting, on a port that serves the callers of keyed actors. */
  readonly memory?: number;
  /** Creates an HTTPS server to use instead of an HTTP server. */
  readonly secure?: ((options: ServerOptions) => Server) | undefined;
  /** Puts the reading of PROXY and forwarding headers in front of the server's handlers. */
  readonly behindProxy?: ((server: Server) => void) | undefined;
}
export interface Admin {
  readonly host: string;
  readonly port: number;
  /** Gives in-flight requests up to a second to finish, then closes all connections. */
  close(): Promise<void>;
}

const HEADERS_MAX = 1_000;
const HEADER_MS_MAX = 5_000;
/** Time in which a request's body must advance, and the timeout for a client that does not read its response. */
const REQUEST_MS_MAX = 10_000;
/** A body occupies one of the few places for requests, so it may neither trickle nor take for ever. */
const BODY_STEP_BYTES = 16 * 1024;
const BODY_MS_MAX = 3_600_000;
/** Input is passed to the HTTP parser in slices of this size, so parsing stops soon after a connection is closed. */
const PIECE_BYTES = 1024;
/** API requests may wait for messages or for a failover. */
const API_MS_MAX = 60_000;
/**
 * Longer than load balancers keep an idle connection, which is commonly 60 s and sometimes 10 min. Otherwise a request
 * can meet the close, and its client gets a 502. At the limit of connections, an idle one is closed sooner.
 */
const IDLE_MS_MAX = 620_000;
const CLOSE_MS_MAX = 1_000;

interface HttpResponse {
  readonly status: number;
  readonly type: string;
  readonly body: string;
}
interface Route {
  readonly help: string;
  answer(view: NodeView, scrape: () => Promise<HttpResponse>, query: string): HttpResponse | Promise<HttpResponse>;
}

const json = (status: number, value: unknown): HttpResponse => ({
  status,
  type: 'application/json; charset=utf-8',
  body: `${JSON.stringify(value)}\n`,
});

export const routes: ReadonlyMap<string, Route> = new Map<string, Route>([
  ['/health/live', { help: '200 while the process is running', answer: () => json(200, { status: 'live' }) }],
  [
    '/health/ready',
    {
      help: '200 while the node accepts requests, otherwise 503 with the reason',
      answer: (view) => {
        const reason = view.unready();
        return reason === null ? json(200, { status: 'ready' }) : json(503, { status: 'not ready', reason });
      },
    },
  ],
  [
    '/health/in-sync',
    {
      help: '200 while the node is ready and its replicas are in sync; with ?once, from the first time that they are',
      answer: async (view, _scrape, query) => {
        const reason = view.unready() ?? (await view.outOfSync?.(new URLSearchParams(query).has('once'))) ?? null;
        return reason === null ? json(200, { status: 'in sync' }) : json(503, { status: 'not in sync', reason });
      },
    },
  ],
  [
    '/metrics',
    {
      help: 'counters and gauges as Prometheus text',
      answer: (_view, scrape) => scrape(),
    },
  ],
]);

const help = [...routes].map(([path, route]) => `  ${path}  ${route.help}\n`).join('');
const text = (status: number, message: string): HttpResponse => ({
  status,
  type: 'text/plain; charset=utf-8',
  body: `${message}. Available paths:\n${help}`,
});

/**
 * Resolves once the server is listening.
 * @throws Error naming the host and port if they cannot be bound.
 */
export async function startAdmin(options: AdminOptions): Promise<Admin> {
  const { view, services, secure, behindProxy } = options;
  const scrape = async (request: IncomingMessage): Promise<HttpResponse> => {
    const labelled = (await services?.labelledMetrics(request)) ?? '';
    if (typeof labelled !== 'string') return text(403, labelled.refusal);
    return { status: 200, type: PROMETHEUS_TYPE, body: shardMetrics(view.metrics()) + labelled };
  };
  const server = (secure ?? createServer)({
    maxHeaderSize: HTTP_HEADER_BYTES_MAX,
    headersTimeout: HEADER_MS_MAX,
    requestTimeout: BODY_MS_MAX,
    connectionsCheckingInterval: 1_000,
    keepAliveTimeout: IDLE_MS_MAX,
  });
  // Node would silently drop the last of many headers, which are those of the proxy.
  server.maxHeadersCount = 0;
  server.setTimeout(REQUEST_MS_MAX);
  const connections = new Connections(options.memory);
  server.on('connection', (socket: Socket) => {
    // Unfinished headers take memory before any login, so on a crowded port the further connections get a lower limit.
    Object.assign(server, { maxHeaderSize: connections.accept(socket) > 1_000 ? 8 * KIB : HTTP_HEADER_BYTES_MAX });
  });
  server.on(secure ? 'secureConnection' : 'connection', readInPieces);
  behindProxy?.(server);
  server.on('request', (request, response) => {
    if (request.rawHeaders.length > 2 * HEADERS_MAX)
      return rejectMalformed({ code: 'HPE_HEADER_OVERFLOW' }, request.socket);
    if (hasBody(request)) watchBody(request);
    const app = services?.serves(request) ? services : undefined;
    const kind = kindOf(request, app !== undefined);
    const admission = connections.admit(request, response, kind);
    if (admission === 'full')
      refuseAsOverloaded(request, response, `${connections.limits[kind as RequestKind]} ${kind}`);
    if (admission !== 'admitted') return;
    if (app) request.socket.setTimeout(API_MS_MAX);
    (app?.handle(request, response) ?? respond(request, response, view, () => scrape(request))).catch(
      (error: unknown) => {
        // A throwing view is a bug in the node. Report it and keep serving.
        send(request, response, json(500, { status: 'failed', reason: String(error) }));
      },
    );
  });
  server.on('clientError', rejectMalformed);
  const address = await listening(server, options);
  services?.start();
  return { host: address.address, port: address.port, close: () => close(server).then(() => services?.close()) };
}

/**
 * Feeds the HTTP parser in slices. Node otherwise parses a whole socket read at once, allocating megabytes of request
 * objects even after the connection is destroyed.
 */
function readInPieces(socket: Socket): void {
  const parse = socket.listeners('data');
  socket.removeAllListeners('data');
  socket.on('data', (bytes: NonSharedBuffer) => {
    for (let at = 0; at < bytes.length && !socket.destroyed; at += PIECE_BYTES) {
      // Back-pressure: put the remainder back until the client has read its responses.
      if (socket.isPaused()) return void socket.unshift(bytes.subarray(at));
      for (const each of parse) each.call(socket, bytes.subarray(at, at + PIECE_BYTES));
    }
  });
}

const hasBody = ({ headers }: IncomingMessage): boolean =>
  headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0;

/** Ends a request whose body has stopped arriving. */
function watchBody(request: IncomingMessage): void {
  const { socket } = request;
  let seen = socket.bytesRead;
  const timer = setTimeout(() => {
    if (request.complete) return;
    if (socket.bytesRead - seen >= BODY_STEP_BYTES) timer.refresh();
    else rejectMalformed({ code: 'ERR_HTTP_REQUEST_TIMEOUT' }, socket);
    seen = socket.bytesRead;
  }, REQUEST_MS_MAX).unref();
  request.once('close', () => clearTimeout(timer));
}

function kindOf({ url = '' }: IncomingMessage, isApi: boolean): RequestKind | null {
  const [path = ''] = url.split('?', 1);
  if (!isApi) return path === '/metrics' ? 'metrics' : null;
  if (isActorRequest(url)) return 'actor';
  return Number(new URLSearchParams(url.slice(path.length)).get('waitMs')) > 0 ? 'waiting read' : 'API';
}

/** The body has the error formats of both the API and the schema registry. */
function refuseAsOverloaded(request: IncomingMessage, response: ServerResponse, limit: string): void {
  const message = `the admin port is serving ${limit} requests, which is its limit; retry shortly`;
  response.setHeader('retry-after', 1).setHeader('connection', 'close');
  send(request, response, json(503, { error: { code: 'OVERLOADED', message }, error_code: 503, message }));
}

async function respond(
  request: IncomingMessage,
  response: ServerResponse,
  view: NodeView,
  scrape: () => Promise<HttpResponse>,
): Promise<void> {
  const { method = '', url = '' } = request;
  const [path = ''] = url.split('?', 1);
  const route = routes.get(path);
  if (!route) return send(request, response, text(404, 'no such path'));
  // HAProxy's health checks use OPTIONS by default.
  const methods = path.startsWith('/health/') ? ['GET', 'HEAD', 'OPTIONS'] : ['GET', 'HEAD'];
  if (!methods.includes(method)) {
    response.setHeader('allow', methods.join(', '));
    return send(request, response, text(405, `only ${methods.join(' and ')} are allowed`));
  }
  if (hasBody(request)) return send(request, response, text(413, 'requests must not have a body'));
  send(request, response, await route.answer(view, scrape, url.slice(path.length)));
}

function send(request: IncomingMessage, response: ServerResponse, { status, type, body }: HttpResponse): void {
  if (response.headersSent) {
    response.destroy();
    return;
  }
  response.statusCode = status;
  response.setHeader('content-type', type);
  response.setHeader('content-length', Buffer.byteLength(body));
  response.setHeader('cache-control', 'no-store');
  response.setHeader('x-content-type-options', 'nosniff');
  if (status >= 400 && status !== 503) {
    // Close the connection instead of reading the rest of a rejected request.
    response.setHeader('connection', 'close');
    response.on('finish', () => request.destroy());
  }
  response.end(request.method === 'HEAD' ? undefined : body);
}

const ERROR_STATUSES: Readonly<Record<string, string>> = {
  HPE_HEADER_OVERFLOW: '431 Request Header Fields Too Large',
  ERR_HTTP_REQUEST_TIMEOUT: '408 Request Timeout',
};

/** Responds to a malformed, oversized or timed-out request and closes the connection. */
function rejectMalformed(error: Pick<NodeJS.ErrnoException, 'code'>, socket: Socket): void {
  if (!socket.writable || error.code === 'ECONNRESET') {
    socket.destroy();
    return;
  }
  const status = ERROR_STATUSES[error.code ?? ''] ?? '400 Bad Request';
  socket.end(`HTTP/1.1 ${status}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n`, () => socket.destroy());
}

async function listening(server: Server, { host, port, setting = 'admin.port' }: AdminOptions): Promise<AddressInfo> {
  // The backlog is for thousands of callers that connect at once.
  server.listen({ host, port, exclusive: true, backlog: 4_096 });
  await once(server, 'listening').catch((error: NodeJS.ErrnoException) => {
    const why =
      error.code === 'EADDRINUSE'
        ? `the port is in use; stop the other process or change ${setting}`
        : `${error.message}; see admin.host and ${setting}`;
    throw new Error(`the admin server cannot listen on ${host}:${port}: ${why}`, { cause: error });
  });
  return server.address() as AddressInfo;
}

async function close(server: Server): Promise<void> {
  const late = setTimeout(() => server.closeAllConnections(), CLOSE_MS_MAX);
  // This also closes the idle connections.
  await new Promise((resolve) => server.close(resolve));
  clearTimeout(late);
}
