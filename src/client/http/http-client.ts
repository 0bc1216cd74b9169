/** Sends all outgoing HTTP requests. It follows the proxy and CA variables, and never follows a redirect. */
import { lookup } from 'node:dns';
import http, { type ClientRequest, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http';
import https from 'node:https';
import type { LookupFunction } from 'node:net';
import type { Duplex } from 'node:stream';
import type { ConnectionOptions } from 'node:tls';
import { types } from 'node:util';
import { KIB, MIB } from '../../model/limits.ts';
import { withAuthorities } from './authorities.ts';
import { basicLoginOf, hostOf, isSecure, openTunnel, optionsForProxy, portOf, proxyFor } from './proxy.ts';

/** A body is written in slices, each of which shows progress. */
const SLICE_BYTES = 64 * KIB;
/** How much of an upload the send buffer may hold, where its progress cannot be seen. It is Linux's default limit. */
const BUFFERED_BYTES_MAX = 4 * MIB;
/** Unused connections are closed before most servers close them. */
const POOL = { keepAlive: true, timeout: 4_000 };

export interface HttpClientOptions {
  /** Further requests wait for their turn. */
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
  readonly headers?: OutgoingHttpHeaders | undefined;
  readonly body?: Uint8Array | string | undefined;
  /** The request, or the body of its response, fails if nothing moves for this long. */
  readonly idleMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Whether it may be sent again if the server has just closed the pooled connection. By default only a GET may. */
  readonly isRepeatable?: boolean;
}

export class Stalled extends Error {
  /** False if the server was never reached. */
  readonly isConnected: boolean;

  constructor(message: string, isConnected: boolean) {
    super(message);
    this.isConnected = isConnected;
  }
}

/** Names under `localhost` are loopback (RFC 6761, 6.3), which not every resolver knows. */
const lookUp: LookupFunction = (host, options, done) =>
  lookup(host.endsWith('.localhost') ? 'localhost' : host, options, done);

type TunnelOptions = https.RequestOptions & { readonly tunnel?: () => Promise<Duplex> };

class TunnellingAgent extends https.Agent {
  override createConnection(options: TunnelOptions, done: (error: Error | null, socket: Duplex) => void) {
    if (options.tunnel === undefined) return super.createConnection(options);
    const secure = (socket: Duplex) => super.createConnection({ ...options, socket } as TunnelOptions) as Duplex;
    options
      .tunnel()
      .then(secure)
      .then((socket) => done(null, socket), done as (error: Error) => void);
    return undefined;
  }
}

/** Writes the body, and calls `stalled` if the request or its response stops moving. */
function transfer(
  request: ClientRequest,
  body: Uint8Array,
  idleMs: number | undefined,
  stalled: (error: Error) => void,
) {
  let timer: NodeJS.Timeout | undefined;
  let isWaiting = true;
  const allow = (bufferedBytes: number, problem: string): void => {
    clearTimeout(timer);
    if (idleMs === undefined || request.destroyed) return;
    // Each MiB that may still be draining from the send buffer gets another period.
    const ms = Math.min(Math.round(idleMs * (1 + Math.min(bufferedBytes, BUFFERED_BYTES_MAX) / MIB)), 2 ** 31 - 1);
    timer = setTimeout(() => stalled(new Stalled(`${problem} ${ms} ms`, request.socket?.connecting === false)), ms);
  };
  const write = (sent: number): void => {
    const isSent = sent >= body.length;
    if (isWaiting) allow(sent, isSent || sent === 0 ? 'no response within' : 'the upload made no progress for');
    if (isSent) request.end();
    else request.write(body.subarray(sent, sent + SLICE_BYTES), (error) => error || write(sent + SLICE_BYTES));
  };
  request.once('close', () => clearTimeout(timer));
  request.once('response', (response) => {
    isWaiting = false;
    allow(0, 'the download made no progress for');
    const { socket } = response;
    const moved = (): void => void (response.complete ? clearTimeout(timer) : timer?.refresh());
    socket.on('data', moved);
    request.once('close', () => socket.off('data', moved));
    // The server has responded without waiting for the rest of the body.
    response.once('end', () => request.writableEnded || request.destroy());
  });
  if (body.length > SLICE_BYTES) write(0);
  else {
    allow(0, 'no response within');
    request.end(body.length > 0 ? body : undefined);
  }
}

/** Node ends an error about an unknown authority with this, which names a flag that the `callboard` command does not have. */
const NODE_ADVICE = /; if the root CA is installed locally.*/;

export class HttpClient {
  readonly #options: HttpClientOptions;
  readonly #plain = new http.Agent(POOL);
  readonly #secure = new TunnellingAgent(POOL);
  /** The agents' own limit would not count the tunnels that are being opened. */
  readonly #running = new Set<AbortController>();
  readonly #waiting = new Map<AbortController, () => void>();
  #isClosed = false;

  constructor(options: HttpClientOptions = {}) {
    this.#options = options;
  }

  /** Resolves once the status has arrived. The caller must read or destroy the response. */
  send(url: URL | string, request: HttpRequest = {}): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      const { signal } = request;
      signal?.throwIfAborted();
      if (this.#isClosed) throw new Error('the HTTP client is closed');
      const control = new AbortController();
      const abort = (): void => control.abort(signal?.reason);
      const end = (): void => {
        signal?.removeEventListener('abort', abort);
        this.#waiting.delete(control);
        if (this.#running.delete(control)) this.#waiting.values().next().value?.();
      };
      const start = (): void => {
        this.#waiting.delete(control);
        this.#running.add(control);
        this.#exchange(new URL(url), request, control, end).then(resolve, (error) => control.abort(error));
      };
      if (!URL.canParse(String(url))) throw new Error('the address of the request is not a URL');
      signal?.addEventListener('abort', abort);
      control.signal.addEventListener('abort', () => {
        reject(control.signal.reason);
        end();
      });
      if (this.#running.size < (this.#options.requestsMax ?? Number.POSITIVE_INFINITY)) start();
      else this.#waiting.set(control, start);
    });
  }

  /** Fails all requests, and closes the connections. */
  close(reason: unknown = new Error('the HTTP client is closed')): void {
    this.#isClosed = true;
    for (const control of [...this.#waiting.keys(), ...this.#running]) control.abort(reason);
    this.#plain.destroy();
    this.#secure.destroy();
  }

  /** @param ended is called when the response has been read or destroyed. */
  async #exchange(url: URL, given: HttpRequest, control: AbortController, ended: () => void): Promise<IncomingMessage> {
    const { method = 'GET', idleMs, isRepeatable = method === 'GET' } = given;
    const body = typeof given.body === 'string' ? Buffer.from(given.body) : given.body;
    const login = basicLoginOf(url);
    const headers = {
      ...{ 'user-agent': 'callboard', ...(login && { authorization: login }) },
      ...{ ...given.headers, ...(body && { 'content-length': body.length }) },
    };
    const proxy = this.#options.isDirect ? null : proxyFor(url);
    const request = this.#open(url, proxy, method, headers, control.signal);
    let response: IncomingMessage | undefined;
    const destroy = (): void => void (response ?? request).destroy(control.signal.reason);
    control.signal.addEventListener('abort', destroy);
    transfer(request, body ?? Buffer.alloc(0), idleMs, (error) => control.abort(error));
    try {
      await new Promise((resolve, reject) => {
        request.on('error', reject).on('response', (arrived) => {
          response = arrived;
          // The failure of a body is reported to its reader, if it has one.
          resolve(arrived.on('error', reject).once('close', () => setImmediate(ended)));
        });
        request.on('close', () => reject(new Error('the connection was closed without a response')));
      });
    } catch (error) {
      control.signal.removeEventListener('abort', destroy);
      if (isRepeatable && request.reusedSocket && !control.signal.aborted)
        return this.#exchange(url, given, control, ended);
      if (types.isNativeError(error) && NODE_ADVICE.test(error.message))
        error.message = error.message.replace(NODE_ADVICE, this.#trustAdvice);
      // If all addresses of a host fail, the error has no message of its own.
      throw (error as Partial<AggregateError> | undefined)?.errors?.[0] ?? error;
    }
    if (proxy !== null && response?.statusCode === 407)
      throw new Error(`the proxy ${proxy.host} refused the request with status 407; check the login in its URL`);
    return response as IncomingMessage;
  }

  get #trustAdvice(): string {
    const { caVariable = '', tls } = this.#options;
    return tls?.ca
      ? ''
      : `; add its authority to the file in ${process.env[caVariable] ? caVariable : 'NODE_EXTRA_CA_CERTS'}`;
  }

  #open(url: URL, proxy: URL | null, method: string, headers: OutgoingHttpHeaders, signal: AbortSignal): ClientRequest {
    const path = url.pathname + url.search;
    const target = { host: hostOf(url), port: portOf(url), method, path, headers, lookup: lookUp };
    if (isSecure(url)) {
      const tls = withAuthorities(this.#options.tls, this.#options.caVariable);
      const tunnel = proxy && { tunnel: () => openTunnel(proxy, url, signal) };
      return https.request({ ...tls, ...target, ...tunnel, agent: this.#secure });
    }
    if (proxy === null) return http.request({ ...target, agent: this.#plain });
    // Proxies commonly allow tunnels only to port 443, so they get a plain request itself (RFC 9112, 3.2.2).
    // Some, such as Tinyproxy, then close the connection without announcing it, so it is not pooled.
    const options = { ...optionsForProxy(proxy, { host: url.host, ...headers }), method, path: url.origin + path };
    return (isSecure(proxy) ? https : http).request({ ...options, agent: false });
  }
}

const shared = new HttpClient();

export interface FetchOptions extends Omit<HttpRequest, 'body'> {
  readonly body?: unknown;
  readonly bytesMax: number;
}

/** Stands in for `fetch`, which follows neither the proxy variables nor SSL_CERT_FILE. It reads the whole response. */
export async function fetchLimited(url: URL | string, { bytesMax, ...options }: FetchOptions): Promise<Response> {
  const body = options.body ? new Uint8Array(await new Response(options.body as string).arrayBuffer()) : undefined;
  const response = await shared.send(url, { ...options, body });
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of response) {
    bytes += chunk.length;
    if (bytes > bytesMax) throw new Error(`the response exceeds ${bytesMax} bytes`);
    chunks.push(chunk);
  }
  const headers = Object.entries(response.headers).map(([name, value]): [string, string] => [name, String(value)]);
  return new Response(bytes > 0 ? Buffer.concat(chunks) : null, { status: response.statusCode as number, headers });
}
