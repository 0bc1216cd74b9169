/** Sends signed requests to one URL, and decides what a response means. */
import { createHmac } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { HttpClient } from '../../../client/http/http-client.ts';

const RESPONSE_BYTES_MAX = 4_096;
/** The status decides, so the body of a response is not awaited for long. */
const RESPONSE_BODY_MS = 1_000;
const SECRET_PREFIX = 'whsec_';

export interface EndpointOptions {
  readonly url: string;
  readonly method: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly secret: string | undefined;
  readonly timeoutMs: number;
  readonly refusedStatuses: readonly number[];
}

export interface Request {
  readonly id: string;
  readonly contentType: string;
  readonly body: Buffer;
}

/** https://www.standardwebhooks.com */
export function signatureOf(secret: string, id: string, seconds: number, body: Buffer): string {
  const key = secret.startsWith(SECRET_PREFIX) ? Buffer.from(secret.slice(SECRET_PREFIX.length), 'base64') : secret;
  return `v1,${createHmac('sha256', key).update(`${id}.${seconds}.`).update(body).digest('base64')}`;
}

/** Seconds or a date (RFC 9110, 10.2.3). */
export function retryAfterMs(header: string | undefined, now: number): number {
  if (header === undefined) return 0;
  return Math.max(0, /^\s*\d+(\.\d+)?\s*$/.test(header) ? 1_000 * Number(header) : Date.parse(header) - now) || 0;
}

/** Whether a failure cannot be the fault of the request's body, because the service has not seen it or asks for a pause. */
export const isOutage = (error: Error & { code?: string; retryAfterMs?: number }): boolean =>
  Boolean(error.retryAfterMs) ||
  /^HTTP (3\d\d|401|407|429)\b|\b(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|EHOSTUNREACH|ENETUNREACH)\b|CERT|certificate/.test(
    `${error.message} ${error.code}`,
  );

/** Reads the start of the body, and closes the connection if there is much more. */
function excerptOf(response: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  const timer = setTimeout(() => response.destroy(), RESPONSE_BODY_MS);
  return new Promise((resolve) => {
    const finish = (): void => {
      clearTimeout(timer);
      resolve(Buffer.concat(chunks).toString('utf8', 0, RESPONSE_BYTES_MAX).trim());
    };
    response.on('error', finish).on('close', finish);
    response.on('data', (chunk: Buffer) => {
      chunks.push(chunk);
      bytes += chunk.length;
      if (bytes > RESPONSE_BYTES_MAX) response.destroy();
    });
  });
}

export class Endpoint {
  readonly #options: EndpointOptions;
  readonly #http = new HttpClient();
  /** `Retry-After` holds back all partitions of this node. */
  #pause = { until: 0, reason: '' };

  constructor(options: EndpointOptions) {
    this.#options = options;
  }

  /** Resolves with null if the request was accepted, or with why its content was refused. @throws to retry it later. */
  async send(request: Request): Promise<string | null> {
    const pauseMs = this.#pause.until - performance.now();
    if (pauseMs > 0) throw Object.assign(new Error(this.#pause.reason), { retryAfterMs: Math.ceil(pauseMs) });
    const response = await this.#exchange(request);
    const { statusCode: status = 0, headers } = response;
    const excerpt = await excerptOf(response);
    if (status >= 200 && status < 300) return null;
    const isRedirect = status >= 300 && status < 400;
    const reason = `HTTP ${status}${isRedirect ? ': redirects are not followed' : excerpt && `: ${excerpt}`}`;
    const waitMs = Math.min(retryAfterMs(headers['retry-after'], Date.now()), 3_600_000);
    if (waitMs === 0 && this.#options.refusedStatuses.includes(status)) return reason;
    if (performance.now() + waitMs > this.#pause.until) this.#pause = { until: performance.now() + waitMs, reason };
    throw Object.assign(new Error(reason), { retryAfterMs: waitMs });
  }

  close(): void {
    this.#http.close();
  }

  #exchange({ id, contentType, body }: Request): Promise<IncomingMessage> {
    const { url, method, secret, timeoutMs } = this.#options;
    const seconds = Math.floor(Date.now() / 1_000);
    const headers = {
      ...{ 'content-type': contentType, ...this.#options.headers },
      ...{ 'idempotency-key': id, 'webhook-id': id, 'webhook-timestamp': seconds },
      ...(secret !== undefined && { 'webhook-signature': signatureOf(secret, id, seconds, body) }),
    };
    return this.#http.send(url, { method, headers, body, idleMs: timeoutMs });
  }
}
