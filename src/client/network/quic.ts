/** The transport of quic:// servers: one bidirectional stream per connection. */
import { randomFillSync } from 'node:crypto';
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { Duplex } from 'node:stream';
import { rootCertificates } from 'node:tls';
import type { QUICClient } from '@matrixai/quic';
import { QUIC_CONNECTION_BYTES_MAX } from '../../model/limits.ts';
import type { ServerAddress, Socket, TlsOptions, Transport } from '../ports.ts';
import { ignore } from '../wait.ts';
import { attachStream } from './tcp.ts';

const IDLE_MS = 60_000;
const silent = { debug: ignore, info: ignore, warn: ignore, error: ignore, getChild: () => silent };

/** Bundlers follow an import only if it names its package literally, and they cannot bundle a native one. */
const importAtRunTime = (name: string) => import(/* webpackIgnore: true */ /* @vite-ignore */ name);

export const loadQuicTransport = async (tls: TlsOptions): Promise<Transport> =>
  quicTransport((await importAtRunTime('@matrixai/quic')).QUICClient, tls);

async function dial(
  library: typeof QUICClient,
  { host, port }: ServerAddress,
  tls: TlsOptions,
  signal: AbortSignal,
): Promise<QUICClient> {
  const { address, family } = await lookup(host, { family: host === 'localhost' ? 4 : 0 });
  const { servername: serverName = host === '127.0.0.1' ? 'localhost' : host, rejectUnauthorized: verifyPeer = true } =
    tls;
  // The library matches only the DNS names of a certificate.
  if (verifyPeer && isIP(serverName))
    throw new Error('quic:// needs a host name or tls.servername to verify the certificate');
  const client = await library.createQUICClient(
    {
      host: address,
      port,
      serverName,
      localHost: family === 4 ? '0.0.0.0' : '::',
      crypto: { ops: { randomBytes: async (buffer) => void randomFillSync(new Uint8Array(buffer)) } },
      config: {
        ca: [tls.ca ?? rootCertificates].flat().map(String),
        verifyPeer,
        applicationProtos: ['callboard'],
        enableEarlyData: false,
        maxIdleTimeout: IDLE_MS,
        initialMaxData: QUIC_CONNECTION_BYTES_MAX,
        initialMaxStreamsBidi: 0,
        initialMaxStreamsUni: 0,
        readableChunkSize: 32 * 1024,
      },
      logger: silent as never,
    },
    { signal },
  );
  if (!signal.aborted) return client;
  await client.destroy({ force: true });
  throw signal.reason;
}

const quicTransport = (library: typeof QUICClient, tls: TlsOptions): Transport => ({
  open(server, handlers) {
    const cancel = new AbortController();
    let socket: Socket | undefined;
    dial(library, server, tls, cancel.signal)
      .then((client) => {
        const stream = Duplex.fromWeb(client.connection.newStream() as never);
        // Closing the connection, unlike cancelling the stream, does not wait for a blocked write.
        const close = (): void => void client.destroy({ force: true }).catch(ignore);
        socket = { ...attachStream(stream.once('close', close), handlers), close };
        handlers.opened();
      })
      .catch((error: Error) => handlers.closed(error));
    return {
      write: (chunks) => socket?.write(chunks) ?? false,
      close: () => (socket ? socket.close() : cancel.abort()),
    };
  },
});
