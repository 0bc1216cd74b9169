/** The transport of ws:// and wss:// servers. */
import { createWebSocketStream, WebSocket } from 'ws';
import { formatHostPort } from '../../model/host-port.ts';
import type { TlsOptions, Transport } from '../ports.ts';
import { SUBPROTOCOL, toMessages } from './schemes.ts';
import { attachStream } from './tcp.ts';

export const websocketTransport = (scheme: 'ws' | 'wss', tls: TlsOptions): Transport => ({
  open({ host, port }, handlers) {
    const websocket = new WebSocket(`${scheme}://${formatHostPort(host, port)}`, SUBPROTOCOL, {
      ...tls,
      perMessageDeflate: false,
    });
    websocket.once('open', () => handlers.opened());
    const socket = attachStream(createWebSocketStream(websocket), handlers);
    return { write: (chunks) => socket.write(toMessages(chunks)), close: () => socket.close() };
  },
});
