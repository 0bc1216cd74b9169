/** Connects a command to a node, applies its timeout and interrupt signal, and closes the client afterwards. */

import type { Command } from 'commander';
import { type Client, openClient } from '../client/client.ts';
import { type CommandContext, globalsOf } from './command.ts';
import { credentialsOf } from './credentials.ts';
import { parseDuration } from './parse.ts';

/** A node that does not complete the handshake within this time is reported as unreachable. */
export const CONNECT_MS_MAX = 5_000;
const TIMEOUT_DEFAULT = '30s';
export const TIMEOUT_MS_DEFAULT = parseDuration(TIMEOUT_DEFAULT);
const CONNECTION_CHECK_MS = 100;
/** An outage is reported on standard error once it has lasted a full second. */
const CHECKS_BEFORE_NOTICE = 11;

/** Adds `--timeout` to a request/response command. */
export function withTimeout(target: Command, byDefault = TIMEOUT_DEFAULT): Command {
  return target.option('--timeout <duration>', 'how long to wait for the node', byDefault);
}

export const hasGivenTimeout = (command: Command): boolean =>
  (command.getOptionValueSource('timeout') ?? 'default') !== 'default';

/** Runs `work` with a connected client, and closes the client even if `work` throws. */
export async function withClient<T>(
  command: Command,
  context: CommandContext,
  connectTimeoutMs: number,
  work: (client: Client) => Promise<T>,
): Promise<T> {
  const { server, servers, json } = globalsOf(command, context);
  const { errors } = context.console;
  let client: Client | undefined;
  let failedChecks = 0;
  const monitor = setInterval(() => {
    if (client?.connected && failedChecks >= CHECKS_BEFORE_NOTICE && errors.isTTY) errors.write('Connected.\n');
    failedChecks = client?.connected ? 0 : failedChecks + 1;
    if (failedChecks !== CHECKS_BEFORE_NOTICE) return;
    if (client !== undefined) errors.write(`Lost the connection to ${server}; reconnecting.\n`);
    // With --json, scripts expect a failure to connect to print nothing but the JSON error.
    else if (!json || errors.isTTY)
      errors.write(`No node answers at ${server}; trying for ${Math.round(connectTimeoutMs / 1_000)} s.\n`);
  }, CONNECTION_CHECK_MS);
  try {
    client = await openClient(
      {
        ...credentialsOf(command, context.console),
        servers,
        clientId: 'callboard-cli',
        connectTimeoutMs,
        signal: context.signal,
      },
      hasGivenTimeout(command) && parseDuration(command.opts().timeout) <= connectTimeoutMs,
    );
    return await work(client);
  } finally {
    clearInterval(monitor);
    await client?.close();
  }
}

/** Timeout and cancellation for one request. */
export interface RequestLimits {
  readonly signal: AbortSignal;
  /** Absent for the client's default, which does not end a transfer. */
  readonly timeoutMs: number | undefined;
}

/** Like {@link withClient}, with the limits taken from the command's `--timeout`. */
export function withTimedClient<T>(
  command: Command,
  context: CommandContext,
  work: (client: Client, bounds: RequestLimits) => Promise<T>,
): Promise<T> {
  const timeoutMs = parseDuration(command.opts<{ timeout?: string }>().timeout ?? TIMEOUT_DEFAULT);
  const connectMs = Math.min(timeoutMs, CONNECT_MS_MAX);
  const isDefault = timeoutMs === TIMEOUT_MS_DEFAULT && !hasGivenTimeout(command);
  const limits = { signal: context.signal, timeoutMs: isDefault ? undefined : timeoutMs };
  return withClient(command, context, connectMs, (client) => work(client, limits));
}
