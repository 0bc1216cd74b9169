/** Calls a node's admin HTTP API with the command's credentials. */

import { text } from 'node:stream/consumers';
import type { Command } from 'commander';
import { hideUrlSecrets } from '../base/printable.ts';
import { openClient } from '../client/client.ts';
import { CallboardError } from '../client/errors.ts';
import { HttpClient, Stalled } from '../client/http/http-client.ts';
import { systemClock } from '../client/system.ts';
import { pause } from '../client/wait.ts';
import { isConfidential } from '../model/access/access.ts';
import { CONNECT_MS_MAX, withTimeout } from './client.ts';
import { type CommandContext, globalsOf } from './command.ts';
import { credentialsOf } from './credentials.ts';
import { CommandError, EXIT, usage } from './exit.ts';
import { DEFAULT_ADMIN_PORT, parseDuration } from './parse.ts';
import { optionsOf } from './profiles.ts';

const TLS_ADDRESS = /^(tls|wss|quic|https):\/\//i;

export const withAdminUrl = (target: Command, timeout?: string): Command =>
  withTimeout(target, timeout).option(
    '--admin <url>',
    "a node's admin port (default: the one that the node at --server reports)",
  );

interface ApiFailure {
  readonly code?: string;
  readonly message: string;
  readonly hint?: string;
  readonly manual?: string;
}

export class AdminRefusal extends CommandError {
  /** The error as the API has sent it. */
  readonly details: object;

  /** @param base the URL of the admin port that has sent the error. */
  constructor(error: ApiFailure, base: string) {
    // An error without `manual` does not come from a node.
    const portal = error.manual === undefined ? undefined : base;
    super(EXIT.refused, error.message, error.hint, { code: error.code, portal });
    this.details = error;
  }
}

const discovered = new WeakMap<Command, Promise<string>>();

