/** Reads the PROXY header of connections from trusted proxies, and remembers the real ends of each. */
import { BlockList, isIPv6, type Server, type Socket } from 'node:net';
import { Server as TlsServer } from 'node:tls';
import type { ProxyOptions } from '../ports.ts';
import { type ProxiedEnds, parseProxyHeader } from './proxy-header.ts';
import { connectionKey, peek } from './socket.ts';
import { HANDSHAKE_MS_MAX } from './stream-socket.ts';

const WARNING_INTERVAL_MS = 10_000;

const familyOf = (address: string) => (isIPv6(address) ? 'ipv6' : 'ipv4');
/** By {@link connectionKey}. */
const proxied = new Map<string, ProxiedEnds>();

/** Undefined unless a proxy has sent a header for this connection. */
export const proxiedEndsOf = (socket: Socket): ProxiedEnds | undefined => proxied.get(connectionKey(socket));

/**
 * Returns a function that calls `next` with the socket paused after the header. The bytes of other peers are never taken
 * for a header. It destroys a connection with a bad header; the caller limits the time.
 */
export function proxyReader(
  { addresses, required }: ProxyOptions,
  warn: (reason: string) => void,
): (socket: Socket, next: () => void) => void {
  const trusted = new BlockList();
  for (const range of addresses) {
    const [address = '', bits] = range.split('/');
    trusted.addSubnet(address, Number(bits ?? (isIPv6(address) ? 128 : 32)), familyOf(address));
  }
  let warnedAt = Number.NEGATIVE_INFINITY;
  return (socket, next) => {
    const { remoteAddress = '' } = socket;
    if (!trusted.check(remoteAddress, familyOf(remoteAddress))) return next();
    peek(socket, (bytes) => {
      const header = parseProxyHeader(bytes);
      if (header === 'incomplete') return null;
      if (header === 'absent' && !required) return { skip: 0, next };
      if (typeof header !== 'string') {
        if (header.ends !== null) remember(socket, header.ends);
        return { skip: header.length, next };
      }
      if (performance.now() - warnedAt > WARNING_INTERVAL_MS) {
        warnedAt = performance.now();
        warn(`${remoteAddress} is in proxy.addresses, but its PROXY header on port ${socket.localPort} is ${header}`);
      }
      return { skip: 0, next: () => socket.destroy() };
    });
  };
}

function remember(socket: Socket, ends: ProxiedEnds): void {
  const key = connectionKey(socket);
  proxied.set(key, ends);
  socket.once('close', () => proxied.get(key) === ends && proxied.delete(key));
}

/** Makes an HTTP or HTTPS server see each connection only after its header, and with the client's address. */
export function readProxyHeaders(server: Server, options: ProxyOptions, warn: (reason: string) => void): void {
  const listeners = server.listeners('connection');
  const read = proxyReader(options, warn);
  const disguise = (socket: Socket): void => {
    const ends = proxiedEndsOf(socket);
    if (ends !== undefined) Object.defineProperty(socket, 'remoteAddress', { value: ends.remoteAddress });
    if (ends?.encrypted) Object.assign(socket, { encrypted: true });
  };
  server.prependListener('secureConnection', disguise);
  server.removeAllListeners('connection').on('connection', (socket) => {
    const destroy = (): void => void socket.destroy();
    const timer = setTimeout(destroy, HANDSHAKE_MS_MAX).unref();
    read(socket.on('error', destroy), () => {
      clearTimeout(timer);
      disguise(socket);
      for (const listener of listeners) listener.call(server, socket);
      if (!(server instanceof TlsServer)) socket.resume();
    });
  });
}
