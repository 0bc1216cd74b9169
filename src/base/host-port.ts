/** Parses and formats `host:port`, with brackets around IPv6 addresses. */

export interface HostPort {
  readonly host: string;
  /** Absent where only a host was given. */
  readonly port?: number;
}

/** A host name, IPv4 address or bracketed IPv6 address, with an optional port. */
const HOST_PORT = /^(?:\[([0-9a-fA-F:.%]+)\]|([a-zA-Z0-9._-]{1,253}))(?::(\d{1,5}))?$/;

/** The inverse of {@link parseHostPort}. */
export const formatHostPort = (host: string, port: number): string =>
  host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;

/** The address at which a listener on `host` is reached from its own machine: loopback, if `host` is a wildcard. */
export const connectableHost = (host: string): string =>
  host === '0.0.0.0' ? '127.0.0.1' : host === '::' ? '::1' : host;

/** Returns undefined unless `text` is a valid `host` or `host:port`. */
export function parseHostPort(text: string): HostPort | undefined {
  const match = HOST_PORT.exec(text);
  const host = match?.[1] ?? match?.[2];
  if (host === undefined) return undefined;
  const port = match?.[3];
  if (port === undefined) return { host };
  return Number(port) >= 1 && Number(port) <= 65_535 ? { host, port: Number(port) } : undefined;
}