export function baseUrl(self: Command, context: CommandContext): Promise<string> | string {
  const { environment } = context.console;
  const { admin, server = environment.CALLBOARD_SERVER, ca = environment.CALLBOARD_CA } = optionsOf(self, environment);
  if (admin === undefined && !server && !ca) return `http://127.0.0.1:${DEFAULT_ADMIN_PORT}`;
  if (admin === undefined) {
    if (!discovered.has(self)) discovered.set(self, discover(self, context));
    return discovered.get(self) as Promise<string>;
  }
  if (!/^https?:\/\/[^?#]+$/.test(admin) || !URL.canParse(admin))
    throw usage(
      `"${hideUrlSecrets(admin)}" is not an http or https URL without a query`,
      `Write it like http://127.0.0.1:${DEFAULT_ADMIN_PORT}.`,
    );
  const flags = self.optsWithGlobals();
  if (flags.admin?.startsWith('http:') && (flags.ca ?? flags.clientCert) !== undefined)
    throw usage(`--ca and --client-cert need an https URL in --admin; it is ${hideUrlSecrets(admin)}`);
  return admin.replace(/\/$/, '');
}

function isExposed(url: string): boolean {
  const { protocol, hostname } = new URL(url);
  return !isConfidential({ address: hostname.replace(/^\[|\]$/g, ''), encrypted: protocol === 'https:' });
}

/** A command that was given a TLS address sends no secret without TLS, except to loopback or to a URL that it was given. */
function checkSecretMayGoTo(url: string, self: Command, context: CommandContext): void {
  const server =
    discovered.has(self) && isExposed(url) && globalsOf(self, context).servers.find((one) => TLS_ADDRESS.test(one));
  if (server)
    throw usage(
      `the server ${hideUrlSecrets(server)} uses TLS, but the admin port at ${hideUrlSecrets(url)} has none, so the request was not sent`,
      'Give an https URL with --admin. To use plain HTTP, give its URL with --admin.',
    );
}

/** A port that a node has reported is reached as that node was, without a proxy. */
export function adminClient(self: Command, { console }: CommandContext): HttpClient {
  const { tls } = credentialsOf(self, console);
  return new HttpClient({
    tls: { ...(tls as object) },
    isDirect: optionsOf(self, console.environment).admin === undefined,
  });
}

/**
 * Each server gets its own client, because the port must be on the host that reported it. The clients start one after
 * the other, and the first answer is used.
 */
async function discover(self: Command, context: CommandContext): Promise<string> {
  const { servers } = globalsOf(self, context);
  const credentials = credentialsOf(self, context.console);
  const finished = new AbortController();
  const signal = AbortSignal.any([context.signal, finished.signal]);
  const timeoutMs = parseDuration(self.opts().timeout);
  const shareMs = Math.min(timeoutMs, CONNECT_MS_MAX) / servers.length;
  const ask = async (server: string, index: number): Promise<string> => {
    if (index > 0) await pause(systemClock, index * shareMs, signal);
    const url = new URL(server.includes('://') ? server : `tcp://${server}`);
    const connectTimeoutMs = (servers.length - index) * shareMs;
    const client = await openClient(
      { ...credentials, server, clientId: 'callboard-cli', discover: false, connectTimeoutMs, signal },
      timeoutMs <= CONNECT_MS_MAX,
    );
    const reported = await client.call({ call: 'routes', topics: [] }, { signal }).finally(() => client.close());
    if (reported.admin === undefined)
      throw new CommandError(
        EXIT.unreachable,
        `the admin API of the node at ${hideUrlSecrets(server)} is off`,
        "Switch on that node's setting admin.api, or give the URL of another node's admin port with --admin.",
      );
    const { port, tls } = reported.admin;
    return `${tls ? 'https' : 'http'}://${url.hostname}:${port}`;
  };
  let left = servers.length;
  return await new Promise<string>((resolve, reject) => {
    for (const answer of servers.map(ask))
      answer.then(resolve, (error) => {
        if (--left === 0 || !(error instanceof CallboardError && error.retryable)) reject(error);
      });
  }).finally(() => finished.abort());
}

/** Sends `fields` as the query of a GET or DELETE, or else as the body. */
export async function callAdmin<T>(
  self: Command,
  context: CommandContext,
  method: 'GET' | 'POST' | 'PATCH' | 'DELETE',
  path: string,
  fields: object,
): Promise<T> {
  const url = await baseUrl(self, context);
  const [base, { username }] = [hideUrlSecrets(url), new URL(url)];
  const { user, password, token, tls } = credentialsOf(self, context.console);
  const bearer = typeof token === 'function' ? await token() : token;
  if (tls && isExposed(url))
    throw usage(
      `the command was told to use TLS, but the admin port at ${base} has none`,
      'Give an https URL with --admin. To use plain HTTP, give its URL with --admin, and no authority or certificate.',
    );
  if (username && (user || bearer)) throw usage('--admin has a login, which cannot be combined with a user or token');
  const login = bearer ? `Bearer ${bearer}` : user && `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
  const hasBody = method === 'POST' || method === 'PATCH';
  // A body can have secrets too, such as a connector's password.
  if (login || hasBody) checkSecretMayGoTo(url, self, context);
  const query = new URLSearchParams(hasBody ? [] : Object.entries(fields).filter(([, value]) => value !== undefined));
  const request = {
    method,
    headers: { 'content-type': 'application/json', ...(login && { authorization: login }) },
    body: hasBody ? JSON.stringify(fields) : undefined,
    idleMs: parseDuration(self.opts().timeout) || undefined,
    signal: context.signal,
  };
  const http = adminClient(self, context);
  const response = await http.send(`${url}/api/v1${path}?${query}`, request).catch((error: Error) => {
    const [message, hint] =
      error instanceof Stalled && error.isConnected
        ? [`${base} did not answer in time`, 'Check "callboard cluster status", or raise --timeout.']
        : [`no admin API answers at ${base} (${error.message})`, 'Give its URL with --admin.'];
    throw new CommandError(EXIT.unreachable, message, hint);
  });
  const body = (await text(response)
    .then(JSON.parse)
    .catch(() => null)) as { error?: ApiFailure } | null;
  http.close();
  if (response.statusCode === 204 || (response.statusCode === 200 && body !== null)) return body as T;
  throw new AdminRefusal(
    body?.error ?? { message: `unexpected response from ${base} (status ${response.statusCode})` },
    Object.assign(new URL(url), { username: '', password: '' }).href.replace(/\/$/, ''),
  );
}
