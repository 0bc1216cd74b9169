/** Adapts the stream of a TLS, WebSocket or QUIC connection to the network port. */
import type { Socket as NetSocket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Socket, SocketHandlers } from '../ports.ts';
import { owning, TcpSocket } from './socket.ts';

export type Endpoints = Pick<Socket, 'remote' | 'local' | 'encrypted' | 'certificate'>;
export type Accept = (socket: Socket) => SocketHandlers;

/** Time from the first packet until the transport must be ready for the protocol. */
export const HANDSHAKE_MS_MAX = 10_000;

class StreamSocket extends TcpSocket {
  readonly encrypted: boolean;
  readonly certificate: string | undefined;
  readonly #endpoints: Endpoints;

  constructor(stream: Duplex, endpoints: Endpoints) {
    // Apart from the addresses, the base class uses only the methods of a stream.
    super(owning(stream as NetSocket));
    this.#endpoints = endpoints;
    this.encrypted = endpoints.encrypted === true;
    this.certificate = endpoints.certificate;
  }

  override get remote(): string {
    return this.#endpoints.remote;
  }

  override get local(): string {
    return this.#endpoints.local;
  }
}

export function acceptStream(stream: Duplex, endpoints: Endpoints, accept: Accept): void {
  const socket = new StreamSocket(stream, endpoints);
  // Readers rely on `slice` copying, which that of a Buffer does not.
  stream.on('data', (chunk: Buffer) => socket.onData(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length)));
  socket.attach(accept(socket));
}
