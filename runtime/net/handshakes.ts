/** Runs the PROXY, TLS and WebSocket handshakes of accepted TCP connections, limited in number and time. */
import type { IncomingMessage } from 'node:http';
import type { Server, Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { createServer } from 'node:tls';
import type { ListenOptions } from '../ports.ts';
import { directEndpoints, TrustedProxies } from './proxy.ts';
import { connectionKey, peek } from './socket.ts';
import { type Accept, acceptStream, type Endpoints, HANDSHAKE_MS_MAX } from './stream-socket.ts';
import { tlsOptions, watchCertificates } from './tls.ts';

/** Per listener and shard. At the limit the oldest is dropped, so that silent peers cannot keep others out. */
const HANDSHAKES_MAX = 2_048;
/** The first byte of a TLS connection. */
const TLS_HANDSHAKE = 0x16;

/** RocketMQ's Java client uses TLS by default, and accepts any certificate. */
async function madeUpCertificate(): Promise<{ cert: string; key: string }> {
  const { issue } = await import('./certificates.ts');
  const { cert, key } = issue('localhost', issue('Callboard'));
  return { cert, key };
}

/** Takes over the server's connections. Returns a function that aborts unfinished handshakes and stops reloading. */
export async function serveHandshakes(
  server: Server,
  { tls, detectsTls, proxy, websocket, grpc }: ListenOptions,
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
  const proxies = proxy && new TrustedProxies(proxy, warn);
  const endpointsOf = (socket: Socket, request?: IncomingMessage): Endpoints =>
    proxies?.endpointsOf(socket, request) ?? directEndpoints(socket);
  const finish = (socket: Socket, stream: Duplex = socket, endpoints = endpointsOf(socket)): Socket | undefined => {
    const tcp = forget(connectionKey(socket));
    // A gRPC stream counts its own progress.
    acceptStream(stream, endpoints, accept, grpc ? undefined : tcp);
    return tcp;
  };
  let upgrade: (socket: Socket) => void = finish;
  if (websocket !== undefined)
    upgrade = (await import('./websocket.ts')).websocketUpgrader(websocket, endpointsOf, finish);
  if (grpc !== undefined) upgrade = (await import('./grpc.ts')).grpcUpgrader(grpc, finish);
  // With `ALPNProtocols`, each socket would keep a copy of the list, and with it a whole slab of Node's buffer pool.
  const chooseHttp2 = ({ protocols }: { protocols: string[] }) => protocols.find((name) => name === 'h2');
  const identity = tls ? tlsOptions(tls) : detectsTls ? await madeUpCertificate() : undefined;
  const secure =
    identity &&
    createServer({ ...identity, ...(grpc && { ALPNCallback: chooseHttp2 }) }, (socket) => {
      socket.disableRenegotiation();
      socket.on('error', () => socket.destroy());
      upgrade(socket);
    });
  const stopReloading = tls && watchCertificates(tls, (options) => secure?.setSecureContext(options), warn);
  const start = (socket: Socket, usesTls: boolean): void => {
    if (usesTls) secure?.emit('connection', socket);
    else upgrade(socket);
  };
  const detect = (socket: Socket): void => {
    if (detectsTls) peek(socket, ([first]) => ({ skip: 0, next: () => start(socket, first === TLS_HANDSHAKE) }));
    else start(socket, secure !== undefined);
  };

  server.on('connection', (socket) => {
    const key = connectionKey(socket);
    forget(key)?.destroy();
    if (pending.size >= HANDSHAKES_MAX) forget(pending.keys().next().value as string)?.destroy();
    pending.set(key, { socket, timer: setTimeout(() => forget(key)?.destroy(), HANDSHAKE_MS_MAX) });
    socket.on('error', () => socket.destroy());
    if (proxies) proxies.readHeader(socket, () => detect(socket));
    else detect(socket);
  });
  return () => {
    stopReloading?.();
    for (const key of pending.keys()) forget(key)?.destroy();
  };
}
