/** Parses and validates server addresses. */
import { formatHostPort } from '../../model/host-port.ts';
import { CallboardError } from '../errors.ts';
import type { ServerAddress } from '../ports.ts';

export const PORT_DEFAULT = 7625;
/** RFC 6455, section 3. */
const WEBSOCKET_PORTS: Readonly<Record<string, number>> = { ws: 80, wss: 443 };
const PATH = /^\/[^\s#]*$/;

/** The results of {@link parseServer} for WebSocket URLs that have neither a port nor a path. */
export const bareUrls = new WeakSet<ServerAddress>();

/**
 * Reads `host`, `host:port`, `[v6]` or `[v6]:port`, optionally after a scheme such as `tls://`; the port defaults to 7625.
 * A `ws://` or `wss://` URL may have a path and a query, and its port defaults to 80 or 443.
 */
export function parseServer(text: string): ServerAddress {
  const [, given, address = text, rest = ''] = /^(tcp|tls|wss?|quic):\/\/([^/?#]*)(.*)$/is.exec(text) ?? [];
  const scheme = given?.toLowerCase();
  const path = rest === '' || rest === '/' ? undefined : rest.replace(/^\?/, '/?');
  const [, bracketed, name, digits] = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:[\]]+))(?::(\d{1,5}))?$/.exec(address) ?? [];
  const host = bracketed ?? name;
  const port = Number(digits ?? WEBSOCKET_PORTS[scheme ?? ''] ?? PORT_DEFAULT);
  const server = { host, port, ...(scheme && { scheme }), ...(path && { path }) } as ServerAddress;
  if (host === undefined || !isPort(port) || !hasValidPath(server))
    throw new CallboardError(
      'INVALID_OPTION',
      `server ${JSON.stringify(text)} is not host:port, or a ws:// or wss:// URL without a fragment`,
    );
  if (isWebSocket(server) && digits === undefined && path === undefined) bareUrls.add(server);
  return server;
}

/** Validates an address up front. Otherwise a bad fallback address would only throw during failover, inside a timer. */
export function checkServer(server: ServerAddress): ServerAddress {
  if (typeof server.host === 'string' && isPort(server.port) && hasValidPath(server)) return server;
  const needed = hasValidPath(server)
    ? 'a host and a port from 1 to 65535'
    : 'the scheme ws or wss, and a path that begins with / and has no space or fragment';
  throw new CallboardError('INVALID_OPTION', `server ${JSON.stringify(server)} needs ${needed}`);
}

export const websocketUrl = (scheme: string, { host, port, path = '' }: ServerAddress): string =>
  `${scheme}://${formatHostPort(host, port)}${path}`;

const isPort = (port: number): boolean => Number.isInteger(port) && port >= 1 && port <= 65_535;
const isWebSocket = ({ scheme }: ServerAddress): boolean => scheme === 'ws' || scheme === 'wss';
const hasValidPath = (server: ServerAddress): boolean =>
  server.path === undefined || (isWebSocket(server) && PATH.test(server.path));
