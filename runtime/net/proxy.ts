/** Decides what counts as a connection's address, encryption and certificate: a trusted proxy's report, or else the socket. */
import type { Server as HttpServer, IncomingMessage } from 'node:http';
import { BlockList, isIPv6, type Socket } from 'node:net';
import { TLSSocket, Server as TlsServer } from 'node:tls';
import type { ProxyOptions } from '../ports.ts';
import { forwardedClient } from './forwarded.ts';
import { isProxysOwn, type ProxiedEnds, parseProxyHeader } from './proxy-header.ts';
import { connectionKey, formatAddress, peek } from './socket.ts';
import { type Endpoints, HANDSHAKE_MS_MAX } from './stream-socket.ts';
import { certificateName } from './tls.ts';

const WARNING_INTERVAL_MS = 10_000;

const familyOf = (address: string) => (isIPv6(address) ? 'ipv6' : 'ipv4');

export const directEndpoints = (socket: Socket): Endpoints => ({
  remote: formatAddress(socket.remoteAddress, socket.remotePort),
  local: formatAddress(socket.localAddress, socket.localPort),
  encrypted: socket instanceof TLSSocket,
  certificate: certificateName(socket),
});

/** The proxies in front of one listener. */
export class TrustedProxies {
  readonly #options: ProxyOptions;
  readonly #warn: (reason: string) => void;
  readonly #addresses = new BlockList();
  /** The PROXY headers of open connections, by {@link connectionKey}. One that names no client has no fields. */
  readonly #headers = new Map<string, Partial<ProxiedEnds>>();
  #warnedAt = Number.NEGATIVE_INFINITY;

  constructor(options: ProxyOptions, warn: (reason: string) => void) {
    this.#options = options;
    this.#warn = warn;
    for (const range of options.addresses) {
      const [address = '', bits] = range.split('/');
      this.#addresses.addSubnet(address, Number(bits ?? (isIPv6(address) ? 128 : 32)), familyOf(address));
    }
  }

  /**
   * Calls `next` with the socket paused after its PROXY header, if it must have one. The bytes of other peers are never
   * taken for a header. It destroys a connection with a bad header; the caller limits the time.
   */
  readHeader(socket: Socket, next: () => void): void {
    const { remoteAddress } = socket;
    // The peer has reset the connection, as HAProxy does in a health check. Its bytes may or may not begin with a header.
    if (remoteAddress === undefined) socket.destroy();
    else if (this.#options.proxyProtocol && this.#isTrusted(remoteAddress)) this.#peekAtHeader(socket, next);
    else next();
  }

  /** @param request one connection of an HTTP proxy carries the requests of many clients. */
  endpointsOf(socket: Socket, request?: IncomingMessage): Endpoints {
    const { certificates, terminatesTls } = this.#options;
    return { ...this.#clientOf(socket, request), ...((certificates || terminatesTls) && { expectsTls: true }) };
  }

  #clientOf(socket: Socket, request?: IncomingMessage): Endpoints {
    const direct = directEndpoints(socket);
    if (!this.#isTrusted(socket.remoteAddress)) return direct;
    const { certificates, httpHeaders, required, terminatesTls } = this.#options;
    // The header of a closed connection is forgotten, and the proxy's own address must not take its place.
    const header = this.#headers.get(connectionKey(socket)) ?? (socket.destroyed ? {} : undefined);
    const { remoteAddress: peer, remotePort } = header ?? socket;
    // If the proxy has terminated the client's TLS, a certificate on this connection is the proxy's own.
    const presented = terminatesTls ? undefined : direct.certificate;
    const connection = {
      remote: formatAddress(peer, remotePort),
      local: header?.localAddress ? formatAddress(header.localAddress, header.localPort) : direct.local,
      encrypted: terminatesTls || direct.encrypted === true || header?.encrypted === true,
      certificate: certificates && header?.encrypted ? header.certificate : presented,
    };
    if (request === undefined || httpHeaders.length === 0 || !this.#isTrusted(peer)) return connection;
    const client = forwardedClient(request.headers, httpHeaders, peer as string, this.#isTrusted);
    if (client === null && !required) return connection;
    return {
      remote: formatAddress(client?.address, client?.port),
      local: connection.local,
      encrypted: terminatesTls || (client?.encrypted ?? connection.encrypted),
      // A certificate on this connection identifies the proxy, not its client.
      certificate: undefined,
    };
  }

  /** Makes an HTTP or HTTPS server see each connection only after its PROXY header, and sets `proxied` on each request. */
  serve(server: HttpServer): void {
    server.prependListener('request', (request: IncomingMessage) => {
      Object.assign(request, { proxied: this.endpointsOf(request.socket, request) });
    });
    const listeners = server.listeners('connection');
    server.removeAllListeners('connection').on('connection', (socket) => {
      const destroy = (): void => void socket.destroy();
      const timer = setTimeout(destroy, HANDSHAKE_MS_MAX).unref();
      this.readHeader(socket.on('error', destroy), () => {
        clearTimeout(timer);
        Object.assign(socket, { proxiedAddress: this.#headers.get(connectionKey(socket))?.remoteAddress });
        for (const listener of listeners) listener.call(server, socket);
        if (!(server instanceof TlsServer)) socket.resume();
      });
    });
  }

  readonly #isTrusted = (address: string | undefined): boolean =>
    address !== undefined && this.#addresses.check(address, familyOf(address));

  #peekAtHeader(socket: Socket, next: () => void): void {
    peek(socket, (bytes) => {
      const header = parseProxyHeader(bytes);
      if (header === 'incomplete') return null;
      if (header === 'absent' && !this.#options.required) return { skip: 0, next };
      if (typeof header !== 'string') {
        if (!isProxysOwn(bytes)) this.#remember(socket, header.ends ?? {});
        return { skip: header.length, next };
      }
      if (performance.now() - this.#warnedAt > WARNING_INTERVAL_MS) {
        this.#warnedAt = performance.now();
        const { remoteAddress, localPort } = socket;
        this.#warn(`${remoteAddress} is in proxy.addresses, but its PROXY header on port ${localPort} is ${header}`);
      }
      return { skip: 0, next: () => socket.destroy() };
    });
  }

  #remember(socket: Socket, ends: Partial<ProxiedEnds>): void {
    const key = connectionKey(socket);
    this.#headers.set(key, ends);
    socket.once('close', () => this.#headers.get(key) === ends && this.#headers.delete(key));
  }
}
