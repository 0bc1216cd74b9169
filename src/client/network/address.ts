/** Parses and validates server addresses. */
import { formatHostPort } from '../../base/host-port.ts';
import { hideUrlSecrets } from '../../base/printable.ts';
import { type CallboardError, invalidOption } from '../errors.ts';
import type { ServerAddress } from '../ports.ts';

const PORT_DEFAULT = 7625;
/** RFC 6455, section 3. */
const WEBSOCKET_PORTS: Readonly<Record<string, number>> = { ws: 80, wss: 443 };
const PATH = /^\/[^\s#]*$/;
/** A server of a list that has a user name or a password before its host. */
const LOGIN = /(^|,)\s*\w+:\/\/[^/?#]*@/;
const NO_LOGIN = 'it must not contain a user or password; give them as options';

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
  if (address.includes('@')) throw invalid(text, NO_LOGIN);
  if (host === undefined) throw invalid(text, 'expected host:port, or a ws:// or wss:// URL');
  if (!isPort(port)) throw invalid(text, 'the port must be from 1 to 65535');
  if (path !== undefined && !isWebSocket(server)) throw invalid(text, 'only ws:// and wss:// URLs can have a path');
  if (path?.includes('#')) throw invalid(text, 'it must not have a fragment; write # as %23');
  if (!hasValidPath(server)) throw invalid(text, 'it must not contain white space; write a space as %20');
  return server;
}

/** Splits a list of servers at its commas. A comma within a password or a URL is reported as such. */
export function splitServers(text: string): string[] {
  if (LOGIN.test(text)) throw invalid(text, NO_LOGIN);
  const servers = text.split(',').map((one) => one.trim());
  const isCut = (one: string, index: number): boolean =>
    /^wss?:\/\/[^/?]*[/?]/i.test(servers[index - 1] ?? '') && !/^\w+:\/\//.test(one);
  if (servers.some(isCut))
    throw invalid(text, 'a comma separates servers, so write it as %2C within a URL, and give each server its scheme');
  return servers;
}

const invalid = (text: string, reason: string): CallboardError =>
  invalidOption(`${JSON.stringify(hideUrlSecrets(text))} is not a valid server address: ${reason}`);

/** Validates an address up front. Otherwise a bad fallback address would only throw during failover, inside a timer. */
export function checkServer(server: ServerAddress): ServerAddress {
  if (typeof server.host === 'string' && isPort(server.port) && hasValidPath(server)) return server;
  const needed = hasValidPath(server)
    ? 'a host and a port from 1 to 65535'
    : 'the scheme ws or wss, and a path that begins with / and has no space or fragment';
  throw invalidOption(`server ${JSON.stringify(server)} needs ${needed}`);
}

export const websocketUrl = (scheme: string, { host, port, path = '' }: ServerAddress): string =>
  `${scheme}://${formatHostPort(host, port)}${path}`;

const isPort = (port: number): boolean => Number.isInteger(port) && port >= 1 && port <= 65_535;
const isWebSocket = ({ scheme }: ServerAddress): boolean => scheme === 'ws' || scheme === 'wss';
const hasValidPath = (server: ServerAddress): boolean =>
  server.path === undefined || (isWebSocket(server) && PATH.test(server.path));
