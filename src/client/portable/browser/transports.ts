/** Replaces ../../network/transports.ts with the browser's WebSocket. */
import { CallboardError } from '../../errors.ts';
import { websocketUrl } from '../../network/address.ts';
import { type Scheme, SUBPROTOCOL, toMessages } from '../../network/schemes.ts';
import type { ServerAddress, Socket, SocketHandlers, TlsOptions, Transport } from '../../ports.ts';

export async function loadTransport(scheme: Scheme, tls: TlsOptions): Promise<Transport> {
  if (scheme !== 'ws' && scheme !== 'wss')
    throw new CallboardError(
      'UNSUPPORTED_HERE',
      "a browser needs a server such as ws://host:port or wss://host:port, with the node's native.wsPort",
    );
  if (Object.keys(tls).length > 0)
    throw new CallboardError('UNSUPPORTED_HERE', 'a browser chooses its own certificates; remove the tls options');
  if (scheme === 'ws' && Reflect.get(globalThis, 'location')?.protocol === 'https:')
    return { open: (server, handlers) => open(scheme, server, handlers, 'an HTTPS page may need wss://') };
  return {
    open: (server, handlers) =>
      open(scheme, server, handlers, "check that the node's native.wsOrigins allows this page"),
  };
}

/** @param advice a browser does not say why a connection has failed. */
function open(scheme: Scheme, server: ServerAddress, handlers: SocketHandlers, advice: string): Socket {
  let state: 'opening' | 'open' | 'closed' = 'opening';
  let websocket: WebSocket | undefined;
  const end = (error?: Error): void => {
    if (state === 'closed') return;
    state = 'closed';
    websocket?.close();
    // The browser's own event can take a minute if the peer is gone.
    setImmediate(() => handlers.closed(error));
  };
  try {
    websocket = new WebSocket(websocketUrl(scheme, server), SUBPROTOCOL);
    websocket.binaryType = 'arraybuffer';
    websocket.onopen = () => {
      state = 'open';
      handlers.opened();
    };
    websocket.onmessage = ({ data }) => state === 'open' && handlers.data(Buffer.from(data));
    websocket.onclose = () => end(state === 'open' ? undefined : new Error(`the WebSocket did not open; ${advice}`));
  } catch (error) {
    end(error as Error);
  }
  return {
    // A WebSocket has no event for a drained buffer. The producer's memory limit bounds it instead.
    write(chunks) {
      if (state === 'open') for (const message of toMessages(chunks)) websocket?.send(message);
      return true;
    },
    close: () => end(),
  };
}

export const download = (url: URL, signal: AbortSignal): Promise<Response> =>
  fetch(url, { redirect: 'manual', signal });
