/** The transport of ws:// and wss:// servers. */
import { createWebSocketStream, WebSocket } from 'ws';
import { formatHostPort } from '../../model/host-port.ts';
import type { TlsOptions, Transport } from '../ports.ts';
import { attachStream } from './tcp.ts';

/** Half of what a node accepts in one message. */
const MESSAGE_BYTES = 64 * 1024;

function split(chunks: readonly Uint8Array[]): Uint8Array[] {
  const bytes = Buffer.concat(chunks);
  return Array.from({ length: Math.ceil(bytes.length / MESSAGE_BYTES) }, (_, index) =>
    bytes.subarray(index * MESSAGE_BYTES, (index + 1) * MESSAGE_BYTES),
  );
}

export const websocketTransport = (scheme: 'ws' | 'wss', tls: TlsOptions): Transport => ({
  open({ host, port }, handlers) {
    const websocket = new WebSocket(`${scheme}://${formatHostPort(host, port)}`, 'callboard', {
      ...tls,
      perMessageDeflate: false,
    });
    websocket.once('open', () => handlers.opened());
    const socket = attachStream(createWebSocketStream(websocket), handlers);
    return { write: (chunks) => socket.write(split(chunks)), close: () => socket.close() };
  },
});
