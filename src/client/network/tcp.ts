/** The default transport, based on node:net. */
import { connect } from 'node:net';
import type { Duplex } from 'node:stream';
import type { ServerAddress, Socket, SocketHandlers, Transport } from '../ports.ts';

/** Idle time before TCP keep-alive probes start, which let the operating system detect a dead peer. */
const KEEP_ALIVE_MS = 30_000;

/** TCP with Nagle's algorithm disabled. */
export const tcp: Transport = { open };

function open(server: ServerAddress, handlers: SocketHandlers): Socket {
  const socket = connect({ host: server.host, port: server.port, noDelay: true, keepAlive: true });
  socket.setKeepAlive(true, KEEP_ALIVE_MS);
  socket.on('connect', () => handlers.opened());
  return attachStream(socket, handlers);
}

/** Passes on every event of a stream except `opened`. */
export function attachStream(socket: Duplex, handlers: SocketHandlers): Socket {
  let failure: Error | undefined;
  socket.on('data', (chunk: Uint8Array) => handlers.data(chunk));
  socket.on('drain', () => handlers.drained());
  socket.on('error', (error) => {
    failure = error;
  });
  socket.on('end', () => socket.destroy());
  socket.on('close', () => handlers.closed(failure));
  return { write: (chunks) => write(socket, chunks), close: () => void socket.destroy() };
}

function write(socket: Duplex, chunks: readonly Uint8Array[]): boolean {
  if (chunks.length === 1) return socket.write(chunks[0] as Uint8Array);
  socket.cork();
  let open = true;
  for (const chunk of chunks) open = socket.write(chunk);
  socket.uncork();
  return open;
}
