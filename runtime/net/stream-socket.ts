/** Adapts the stream of a TLS, WebSocket or QUIC connection to the network port. */

import type { Socket as NetSocket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Socket, SocketHandlers } from '../ports.ts';
import { sentBytesOf } from './send-progress.ts';
import { owning, TcpSocket } from './socket.ts';

export type Endpoints = Pick<Socket, 'remote' | 'local' | 'encrypted' | 'certificate' | 'expectsTls'>;
export type Accept = (socket: Socket) => SocketHandlers;

/** Time from the first packet until the transport must be ready for the protocol. */
export const HANDSHAKE_MS_MAX = 10_000;

class StreamSocket extends TcpSocket {
  readonly encrypted: boolean;
  readonly certificate: string | undefined;
  readonly #endpoints: Endpoints;
  readonly #tcp: NetSocket | undefined;
  readonly #stream: Duplex & { readonly sentBytes?: number };

  constructor(stream: Duplex, endpoints: Endpoints, tcp: NetSocket | undefined) {
    // Apart from the addresses, the base class uses only the methods of a stream.
    super(owning(stream as NetSocket));
    this.#endpoints = endpoints;
    this.#tcp = tcp;
    this.#stream = stream;
    this.encrypted = endpoints.encrypted === true;
    this.certificate = endpoints.certificate;
  }

  override get remote(): string {
    return this.#endpoints.remote;
  }

  get expectsTls(): boolean {
    return this.#endpoints.expectsTls === true;
  }

  override get sentBytes(): number | undefined {
    return this.#tcp ? sentBytesOf(this.#tcp) : this.#stream.sentBytes;
  }

  override get local(): string {
    return this.#endpoints.local;
  }
}

/**
 * @param stream emits `progress` while it is receiving a long message.
 * @param tcp the socket that carries the stream, if it carries nothing else.
 */
export function acceptStream(stream: Duplex, endpoints: Endpoints, accept: Accept, tcp?: NetSocket): void {
  const socket = new StreamSocket(stream, endpoints, tcp);
  // Readers rely on `slice` copying, which that of a Buffer does not.
  stream.on('data', (chunk: Buffer) => socket.onData(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length)));
  const handlers = accept(socket);
  socket.attach(handlers);
  stream.on('progress', () => handlers.progressed?.());
}
