/** The transport of ws:// and wss:// servers. */
import type { Duplex } from 'node:stream';
import type { ConnectionOptions } from 'node:tls';
import { createWebSocketStream, WebSocket } from 'ws';
import { withAuthorities } from '../http/authorities.ts';
import { isSecure, openSocket, openTunnel, proxyFor } from '../http/proxy.ts';
import type { TlsOptions, Transport } from '../ports.ts';
import { websocketUrl } from './address.ts';
import { SUBPROTOCOL, toMessages } from './schemes.ts';
import { attachStream } from './tcp.ts';

/** The handshake is an HTTP request, so it follows the proxy and CA variables. */
async function connect(url: URL, tls: TlsOptions, signal: AbortSignal): Promise<Duplex> {
  const proxy = proxyFor(url);
  const trust = isSecure(url) ? withAuthorities(tls as ConnectionOptions) : null;
  return openSocket(url, trust, proxy === null ? undefined : await openTunnel(proxy, url, signal));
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
