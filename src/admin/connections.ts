/**
 * Divides the admin port among its kinds of requests, so that none crowds out another. Health checks are not counted,
 * and there are more connections than counted requests, so a probe always finds a place.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';

/** The most connections that have a request of each kind in flight. */
export const REQUESTS_MAX = { 'waiting read': 64, API: 64, metrics: 8 } as const;
export type RequestKind = keyof typeof REQUESTS_MAX;
export const CONNECTIONS_MAX = 160;
/**
 * A connection with more pipelined requests than this is closed. One socket read can hold thousands of requests, and
 * each would render all metrics. Real scrapers send one at a time.
 */
const PIPELINE_MAX = 8;

interface Connection {
  readonly socket: Socket;
  readonly address: string | undefined;
  /** Null stands for a request that is answered at once. */
  readonly requests: Map<ServerResponse, RequestKind | null>;
}

/** The same for a TCP socket and the TLS socket on top of it. */
const keyOf = (socket: Socket): string => `${socket.remoteAddress} ${socket.remotePort} ${socket.localAddress}`;

export class Connections {
  /** The least recently used first. */
  readonly #open = new Map<string, Connection>();

  /** @param socket has `proxiedAddress` if a PROXY header has named its client. */
  accept(socket: Socket & { proxiedAddress?: string }): void {
    if (this.#open.size >= CONNECTIONS_MAX) this.#makeRoom();
    const key = keyOf(socket);
    this.#open.get(key)?.socket.destroy();
    this.#open.set(key, { socket, address: socket.proxiedAddress ?? socket.remoteAddress, requests: new Map() });
    socket.once('close', () => this.#open.get(key)?.socket === socket && this.#open.delete(key));
  }

  /** Counts a request as in flight. A connection that exceeds the pipeline limit is closed. */
  admit(
    { socket }: IncomingMessage,
    response: ServerResponse,
    kind: RequestKind | null,
  ): 'admitted' | 'full' | 'closed' {
    const key = keyOf(socket);
    const connection = this.#open.get(key);
    if (connection === undefined || socket.destroyed || connection.requests.size >= PIPELINE_MAX) {
      socket.destroy();
      return 'closed';
    }
    this.#open.delete(key);
    const isFull = kind !== null && this.#countServing(kind) >= REQUESTS_MAX[kind];
    this.#open.set(key, connection);
    connection.requests.set(response, isFull ? null : kind);
    response.once('close', () => connection.requests.delete(response));
    return isFull ? 'full' : 'admitted';
  }

  #countServing(kind: RequestKind): number {
    return [...this.#open.values()].filter(({ requests }) => [...requests.values()].includes(kind)).length;
  }

  /** Closes a connection that is idle or has not finished its request line, of the address that has the most of them. */
  #makeRoom(): void {
    const spareByAddress = new Map<string | undefined, string[]>();
    let most: string[] = [];
    for (const [key, { address, requests }] of this.#open) {
      if ([...requests.values()].some((kind) => kind !== null)) continue;
      const spare = spareByAddress.get(address) ?? [];
      spareByAddress.set(address, spare);
      if (spare.push(key) > most.length) most = spare;
    }
    const [oldest = ''] = most;
    this.#open.get(oldest)?.socket.destroy();
    this.#open.delete(oldest);
  }
}
