/** Entry point of the thread that terminates QUIC. The first bidirectional stream of each connection carries the protocol. */

import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import { Duplex } from 'node:stream';
import { MessageChannel, type MessagePort, parentPort, workerData } from 'node:worker_threads';
import type { QUICConnection, QUICStream } from '@matrixai/quic';
import { QUIC_CONNECTION_BYTES_MAX } from '../../src/model/limits.ts';
import type { ListenOptions, TlsFiles } from '../ports.ts';
import { portStream } from './port-stream.ts';
import { withPrivateAddons } from './private-addons.ts';
import { formatAddress } from './socket.ts';
import { type Endpoints, HANDSHAKE_MS_MAX } from './stream-socket.ts';
import { tlsOptions, watchCertificates } from './tls.ts';

export type QuicEvent =
  | { readonly type: 'listening'; readonly port: number }
  | { readonly type: 'accepted'; readonly port: MessagePort; readonly endpoints: Endpoints }
  | { readonly type: 'warning'; readonly reason: string };

const IDLE_MS = 60_000;
const KEEP_ALIVE_MS = 20_000;
/** Initial flow control window of a stream. */
const WINDOW_BYTES = 512 * 1024;
/** Time for the last response to reach the client before the connection closes. */
const LINGER_MS = 500;
const WARNING_INTERVAL_MS = 1_000;

const { host, port, tls, quic } = workerData as ListenOptions & { tls: TlsFiles };
const post = (event: QuicEvent): void => parentPort?.postMessage(event, event.type === 'accepted' ? [event.port] : []);
const ignore = (): void => {};
const silent = { debug: ignore, info: ignore, warn: ignore, error: ignore, getChild: () => silent };

let nextWarningAt = 0;
function warn(reason: unknown): void {
  if (performance.now() < nextWarningAt) return;
  nextWarningAt = performance.now() + WARNING_INTERVAL_MS;
  post({ type: 'warning', reason: `QUIC: ${reason}` });
}

// The library crashes the process if two threads use it at once: two QUIC ports, or a client next to an embedded node.
const { events, QUICServer } = await withPrivateAddons(() => import('@matrixai/quic'), warn);

const sign = (key: ArrayBuffer, data: ArrayBuffer) =>
  new Uint8Array(createHmac('sha256', new Uint8Array(key)).update(new Uint8Array(data)).digest());

function serve(connection: QUICConnection): void {
  const stop = (): void => void connection.stop({ force: true }).catch(ignore);
  const timer = setTimeout(stop, HANDSHAKE_MS_MAX);
  const endpoints = {
    remote: formatAddress(connection.remoteHost, connection.remotePort),
    local: formatAddress(server.host, server.port),
    encrypted: true,
  };
  const bridge = (event: Event): void => {
    clearTimeout(timer);
    const { port1, port2 } = new MessageChannel();
    const shard = portStream(port1);
    const client = Duplex.fromWeb((event as CustomEvent<QUICStream>).detail as never);
    client.on('error', () => shard.end().resume());
    shard.on('error', ignore).on('close', () => setTimeout(stop, LINGER_MS));
    client.pipe(shard).pipe(client);
    post({ type: 'accepted', port: port2, endpoints });
  };
  connection.addEventListener(events.EventQUICConnectionStream.name, bridge, { once: true });
}

const { cert, key } = tlsOptions(tls);
const server = new QUICServer({
  crypto: {
    key: new Uint8Array(randomBytes(32)).buffer,
    ops: {
      sign: async (secret, data) => sign(secret, data).buffer,
      verify: async (secret, data, signature) =>
        signature.byteLength === 32 && timingSafeEqual(sign(secret, data), new Uint8Array(signature)),
    },
  },
  config: {
    cert,
    key,
    applicationProtos: [...(quic?.protocols ?? [])],
    // Early data can be replayed.
    enableEarlyData: false,
    maxIdleTimeout: IDLE_MS,
    keepAliveIntervalTime: KEEP_ALIVE_MS,
    initialMaxData: QUIC_CONNECTION_BYTES_MAX,
    initialMaxStreamDataBidiRemote: WINDOW_BYTES,
    initialMaxStreamsBidi: 1,
    initialMaxStreamsUni: 0,
    readableChunkSize: 32 * 1024,
  },
  minIdleTimeout: HANDSHAKE_MS_MAX,
  logger: silent as never,
});
server.addEventListener(events.EventQUICServerConnection.name, (event: Event) =>
  serve((event as CustomEvent<QUICConnection>).detail),
);
// The shard replaces this thread when it exits.
server.addEventListener(events.EventQUICServerStopped.name, () => process.exit(1));
await server.start({ host, port });
// The library reports some malformed packets and failures of single connections as uncaught errors.
process.on('uncaughtException', warn);
watchCertificates(tls, (reloaded) => server.updateConfig({ cert: reloaded.cert, key: reloaded.key }), warn);
post({ type: 'listening', port: server.port });
