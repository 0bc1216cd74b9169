/** A NATS client connection. It holds what is published during its first attempt, but not while it reconnects on demand. */
import { isIP } from 'node:net';
import { formatHostPort, parseHostPort } from '../../src/base/host-port.ts';
import { MIB } from '../../src/model/limits.ts';
import { limitedLookup } from './host-lookups.ts';
import { type NatsClient as Client, type ConnectionOptions, connect, Events, lagMsOf, publish } from './nats-client.ts';
import { PEER_FRAME_BYTES_MAX } from './peer-transport.ts';
import type { Warn } from './rate-limited-log.ts';

const RECONNECT_MS = 50;
/** Applies if the client library looks up a name for each attempt. */
const RECONNECT_BY_NAME_MS = 500;
const MOVE_RETRY_MS = 500;
const NATS_PORT = 4222;
const CONNECT_TIMEOUT_MS = 2_000;
const PINGS_UNANSWERED_MAX = 4;
/** More than a link sends without an acknowledgement. */
const HELD_BYTES_MAX = 2 * MIB;

/** Shared by the connections of this thread. */
const lookUp = limitedLookup();
const addressOf = (server: string): { host: string; port?: number | undefined } =>
  parseHostPort(server) ?? { host: server };

export interface NatsConnectionOptions {
  readonly client: Pick<ConnectionOptions, 'servers' | 'token' | 'user' | 'pass' | 'pingInterval'>;
  /** Called for each attempt, which so gets the current certificates. */
  readonly tls?: () => ConnectionOptions['tls'];
  /** The first attempt dials this IP address instead of looking up the server's name. */
  readonly firstAddress?: string | undefined;
  /** A payload is only valid during the call. */
  readonly subscriptions?: Readonly<Record<string, (subject: string, payload: Uint8Array) => void>>;
  /** The connection was lost or could not be established. */
  readonly disconnected: (reason: string) => void;
  readonly warn: Warn;
}

export class NatsConnection {
  readonly #options: NatsConnectionOptions;
  readonly #servers: readonly string[];
  #client: Client | null = null;
  /** Null once the first attempt has ended. */
  #held: Parameters<NatsConnection['publish']>[] | null = [];
  #heldBytes = 0;
  #connecting = false;
  #closed = false;

  constructor(options: NatsConnectionOptions) {
    this.#options = options;
    this.#servers = [options.client.servers ?? []].flat();
    void this.#run();
  }

  /** The IP address or name that was dialled, while there is a connection. */
  get address(): string | undefined {
    return this.#client?.isClosed() === false ? addressOf(this.#client.getServer()).host : undefined;
  }

  /** How long messages wait in the server for earlier ones that are still arriving. */
  get lagMs(): number {
    return this.#client === null ? 0 : lagMsOf(this.#client);
  }

  publish(subject: string, payload: Uint8Array, reply?: string): void {
    const client = this.#client;
    if (this.#held !== null) {
      this.#heldBytes += payload.length;
      if (this.#heldBytes <= HELD_BYTES_MAX) this.#held.push([subject, payload, reply]);
    } else if (client === null || client.isClosed()) void this.#run();
    else publish(client, subject, payload, reply);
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
    let delayMs = RECONNECT_MS;
    const reason = await this.#serve().catch((error: Error & { code?: string }) => {
      if (error.code !== 'CONNECTION_REFUSED' && error.code !== 'TIMEOUT')
        warn(
          { servers: client.servers, reason: error.message, manual: 'docs/reference/symptoms.md#a-node-does-not-join' },
          'cluster connection failed',
        );
      if (this.#servers.some((server) => this.#dialsByName(server))) delayMs = RECONNECT_BY_NAME_MS;
      return error.message;
    });
    this.#client = this.#held = null;
    if (this.#closed) return;
    disconnected(reason);
    setTimeout(() => {
      this.#connecting = false;
      if (subscriptions !== undefined) void this.#run();
    }, delayMs).unref();
  }

  /** Resolves when the connection ends without a successor. */
  async #serve(): Promise<string> {
    this.#client = await this.#connectToAny(this.#servers);
    if (this.#closed) await this.#client.close();
    const held = this.#held ?? [];
    this.#held = null;
    for (const message of held) this.publish(...message);
    for (;;) {
      const client: Client = this.#client;
      const error = await client.closed();
      if (client === this.#client) return error?.message ?? 'connection closed';
    }
  }

  /** Starts at a random server. One in lame duck mode refuses new connections, so the next is tried. */
  async #connectToAny(servers: readonly string[]): Promise<Client> {
    const first = Math.floor(Math.random() * servers.length);
    let failure: unknown;
    for (const server of [...servers.slice(first), ...servers.slice(0, first)]) {
      try {
        return await this.#connectTo(server);
      } catch (error) {
        failure = error;
      }
    }
    throw failure;
  }

  /** Without TLS options the server may still ask for TLS, and then only the dialled name can be checked. */
  #dialsByName(server: string): boolean {
    return this.#options.tls?.() === undefined && isIP(addressOf(server).host) === 0;
  }

