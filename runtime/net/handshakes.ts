/** Runs the TLS and WebSocket handshakes of accepted TCP connections, limited in number and time. */
import type { Server, Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { createServer } from 'node:tls';
import type { ListenOptions } from '../ports.ts';
import { formatAddress } from './socket.ts';
import { type Accept, acceptStream, HANDSHAKE_MS_MAX } from './stream-socket.ts';
import { certificateName, tlsOptions, watchCertificates } from './tls.ts';

/** Per listener and shard. At the limit the oldest is dropped, so that silent peers cannot keep others out. */
const HANDSHAKES_MAX = 2_048;

const addressesOf = (socket: Socket) => ({
  remote: formatAddress(socket.remoteAddress, socket.remotePort),
  local: formatAddress(socket.localAddress, socket.localPort),
});

/** Identifies a connection across its TCP and TLS socket objects. */
const keyOf = (socket: Socket): string => Object.values(addressesOf(socket)).join();

/** Takes over the server's connections. Returns a function that aborts unfinished handshakes and stops reloading. */
export async function serveHandshakes(
  server: Server,
  { tls, websocket, grpc }: ListenOptions,
  accept: Accept,
  warn: (reason: string) => void,
): Promise<() => void> {
  const pending = new Map<string, { socket: Socket; timer: NodeJS.Timeout }>();
  const forget = (key: string): Socket | undefined => {
    const entry = pending.get(key);
    pending.delete(key);
    clearTimeout(entry?.timer);
    return entry?.socket;
  };
  const finish = (socket: Socket, stream: Duplex = socket): void => {
    forget(keyOf(socket));
    acceptStream(
      stream,
      { ...addressesOf(socket), encrypted: tls !== undefined, certificate: certificateName(socket) },
      accept,
    );
  };
  let upgrade: (socket: Socket) => void = finish;
  if (websocket !== undefined) upgrade = (await import('./websocket.ts')).websocketUpgrader(websocket, finish);
  if (grpc !== undefined) upgrade = (await import('./grpc.ts')).grpcUpgrader(grpc, finish);
  // With `ALPNProtocols`, each socket would keep a copy of the list, and with it a whole slab of Node's buffer pool.
  const chooseHttp2 = ({ protocols }: { protocols: string[] }) => protocols.find((name) => name === 'h2');
  const secure =
    tls &&
    createServer({ ...tlsOptions(tls), ...(grpc && { ALPNCallback: chooseHttp2 }) }, (socket) => {
      socket.disableRenegotiation();
      socket.on('error', () => socket.destroy());
      upgrade(socket);
    });
  const stopReloading = tls && watchCertificates(tls, (options) => secure?.setSecureContext(options), warn);

  server.on('connection', (socket) => {
    const key = keyOf(socket);
    forget(key)?.destroy();
    if (pending.size >= HANDSHAKES_MAX) forget(pending.keys().next().value as string)?.destroy();
    pending.set(key, { socket, timer: setTimeout(() => forget(key)?.destroy(), HANDSHAKE_MS_MAX) });
    socket.on('error', () => socket.destroy());
    if (secure === undefined) upgrade(socket);
    else secure.emit('connection', socket);
  });
  return () => {
    stopReloading?.();
    for (const key of pending.keys()) forget(key)?.destroy();
  };
}
