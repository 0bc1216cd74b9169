/** Asks the service at `auth.httpUrl` about logins, and remembers those that it accepts. */

import { createHmac, randomBytes } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import type { Logger } from '../../../runtime/ports.ts';
import { HttpClient } from '../../client/http/http-client.ts';
import { loginRulesOf } from '../../core/access/login-rules.ts';
import type { Authenticator, Credentials, Identity, Origin } from '../../model/access/access.ts';
import { Refusal } from '../../model/refusal.ts';
import type { AuthSettings } from '../../settings/auth.ts';
import { identityIn } from './http-answer.ts';

/** Below the limit that all authenticators have. It includes the wait for a free connection. */
const TIMEOUT_MS = 4_000;
const CONNECTIONS_MAX = 128;
const ANSWER_BYTES_MAX = 64 * 1024;
/** The cache's size, in characters of its keys and answers. */
const CACHE_CHARS_MAX = 16 * 1024 * 1024;
const WARNING_INTERVAL_MS = 5_000;

function questionOf(credentials: Credentials, { address, encrypted, certificate, clientId, username }: Origin) {
  const user = credentials.type === 'password' ? credentials.user : (certificate ?? username);
  const password = credentials.type === 'password' ? credentials.password : undefined;
  const token = credentials.type === 'token' ? credentials.token : undefined;
  // `username` and `clientid` are the names in EMQX's examples.
  return { username: user, password, token, clientid: clientId, address, encrypted, certificate };
}

interface Answer {
  readonly identity: Identity;
  readonly at: number;
}

function poster(url: string, token: string): (body: string) => Promise<[status: number, body: string]> {
  const http = new HttpClient({ requestsMax: CONNECTIONS_MAX });
  const headers = { 'content-type': 'application/json', ...(token !== '' && { authorization: `Bearer ${token}` }) };
  return async (body) => {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const response = await http
      .send(url, { method: 'POST', headers, body, signal, isRepeatable: true })
      .catch((error) => {
        throw signal.aborted ? new Error(`no answer within ${TIMEOUT_MS} ms`) : error;
      });
    let answer = '';
    for await (const chunk of response.setEncoding('utf8')) {
      answer += chunk;
      if (answer.length > ANSWER_BYTES_MAX) throw new Error(`the answer exceeds ${ANSWER_BYTES_MAX} bytes`);
    }
    return [response.statusCode ?? 0, answer];
  };
}

export function httpAuthenticator(settings: AuthSettings, logger: Logger): Authenticator {
  const { 'auth.httpCacheMs': cacheMs, 'auth.httpStaleMs': staleMs } = settings;
  const post = poster(settings['auth.httpUrl'], settings['auth.httpToken']);
  const answers = new LRUCache<string, Answer>({
    maxSize: CACHE_CHARS_MAX,
    sizeCalculation: ({ identity }, key) => key.length + JSON.stringify(identity).length,
  });
  const remembered = (key: string, ageMsMax: number): Identity | undefined => {
    // The least recently accepted login is dropped first, so a lookup does not count as a use.
    const answer = answers.peek(key);
    if (answer === undefined || performance.now() - answer.at >= ageMsMax) return undefined;
    return brokerNow() < (answer.identity.expiresAt ?? Number.POSITIVE_INFINITY) ? answer.identity : undefined;
  };
  // The cache must not hold passwords.
  const secret = randomBytes(32);
  let nextWarningAt = 0;
  return async (credentials, origin) => {
    if (credentials.type === 'signature') return null;
    const question = questionOf(credentials, origin);
    const body = JSON.stringify(question);
    const key = createHmac('sha256', secret).update(body).digest('base64');
    const fresh = remembered(key, cacheMs);
    if (fresh !== undefined) return fresh;
    try {
      const identity = identityIn(...(await post(body)), question.username ?? origin.clientId ?? '');
      if (identity === null) answers.delete(key);
      else {
        loginRulesOf(identity.rules);
        answers.set(key, { identity, at: performance.now() });
      }
      return identity;
    } catch (error) {
      if (performance.now() >= nextWarningAt) {
        nextWarningAt = performance.now() + WARNING_INTERVAL_MS;
        // The text of a syntax error quotes the answer, which may echo the password.
        const reason = error instanceof SyntaxError ? 'the answer is not JSON' : (error as Error).message;
        logger.warn({ reason }, 'the service at auth.httpUrl gave no valid answer');
      }
      const stale = remembered(key, cacheMs + staleMs);
      if (stale === undefined) throw new Refusal('UNAVAILABLE', 'the login service is unavailable');
      return stale;
    }
  };
}
