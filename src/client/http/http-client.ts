/** Sends all outgoing HTTP requests. It follows the proxy and CA variables, and never follows a redirect. */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { Readable } from 'node:stream';
import type { ConnectionOptions } from 'node:tls';
import type { Dispatcher } from 'undici';
import { KIB, MIB } from '../../model/limits.ts';
import { abortable } from '../wait.ts';
import { withAuthorities } from './authorities.ts';
import type { Limits, Pool } from './pool.ts';
import { basicLoginOf, isSecure, openSocket, openTunnel, proxyFor, proxyLoginOf } from './proxy.ts';

/** A body is written in slices, each of which restarts the timeout. */
const SLICE_BYTES = 64 * KIB;
/** How much of an upload the send buffer may hold, where its progress cannot be seen. It is Linux's default limit. */
const BUFFERED_MIB_MAX = 4;
const IDLE_MS_DEFAULT = 300_000;
const CLOSED_BY_SERVER = ['UND_ERR_SOCKET', 'ECONNRESET', 'EPIPE'];
/** Node ends an error about an unknown authority with this, which names a flag that the `callboard` command does not have. */
const NODE_ADVICE = /; if the root CA is installed locally.*/;

export interface HttpClientOptions {
  /** For each server. Further requests wait for their turn. */
  readonly requestsMax?: number;
  readonly tls?: ConnectionOptions;
  /** A variable that names the only authorities to trust, if it is set. */
  readonly caVariable?: string;
  /** Ignores the proxy variables. */
  readonly isDirect?: boolean;
}

export interface HttpRequest {
  readonly method?: string | undefined;
  /** With names in lower case. A login in the URL becomes the `authorization` header, unless there is one. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  readonly body?: Uint8Array | string | undefined;
  /** The request, or the body of its response, fails if nothing moves for this long. undici checks that twice a second. */
  readonly idleMs?: number | undefined;
  /** The limit for the body of the response. */
  readonly bytesMax?: number;
  readonly signal?: AbortSignal | undefined;
  /** Whether it may be sent once more if the server has closed the connection. By default only a GET may. */
  readonly isRepeatable?: boolean;
}

export type HttpResponse = Dispatcher.ResponseData;

function* slicesOf(body: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < body.length; at += SLICE_BYTES) yield body.subarray(at, at + SLICE_BYTES);
}

/** Each MiB that may still be draining from the send buffer gets another period. */
const responseMsOf = ({ idleMs = IDLE_MS_DEFAULT, body = '' }: HttpRequest): number =>
  idleMs * (1 + Math.min(Math.round(body.length / MIB), BUFFERED_MIB_MAX));

/** Replaces the message of an error of undici with one that names the limit. */
function nameLimit(error: NodeJS.ErrnoException, request: HttpRequest): void {
  const { idleMs = IDLE_MS_DEFAULT, bytesMax } = request;
  if (error.code === 'UND_ERR_HEADERS_TIMEOUT') error.message = `no response within ${responseMsOf(request)} ms`;
  if (error.code === 'UND_ERR_BODY_TIMEOUT') error.message = `the download made no progress for ${idleMs} ms`;
  if (error.code === 'UND_ERR_RES_EXCEEDED_MAX_SIZE') error.message = `the response exceeds ${bytesMax} bytes`;
}

export class HttpClient {
  readonly #options: HttpClientOptions;
  readonly #pools = new Map<string, Pool>();
  readonly #closed = new AbortController();

  constructor(options: HttpClientOptions = {}) {
    this.#options = options;
  }

