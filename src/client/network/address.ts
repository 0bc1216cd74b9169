/** Parses and validates server addresses. */
import { CallboardError } from '../errors.ts';
import type { ServerAddress } from '../ports.ts';

const PORT_DEFAULT = 7625;

/** Reads `host`, `host:port`, `[v6]` or `[v6]:port`, optionally after a scheme such as `tls://`; the port defaults to 7625. */
export function parseServer(text: string): ServerAddress {
  const [, scheme, address = text] = /^(tcp|tls|wss?|quic):\/\/([^/]*)\/?$/.exec(text) ?? [];
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:[\]]+))(?::(\d{1,5}))?$/.exec(address);
  const host = match?.[1] ?? match?.[2];
  const port = match?.[3] === undefined ? PORT_DEFAULT : Number(match[3]);
  if (host === undefined || !isPort(port))
    throw new CallboardError('INVALID_OPTION', `server ${JSON.stringify(text)} is not host:port`);
  return scheme === undefined ? { host, port } : ({ host, port, scheme } as ServerAddress);
}

/** Validates an address up front. Otherwise a bad fallback address would only throw during failover, inside a timer. */
export function checkServer(server: ServerAddress): ServerAddress {
  if (typeof server.host === 'string' && isPort(server.port)) return server;
  throw new CallboardError(
    'INVALID_OPTION',
    `server ${JSON.stringify(server)} needs a host and a port from 1 to 65535`,
  );
}

const isPort = (port: number): boolean => Number.isInteger(port) && port >= 1 && port <= 65_535;