  async #connectTo(server: string): Promise<Client> {
    const { client: options, subscriptions = {}, firstAddress, warn } = this.#options;
    const { host, port = NATS_PORT } = addressOf(server);
    const target = (this.#held !== null && firstAddress) || host;
    const addresses = (await lookUp(target)).map((address) => formatHostPort(address, port));
    const tls = this.#options.tls?.();
    const client = await connect(
      {
        ...options,
        servers: this.#dialsByName(server) ? server : addresses,
        ...(tls !== undefined && { tls: tls && { ...tls, ...(isIP(host) === 0 && { servername: host }) } }),
        name: 'callboard',
        // The client's own reconnect would buffer frames of sessions that have ended.
        reconnect: false,
        // Its own resolver ignores the hosts file.
        resolve: false,
        noRandomize: true,
        timeout: CONNECT_TIMEOUT_MS,
        maxPingOut: PINGS_UNANSWERED_MAX,
      },
      this.#options.subscriptions !== undefined,
    );
    const payloadMax = client.info?.max_payload ?? 0;
    if (payloadMax < PEER_FRAME_BYTES_MAX) {
      await client.close();
      throw new Error(`the server's max_payload is ${payloadMax}; it must be at least ${PEER_FRAME_BYTES_MAX}`);
    }
    for (const [subject, receive] of Object.entries(subscriptions)) {
      client.subscribe(subject, {
        callback: (error, message) => {
          if (error === null) receive(message.subject, message.data);
          else warn({ subject, reason: error.message }, 'NATS subscription failed');
        },
      });
    }
    void this.#watch(client, server);
    return client;
  }

  async #watch(client: Client, server: string): Promise<void> {
    const { warn } = this.#options;
    for await (const { type, data, permissionContext: refused } of client.status()) {
      if (type === Events.Error && refused)
        warn({ server, operation: refused.operation, subject: refused.subject }, 'the NATS account lacks a permission');
      else if (type === Events.Error) warn({ server, reason: data }, 'the NATS server reported an error');
      else if (type === Events.LDM) {
        warn({ server }, 'the NATS server is in lame duck mode; moving to another if there is one');
        this.#leave(client, server);
      }
    }
  }

  /** Tries to move until the server closes the connection, because a load balancer needs time to notice lame duck mode. */
  #leave(client: Client, server: string): void {
    if (client.isClosed() || client.isDraining()) return;
    this.#moveFrom(client, server).catch(() => setTimeout(() => this.#leave(client, server), MOVE_RETRY_MS).unref());
  }

  /** Subscribes at the next server before leaving this one, so that peers never find the subjects without a receiver. */
  async #moveFrom(old: Client, server: string): Promise<void> {
    const others = this.#servers.filter((other) => other !== server);
    // One address can stand for several servers, as a Kubernetes service does.
    const next = await this.#connectToAny(others).catch(() => this.#connectTo(server));
    await next.flush();
    if (this.#closed || this.#client !== old) return next.close();
    this.#client = next;
    await old.drain();
  }
}
