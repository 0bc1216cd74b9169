/** Finds the servers to connect to: from options, the command line or the environment, each directly or by an HTTP endpoint. */
import { KIB } from '../../model/limits.ts';
import { aborted, CallboardError, invalidOption, toError } from '../errors.ts';
import type { ServerAddress } from '../ports.ts';
import { ignore } from '../wait.ts';
import { checkServer, parseServer, splitServers } from './address.ts';
import { download } from './transports.ts';

export interface BootstrapOptions {
  /**
   * Comma-separated list of `host:port` or WebSocket URLs, or the HTTP(S) URL of such a list. Defaults to the program's `--callboard-server`
   * argument, then CALLBOARD_SERVER, then 127.0.0.1:7625.
   */
  readonly server?: string | URL | ServerAddress;
  /** Addresses to try in order. Takes precedence over `server`. */
  readonly servers?: readonly (string | URL | ServerAddress)[];
}

const FLAG = '--callboard-server';
const RESPONSE_BYTES_MAX = 64 * KIB;
const REFRESH_INTERVAL_MS = 1_000;
const FETCH_MS_MAX = 60_000;

export function configuredServers(
  options: BootstrapOptions,
  { argv, env }: Pick<NodeJS.Process, 'argv' | 'env'> = process,
): ServerAddress[] | URL {
  // Treat an empty variable as unset: Compose files expand unset variables to empty strings.
  const given = [options.servers ?? options.server ?? flagValue(argv) ?? (env.CALLBOARD_SERVER || '127.0.0.1:7625')]
    .flat()
    .map((server) => (server instanceof URL ? server.href : server));
  const [first] = given;
  if (first === undefined) throw invalidOption('servers is empty');
  if (given.length === 1 && typeof first === 'string' && /^https?:\/\//.test(first) && URL.canParse(first))
    return new URL(first);
  return given.flatMap((server) =>
    typeof server === 'string' ? splitServers(server).map(parseServer) : [checkServer(server)],
  );
}

function flagValue(argv: readonly string[]): string | undefined {
  const at = argv.findIndex((word) => word === '--' || word === FLAG || word.startsWith(`${FLAG}=`));
  if (at < 0 || argv[at] === '--') return undefined;
  const value = argv[at] === FLAG ? argv[at + 1] : argv[at]?.slice(FLAG.length + 1);
  if (!value || value.startsWith('-')) throw invalidOption(`${FLAG} needs host:port or a URL`);
  return value;
}

/** Accepts `{"servers": [...]}`, or addresses separated by commas, semicolons or white space. */
export function parseServerList(text: string): ServerAddress[] {
  const list: unknown = text.trimStart().startsWith('{') ? JSON.parse(text).servers : text.match(/[^\s,;]+/g);
  // Requiring a port or a WebSocket scheme keeps the words of an error page from passing as host names.
  if (
    Array.isArray(list) &&
    list.length > 0 &&
    list.every((item) => typeof item === 'string' && /:\d+$|^wss?:\/\//i.test(item))
  )
    return list.map(parseServer);
  throw invalidOption('expected a list of host:port, or {"servers": [...]}');
}

/** Fetches the list. `onDisconnect` updates `servers` in place, so that a client survives the replacement of every node. */
export async function followEndpoint(
  url: URL,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<{ servers: ServerAddress[]; onDisconnect?: () => void }> {
  if (url.username !== '' || url.password !== '')
    throw invalidOption('the bootstrap URL must not contain a user or password');
  const servers = await fetchServers(url, timeoutMs, signal);
  let nextMs = 0;
  const refresh = async (): Promise<void> => {
    if (performance.now() < nextMs) return;
    nextMs = Infinity;
    const latest = await fetchServers(url, timeoutMs).catch(ignore);
    if (latest && JSON.stringify(latest) !== JSON.stringify(servers)) servers.splice(0, Infinity, ...latest);
    nextMs = performance.now() + REFRESH_INTERVAL_MS;
  };
  return { servers, onDisconnect: () => void refresh() };
}

async function fetchServers(url: URL, timeoutMs: number, signal?: AbortSignal): Promise<ServerAddress[]> {
  const request = new AbortController();
  const timer = setTimeout(() => request.abort(new Error('timed out')), Math.min(timeoutMs, FETCH_MS_MAX));
  try {
    const response = await download(
      url,
      signal ? AbortSignal.any([signal, request.signal]) : request.signal,
      RESPONSE_BYTES_MAX,
    );
    if (!response.ok) throw new Error(`HTTP status ${response.status}`);
    let body = Buffer.alloc(0);
    for await (const chunk of response.body ?? []) {
      body = Buffer.concat([body, chunk]);
      if (body.length > RESPONSE_BYTES_MAX) throw new Error(`the response exceeds ${RESPONSE_BYTES_MAX} bytes`);
    }
    return parseServerList(body.toString());
  } catch (cause) {
    if (signal?.aborted) throw aborted(signal);
    throw new CallboardError(
      'DISCONNECTED',
      `no server list from ${url.origin}${url.pathname}: ${toError(cause).message}`,
      { cause },
    );
  } finally {
    clearTimeout(timer);
    request.abort();
  }
}
