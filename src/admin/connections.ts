/**
 * Divides the admin port among its kinds of requests, so that none crowds out another. Health checks are not counted,
 * and there are more connections than counted requests, so a probe always finds a place.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { KIB } from '../model/limits.ts';

/** The most connections that have a request of each kind in flight. */
export const REQUESTS_MAX = { 'waiting read': 64, API: 64, metrics: 8 } as const;
export type RequestKind = keyof typeof REQUESTS_MAX | 'actor';
/** Besides those for the callers of keyed actors. */
export const CONNECTIONS_MAX = 160;
/** What an ask or a send takes while it waits, with its connection and without its body. */
export const ACTOR_REQUEST_BYTES = 32 * KIB;

/** The part of the `memory` setting that asks and sends may take. */
export const actorBytesOf = (memory: number): number => Math.floor(memory / 8);
export const isActorRequest = (url: string): boolean =>
  /^\/api\/v1\/plugins\/[^/?]+\/actor\/(ask|send)\/?(\?|$)/.test(url);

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
  readonly #serving = new Map<RequestKind | null, Set<Connection>>();
  readonly limits: Readonly<Record<RequestKind, number>>;

  constructor(memory = 0) {
    // Half as many callers again as fit into the memory, so that further ones get a response and keep their connections.
    this.limits = { ...REQUESTS_MAX, actor: Math.floor((1.5 * actorBytesOf(memory)) / ACTOR_REQUEST_BYTES) };
  }

  /** Returns the number of connections. `socket` has `proxiedAddress` if a PROXY header has named its client. */
  accept(socket: Socket & { proxiedAddress?: string }): number {
    if (this.#open.size >= CONNECTIONS_MAX + this.limits.actor) this.#makeRoom();
    const key = keyOf(socket);
    this.#open.get(key)?.socket.destroy();
    const connection = { socket, address: socket.proxiedAddress ?? socket.remoteAddress, requests: new Map() };
    this.#open.set(key, connection);
    socket.once('close', () => {
      if (this.#open.get(key) === connection) this.#open.delete(key);
      for (const serving of this.#serving.values()) serving.delete(connection);
    });
    return this.#open.size;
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
    this.#open.set(key, connection);
    const serving = this.#serving.get(kind) ?? new Set();
    const isFull = kind !== null && !serving.has(connection) && serving.size >= this.limits[kind];
    if (!isFull) this.#serving.set(kind, serving.add(connection));
    connection.requests.set(response, isFull ? null : kind);
    response.once('close', () => {
      connection.requests.delete(response);
      if (![...connection.requests.values()].includes(kind)) serving.delete(connection);
    });
    return isFull ? 'full' : 'admitted';
  }

  /** Closes a connection that is idle or has not finished its request line. Of the oldest ones, its address has the most. */
  #makeRoom(): void {
    const spareByAddress = new Map<string | undefined, string[]>();
    let most: string[] = [];
    for (const [key, { address, requests }] of this.#open) {
      if ([...requests.values()].some((kind) => kind !== null)) continue;
      const spare = spareByAddress.get(address) ?? [];
      spareByAddress.set(address, spare);
      if (spare.push(key) > most.length) most = spare;
      if (most.length + spareByAddress.size > CONNECTIONS_MAX) break;
    }
    const [oldest = ''] = most;
    this.#open.get(oldest)?.socket.destroy();
    this.#open.delete(oldest);
  }
}
