/** Calls a node's admin HTTP API with the command's credentials. */
import { type IncomingMessage, request as plainRequest } from 'node:http';
import { request as secureRequest } from 'node:https';
import { json } from 'node:stream/consumers';
import type { Command } from 'commander';
import { withTimeout } from './client.ts';
import type { CommandContext } from './command.ts';
import { credentialsOf } from './credentials.ts';
import { CommandError, EXIT, usage } from './exit.ts';
import { parseDuration } from './parse.ts';

const DEFAULT_URL = 'http://127.0.0.1:7680';

export const withAdminUrl = (target: Command): Command =>
  withTimeout(target).option('--admin <url>', `a node's admin port (default: ${DEFAULT_URL})`);

function baseUrl(self: Command, { console: { environment } }: CommandContext): string {
  const { admin, server = environment.CALLBOARD_SERVER } = self.optsWithGlobals();
  if (!admin && server)
    throw usage('this command uses the admin port, not the server address', 'Give --admin http://host:7680.');
  const url: string = admin || DEFAULT_URL;
  if (!/^https?:\/\//.test(url) || !URL.canParse(url))
    throw usage(`"${url}" is not an http or https URL`, `Write it like ${DEFAULT_URL}.`);
  return url.replace(/\/$/, '');
}

/** Sends `fields` as the query of a GET or the body of a POST. */
export async function callAdmin<T>(
  self: Command,
  context: CommandContext,
  method: 'GET' | 'POST',
  path: string,
  fields: object,
): Promise<T> {
  const base = baseUrl(self, context);
  const timeout = parseDuration(self.opts().timeout);
  const { user, password, token, tls } = credentialsOf(self, context.console);
  const bearer = typeof token === 'function' ? await token() : token;
  const query = new URLSearchParams(
    method === 'GET' ? Object.entries(fields).filter(([, value]) => value !== undefined) : [],
  );
  const options = {
    ...(typeof tls === 'object' && (tls as object)),
    ...(user && { auth: `${user}:${password}` }),
    method,
    timeout,
    signal: context.signal,
    headers: { 'content-type': 'application/json', ...(bearer && { authorization: `Bearer ${bearer}` }) },
  };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const request = (base.startsWith('https') ? secureRequest : plainRequest)(
      `${base}/api/v1${path}?${query}`,
      options,
      resolve,
    );
    request.on('timeout', () => request.destroy(new Error('timed out')));
    request.on('error', ({ message }) =>
      reject(new CommandError(EXIT.unreachable, `no admin API answers at ${base} (${message})`, 'Check --admin.')),
    );
    request.end(method === 'POST' ? JSON.stringify(fields) : undefined);
  });
  const body = (await json(response).catch(() => null)) as { error?: { message: string; hint?: string } } | null;
  if (response.statusCode === 200 && body !== null) return body as T;
  throw new CommandError(
    EXIT.refused,
    body?.error?.message ?? `unexpected response from ${base} (status ${response.statusCode})`,
    body?.error?.hint,
  );
}
