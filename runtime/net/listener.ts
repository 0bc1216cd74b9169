/** Implements the network port with node:net. */

import { type AddressInfo, connect, createServer, type Server } from 'node:net';
import type { ClientTls, Listening, ListenOptions, Network, Socket, SocketHandlers } from '../ports.ts';
import { acceptDirectly, type OwnedSocket, owning, PlainSocket, readAs, readingInto, TcpSocket } from './socket.ts';

/** True where SO_REUSEPORT balances connections across listeners. Elsewhere, one shard accepts them all. */
export const PORTS_CAN_BE_SHARED: boolean = ['linux', 'freebsd'].includes(process.platform) && hasReusePort();

/** Node supports `reusePort` from 22.12 and 23.1. Older versions silently ignore it. */
function hasReusePort(): boolean {
  const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
  return major > 23 || (major === 23 && minor >= 1) || (major === 22 && minor >= 12);
}

/** Idle time before TCP keep-alive probes start. They detect peers that vanished without closing. */
const KEEP_ALIVE_AFTER_MS = 60_000;
const CONNECT_MS_MAX = 10_000;
/** Connections that wait to be accepted. The OS lowers it to its own limit, such as `net.core.somaxconn`. */
const BACKLOG = 65_535;
/** Read buffer size, small enough to stay in the CPU cache until the data is copied. */
const READ_BYTES = 65_536;

export class NodeNetwork implements Network {
  readonly #failed: (reason: string) => void;
  readonly #onread = readingInto(new Uint8Array(READ_BYTES));

  /** @param failed called when accept fails, for example with EMFILE. */
  constructor(failed: (reason: string) => void) {
    this.#failed = failed;
  }

  listen(
    options: ListenOptions,
    accept: (socket: Socket) => SocketHandlers,
    done: (error: string | null, listening?: Listening) => void,
  ): void {
    const refused = (error: Error): void => done(error.message);
    if (options.quic !== undefined) {
      import('./quic.ts')
        .then(({ listenQuic }) => listenQuic(options, accept, this.#failed))
        .then((opened) => done(null, opened), refused);
      return;
    }
    const server = createServer({
      allowHalfOpen: false,
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: KEEP_ALIVE_AFTER_MS,
      // Do not read until the socket has been switched to the shared read buffer.
      pauseOnConnect: true,
    });
    const bind = (cleanUp?: () => void): void => {
      const failedToBind = (error: Error): void => {
        cleanUp?.();
        refused(error);
      };
      server.once('error', failedToBind);
      const reusePort = options.shared && PORTS_CAN_BE_SHARED;
      server.listen({ host: options.host, port: options.port, reusePort, backlog: BACKLOG }, () => {
        server.off('error', failedToBind);
        server.on('error', (error) => this.#failed(error.message));
        done(null, listening(server, cleanUp));
      });
    };
    if (options.tls || options.websocket || options.grpc || options.proxy) {
      import('./handshakes.ts')
        .then(({ serveHandshakes }) => serveHandshakes(server, options, accept, this.#failed))
        .then(bind, refused);
      return;
    }
    const serve = (owned: OwnedSocket): void => {
      const socket = new PlainSocket(owned);
      socket.attach(accept(socket));
    };
    server.on('connection', (raw) => serve(readAs(raw, this.#onread)));
    server.once('listening', () => acceptDirectly(server, KEEP_ALIVE_AFTER_MS, this.#onread, serve));
    bind();
  }

  connect(
    host: string,
    port: number,
    handlers: SocketHandlers,
    done: (error: string | null, socket?: Socket) => void,
    tls?: ClientTls,
  ): void {
    // The error of a name with several addresses has only a code.
    const refused = (error: NodeJS.ErrnoException): void => done(error.message || String(error.code));
    if (tls !== undefined) {
      import('./tls-client.ts').then(({ connectTls }) => connectTls(host, port, tls, handlers, done)).catch(refused);
      return;
    }
    const raw = connect({
      host,
      port,
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: KEEP_ALIVE_AFTER_MS,
      onread: this.#onread,
    });
    const late = setTimeout(() => raw.destroy(new Error('the connection timed out')), CONNECT_MS_MAX).unref();
    raw.once('error', refused);
    raw.once('connect', () => {
      clearTimeout(late);
      raw.off('error', refused);
      const socket = new TcpSocket(owning(raw));
      done(null, socket);
      socket.attach(handlers);
    });
  }
}

function listening(server: Server, cleanUp?: () => void): Listening {
  const { address, port } = server.address() as AddressInfo;
  return {
    host: address,
    port,
    close(done) {
      // Server.close only calls back after all connections close, but the port is free by the next loop iteration.
      server.close();
      cleanUp?.();
      setImmediate(done);
    },
  };
}
