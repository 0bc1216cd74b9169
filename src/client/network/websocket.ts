/** The transport of ws:// and wss:// servers. */
import { isIP, connect as plainConnect } from 'node:net';
import type { Duplex } from 'node:stream';
import { type ConnectionOptions, connect as secureConnect } from 'node:tls';
import { createWebSocketStream, WebSocket } from 'ws';
import { withAuthorities } from '../http/authorities.ts';
import { hostOf, isSecure, openTunnel, portOf, proxyFor } from '../http/proxy.ts';
import type { TlsOptions, Transport } from '../ports.ts';
import { websocketUrl } from './address.ts';
import { SUBPROTOCOL, toMessages } from './schemes.ts';
import { attachStream } from './tcp.ts';

/** The handshake is an HTTP request, so it follows the proxy and CA variables. */
async function connect(url: URL, tls: TlsOptions, signal: AbortSignal): Promise<Duplex> {
  const [host, port, proxy] = [hostOf(url), portOf(url), proxyFor(url)];
  const trust = isSecure(url) && withAuthorities(tls as ConnectionOptions);
  const socket = proxy === null ? undefined : await openTunnel(proxy, url, signal);
  if (!trust) return socket ?? plainConnect({ host, port });
  return secureConnect({ ...(!isIP(host) && { servername: host }), ...trust, host, port, socket });
}

export const websocketTransport = (scheme: 'ws' | 'wss', tls: TlsOptions): Transport => ({
  open(server, handlers) {
    const url = websocketUrl(scheme, server);
    const closed = new AbortController();
    const reached = (): void => handlers.reached?.();
    const createConnection = (_: unknown, done: (error: Error | null, socket?: Duplex) => void): void =>
      void connect(new URL(url), tls, closed.signal).then(
        (socket) => done(null, socket.once('connect', reached).once('secureConnect', reached)),
        done,
      );
    const websocket = new WebSocket(url, SUBPROTOCOL, {
      createConnection: createConnection as never,
      perMessageDeflate: false,
    });
    websocket.once('open', () => handlers.opened()).once('close', () => closed.abort());
    const socket = attachStream(createWebSocketStream(websocket), handlers);
    return { write: (chunks) => socket.write(toMessages(chunks)), close: () => socket.close() };
  },
});