  /** Resolves once the status has arrived. The caller must read or destroy the body. */
  async send(url: URL | string, request: HttpRequest = {}): Promise<HttpResponse> {
    const { method = 'GET', signal, isRepeatable = method === 'GET' } = request;
    if (!URL.canParse(String(url))) throw new Error('the address of the request is not a URL');
    try {
      // undici ignores the signal while the request waits for its turn.
      return await abortable(this.#exchange(new URL(url), request), signal);
    } catch (thrown) {
      signal?.throwIfAborted();
      const error = thrown as NodeJS.ErrnoException;
      if (isRepeatable && CLOSED_BY_SERVER.includes(String(error.code)))
        return this.send(url, { ...request, isRepeatable: false });
      nameLimit(error, request);
      throw error;
    }
  }

  /** Fails all requests, and closes the connections. */
  close(reason: Error = new Error('the HTTP client is closed')): void {
    this.#closed.abort(reason);
    for (const pool of this.#pools.values()) void pool.destroy(reason);
  }

  async #exchange(url: URL, request: HttpRequest): Promise<HttpResponse> {
    const { method = 'GET', idleMs = IDLE_MS_DEFAULT, signal } = request;
    const proxy = this.#options.isDirect ? null : proxyFor(url);
    // Proxies commonly allow tunnels only to port 443, so they get a plain request itself (RFC 9112, 3.2.2).
    const forwarder = isSecure(url) ? null : proxy;
    const body = typeof request.body === 'string' ? Buffer.from(request.body) : request.body;
    const login = basicLoginOf(url);
    const pool = await this.#poolFor(url, proxy, request.bytesMax);
    const response = await pool.request({
      method,
      path: (forwarder ? url.origin : '') + url.pathname + url.search,
      headers: {
        ...{ 'user-agent': 'callboard', ...(login && { authorization: login }), ...proxyLoginOf(forwarder) },
        ...{ ...request.headers, ...(body && { 'content-length': String(body.length) }) },
      },
      body: body && body.length > SLICE_BYTES ? Readable.from(slicesOf(body)) : (body ?? null),
      headersTimeout: responseMsOf(request),
      bodyTimeout: idleMs,
      signal,
      // Some proxies, such as Tinyproxy, close the connection after a plain request without announcing it.
      ...(forwarder && { reset: true }),
    });
    response.body.on('error', (error) => nameLimit(error, request));
    if (proxy === null || response.statusCode !== 407) return response;
    response.body.destroy();
    throw new Error(`the proxy ${proxy.host} refused the request with status 407; check the login in its URL`);
  }

  async #poolFor(url: URL, proxy: URL | null, maxResponseSize = -1): Promise<Pool> {
    const { Pool } = await import('./pool.ts');
    this.#closed.signal.throwIfAborted();
    const key = `${url.origin} ${proxy} ${maxResponseSize}`;
    const options = { connections: this.#options.requestsMax ?? null, maxResponseSize };
    const pool = this.#pools.get(key) ?? new Pool(url.origin, options, (limits) => this.#connect(url, proxy, limits));
    this.#pools.set(key, pool);
    return pool;
  }

  async #connect(url: URL, proxy: URL | null, limits: Limits): Promise<Socket> {
    const { tls, caVariable = '' } = this.#options;
    const timeout = AbortSignal.timeout(limits.bodyTimeout);
    const signal = AbortSignal.any([timeout, this.#closed.signal, ...(limits.signal ? [limits.signal] : [])]);
    let socket: Socket | undefined;
    try {
      signal.throwIfAborted();
      if (isSecure(url)) {
        const trust = withAuthorities(tls, caVariable);
        socket = openSocket(url, trust, proxy === null ? undefined : await openTunnel(proxy, url, signal));
      } else socket = openSocket(proxy ?? url, proxy && isSecure(proxy) ? withAuthorities() : null);
      await once(socket, 'encrypted' in socket ? 'secureConnect' : 'connect', { signal });
      return socket.setNoDelay();
    } catch (thrown) {
      socket?.destroy();
      if (timeout.aborted) throw new Error(`no response within ${limits.bodyTimeout} ms`);
      // If all addresses of a host fail, the error has no message of its own.
      const error: Error = (thrown as Partial<AggregateError>).errors?.[0] ?? thrown;
      const advice = `; add its authority to the file in ${process.env[caVariable] ? caVariable : 'NODE_EXTRA_CA_CERTS'}`;
      if (NODE_ADVICE.test(error.message)) error.message = error.message.replace(NODE_ADVICE, tls?.ca ? '' : advice);
      throw error;
    }
  }
}

const shared = new HttpClient();

export interface FetchOptions extends Omit<HttpRequest, 'body'> {
  readonly body?: unknown;
  readonly bytesMax: number;
}

/** Stands in for `fetch`, which follows neither the proxy variables nor SSL_CERT_FILE. It reads the whole response. */
export async function fetchLimited(url: URL | string, options: FetchOptions): Promise<Response> {
  const body = options.body ? new Uint8Array(await new Response(options.body as string).arrayBuffer()) : undefined;
  const response = await shared.send(url, { ...options, body });
  const bytes = await response.body.arrayBuffer();
  const headers = Object.entries(response.headers).map(([name, value]): [string, string] => [name, String(value)]);
  return new Response(bytes.byteLength > 0 ? bytes : null, { status: response.statusCode, headers });
}
