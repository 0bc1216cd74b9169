/** Opens a byte stream to a listener of a real node, over the listener's transport. */
import { randomFillSync } from 'node:crypto';
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { connect as connectTls } from 'node:tls';
import { createWebSocketStream, WebSocket } from 'ws';
import { QUIC_CONNECTION_BYTES_MAX } from '../../../src/model/limits.ts';
import type { ListenerName } from '../../../src/model/listeners.ts';
import { GRPC_SERVICE } from '../../../src/model/rocketmq/options.ts';

export interface Link {
  readonly stream: Duplex;
  readonly localPort: number;
  close(): void;
}

const HOST = '127.0.0.1';
const ignore = (): void => {};

async function overSocket(socket: Socket, event: string): Promise<Link> {
  await once(socket, event);
  return { stream: socket, localPort: socket.localPort as number, close: () => socket.destroy() };
}

async function overWebSocket(port: number, protocol: string, ca?: string): Promise<Link> {
  const socket = new WebSocket(`${ca ? 'wss' : 'ws'}://${HOST}:${port}`, protocol, { ca });
  const stream = createWebSocketStream(socket).on('error', ignore);
  const [response] = await once(socket, 'upgrade');
  return { stream, localPort: response.socket.localPort, close: () => socket.terminate() };
}

async function overQuic(port: number, protocol: string, ca: string): Promise<Link> {
  const { QUICClient } = await import('@matrixai/quic');
  const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore, getChild: () => logger };
  const client = await QUICClient.createQUICClient({
    host: HOST,
    port,
    serverName: 'localhost',
    localHost: HOST,
    crypto: { ops: { randomBytes: async (buffer) => void randomFillSync(new Uint8Array(buffer)) } },
    config: { ca, applicationProtos: [protocol], initialMaxData: QUIC_CONNECTION_BYTES_MAX },
    logger: logger as never,
  });
  const close = (): void => void client.destroy({ force: true }).catch(ignore);
  return { stream: Duplex.fromWeb(client.connection.newStream() as never), localPort: client.localPort, close };
}

/** The stream is one Telemetry call. */
async function overGrpc(port: number): Promise<Link> {
  const session = connectHttp2(`http://${HOST}:${port}`, { maxSessionMemory: 100 }).on('error', ignore);
  const [, socket] = await once(session, 'connect');
  const headers = { ':method': 'POST', ':path': `/${GRPC_SERVICE}/Telemetry`, 'content-type': 'application/grpc' };
  return {
    stream: session.request({ ...headers, te: 'trailers' }),
    localPort: socket.localPort,
    close: () => session.destroy(),
  };
}

/** The node has TLS on `outside`, and on the listeners that always have it. */
export function openLink(listener: ListenerName, port: number, ca: string): Promise<Link> {
  const protocol = listener.startsWith('mqtt') ? 'mqtt' : 'callboard';
  if (listener.endsWith('_ws')) return overWebSocket(port, protocol);
  if (listener.endsWith('_wss')) return overWebSocket(port, protocol, ca);
  if (listener.endsWith('_quic')) return overQuic(port, protocol, ca);
  if (listener.endsWith('_grpc')) return overGrpc(port);
  if (listener === 'outside' || listener.endsWith('_tls'))
    return overSocket(connectTls({ host: HOST, port, ca }), 'secureConnect');
  return overSocket(connect(port, HOST), 'connect');
}
