/** A NATS client connection that reconnects on demand and drops what is published meanwhile. The only user of `nats`. */
import { Socket } from 'node:net';
import { type NatsConnection as Client, type ConnectionOptions, connect } from 'nats';
import { PEER_FRAME_BYTES_MAX } from './peer-transport.ts';
import type { Warn } from './rate-limited-log.ts';

const RECONNECT_MS = 50;
const CONNECT_TIMEOUT_MS = 2_000;
const PINGS_UNANSWERED_MAX = 4;
const COPIED_BYTES_MAX = 8 * 1024;

export interface NatsConnectionOptions {
  readonly client: Pick<ConnectionOptions, 'servers' | 'token' | 'user' | 'pass' | 'tls' | 'pingInterval'>;
  readonly subscriptions?: Readonly<Record<string, (subject: string, payload: Uint8Array) => void>>;
  /** The connection was lost or could not be established. */
  readonly disconnected: (reason: string) => void;
  readonly warn: Warn;
}

export class NatsConnection {
  readonly #options: NatsConnectionOptions;
  #client: Client | null = null;
  #connecting = false;
  #closed = false;

  constructor(options: NatsConnectionOptions) {
    this.#options = options;
    void this.#run();
  }

  publish(subject: string, payload: Uint8Array, reply?: string): void {
    const client = this.#client;
    if (client === null || client.isClosed()) void this.#run();
    else if (payload.length <= COPIED_BYTES_MAX || !publishInPlace(client, subject, payload, reply))
      client.publish(subject, payload, reply ? { reply } : undefined);
  }

  close(): void {
    this.#closed = true;
    void this.#client?.close();
  }

  /** One connection's lifetime, followed by the reconnect delay. */
  async #run(): Promise<void> {
    if (this.#connecting || this.#closed) return;
    this.#connecting = true;
    const { client, subscriptions, disconnected, warn } = this.#options;
    const reason = await this.#serve().catch((error: Error & { code?: string }) => {
      if (error.code !== 'CONNECTION_REFUSED' && error.code !== 'TIMEOUT')
        warn({ servers: client.servers, reason: error.message }, 'cluster connection failed');
      return error.message;
    });
    this.#client = null;
    if (this.#closed) return;
    disconnected(reason);
    setTimeout(() => {
      this.#connecting = false;
      if (subscriptions !== undefined) void this.#run();
    }, RECONNECT_MS).unref();
  }

  async #serve(): Promise<string> {
    const client = await connect({
      ...this.#options.client,
      name: 'callboard',
      // The client's own reconnect would buffer frames of sessions that have ended.
      reconnect: false,
      // Its own resolver ignores the hosts file.
      resolve: false,
      timeout: CONNECT_TIMEOUT_MS,
      maxPingOut: PINGS_UNANSWERED_MAX,
    });
    const payloadMax = client.info?.max_payload ?? 0;
    if (this.#closed || payloadMax < PEER_FRAME_BYTES_MAX) {
      await client.close();
      if (this.#closed) return 'closed';
      throw new Error(`the server's max_payload is ${payloadMax}; it must be at least ${PEER_FRAME_BYTES_MAX}`);
    }
    for (const [subject, receive] of Object.entries(this.#options.subscriptions ?? {})) {
      client.subscribe(subject, {
        callback: (error, message) => {
          if (error === null) receive(message.subject, message.data);
          else this.#options.warn({ subject, reason: error.message }, 'NATS subscription failed');
        },
      });
    }
    this.#client = client;
    return (await client.closed())?.message ?? 'connection closed';
  }
}

interface ClientInternals {
  readonly protocol?: { readonly transport?: { readonly socket?: unknown }; flushPending?(): void };
}

/**
 * The client's `publish` copies each payload into a new buffer, which keeps the garbage collector busy. This writes to
 * its socket instead. The socket is undocumented, so the result is false if it is not found.
 */
function publishInPlace(client: Client, subject: string, payload: Uint8Array, reply: string | undefined): boolean {
  const { protocol } = client as ClientInternals;
  const socket = protocol?.transport?.socket;
  if (!(socket instanceof Socket) || !socket.writable || protocol?.flushPending === undefined) return false;
  socket.cork();
  protocol.flushPending();
  socket.write(`PUB ${reply ? `${subject} ${reply}` : subject} ${payload.length}\r\n`);
  socket.write(payload);
  socket.write('\r\n');
  socket.uncork();
  return true;
}
