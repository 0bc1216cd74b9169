/**
 * A connection that reconnects with jittered backoff, rotating through the servers. Idempotent calls are retried across
 * reconnects until their deadline; other calls are never sent twice.
 */

import { formatHostPort } from '../../base/host-port.ts';
import type { Reply, ReplyOf, Request } from '../../requests/request.ts';
import { CallboardError, NODE_IS_DOWN, withStackOf } from '../errors.ts';
import type { ServerAddress, World } from '../ports.ts';
import { Reporter } from '../reporter.ts';
import { Gate, ignore } from '../wait.ts';
import { Backoff, type BackoffOptions } from './backoff.ts';
import { Call, type CallChannel, type CallLimits, needsItsResponse } from './call.ts';
import { ClusterIdentity } from './cluster-identity.ts';
import { Connection, type ResponseHandler } from './connection.ts';
import { Congestion, Link } from './link.ts';
import type { LogIn } from './login.ts';
import type { Routes } from './routes.ts';
import type { Greeting } from './wire.ts';

export interface ReconnectOptions {
  readonly world: World;
  /** Tried in round-robin order. */
  readonly servers: readonly ServerAddress[];
  /** Adds the cluster's other nodes to `servers`. */
  readonly routes?: Routes | undefined;
  /** Absent for a client's main connection, which alone may move the client to another cluster. */
  readonly cluster?: ClusterIdentity;
  readonly congestion?: Congestion;
  readonly onDisconnect?: () => void;
  readonly clientId: string;
  readonly logIn?: LogIn | undefined;
  /** The next server is tried once a step of connecting has taken this long. */
  readonly connectTimeoutMs: number;
  /** The slow attempt goes on until its step has taken this long. The first attempt that succeeds is used. */
  readonly connectStepMsMax?: number;
  readonly requestTimeoutMs: number;
  readonly backoff: BackoffOptions;
  readonly reporter?: Reporter;
}

/** Waiting does not cure these, so pending calls fail at once. Reconnecting continues. */
const REFUSALS: readonly string[] = [
  'UNSUPPORTED_VERSION',
  'AUTHENTICATION_REQUIRED',
  'AUTHENTICATION_FAILED',
  'BANNED',
];
/** A timeout counts as repeated if the previous one is no older than this, plus the request timeout. */
const TIMEOUTS_APART_MS_MAX = 120_000;
const REPORT_INTERVAL_MS = 30_000;
const ATTEMPT_POLL_MS = 100;

export class ReconnectingConnection implements CallChannel {
  readonly options: ReconnectOptions & { readonly congestion: Congestion };
  readonly reporter: Reporter;
  readonly cluster: ClusterIdentity;
  /** `host:port` of the node that was last connected. */
  server = '';
  /** Called when an established connection is lost, and on `close`. */
  onEnded = ignore;
  /** Called before any request goes to a cluster that has replaced the previous one. */
  onReplaced: (error: CallboardError) => void = ignore;
  /** Called every second while connected, with the start of a response that is still arriving. */
  onSweep: (partial: Uint8Array | undefined) => void = ignore;
  onRepeatedTimeout = ({ message }: CallboardError): void => this.reporter.status('warn', message);
  /** That of the latest connection. */
  link = new Link();
  readonly #isMain: boolean;
  readonly #backoff: Backoff;
  readonly #stopWatchingCluster: () => void;
  readonly #stopWatchingRoutes: (() => void) | undefined;
  readonly #ready = new Gate();
  readonly #listeners = new Set<() => void>();
  /** The connections that are not ready yet: the latest, and earlier ones that are overdue. */
  readonly #attempts = new Set<Connection>();
  #connection: Connection | null = null;
  #greeting: Greeting | null = null;
  /** The cluster's generation at the last handshake. */
  #generation = 0;
  #server = 0;
  #timedOutAtMs = -Infinity;
  #reportedAtMs = -Infinity;
  #closed: CallboardError | null = null;
  #lastFailure: CallboardError | null = null;
  #stopTimer: (() => void) | null = null;

  constructor(options: ReconnectOptions) {
    this.#isMain = options.cluster === undefined;
    this.cluster = options.cluster ?? new ClusterIdentity();
    this.options = { ...options, cluster: this.cluster, congestion: options.congestion ?? new Congestion() };
    this.#stopWatchingCluster = this.cluster.onReplaced((error) => {
      if (this.#greeting !== null) this.reconnect(error.message);
      this.onReplaced(error);
    });
    this.reporter = options.reporter ?? new Reporter();
    this.#backoff = new Backoff(options.world.random, options.backoff);
    // A node that hangs or is cut off keeps its sockets open. One that stops cleanly is down too, but still responds.
    this.#stopWatchingRoutes = options.routes?.onChange((failed) => {
      if (this.#greeting !== null && failed.includes(this.#greeting.node))
        this.#connection?.retire(
          new CallboardError('DISCONNECTED', NODE_IS_DOWN),
          needsItsResponse,
          options.routes?.nodes.find(({ node }) => node === this.#greeting?.node)?.stopping,
        );
    });
    this.#connect();
  }

  /** The node's handshake response, or null while disconnected. */
  get greeting(): Greeting | null {
    return this.#generation === this.cluster.generation ? this.#greeting : null;
  }

  get isReady(): boolean {
    return this.greeting !== null;
  }

  /** The reason for being disconnected, if known. */
  get failure(): CallboardError | null {
    return this.#closed ?? this.#lastFailure;
  }

  get closed(): boolean {
    return this.#closed !== null;
  }

  /** Notified each time a connection is established. */
  get ready(): Gate {
    return this.#ready;
  }

  /** Waits for the end of the attempts to connect that are making progress. Each of their steps has a timeout. */
  async finishAttempts(signal: AbortSignal | undefined): Promise<void> {
    const attempts = [...this.#attempts];
    while (!this.isReady && attempts.some(({ isUnderWay }) => isUnderWay))
      await this.#ready.wait({ clock: this.options.world.clock, timeoutMs: ATTEMPT_POLL_MS, signal });
  }

  /** Calls `run` after each successful handshake. Returns a function that unsubscribes. */
  onReady(run: () => void): () => void {
    this.#listeners.add(run);
    return () => void this.#listeners.delete(run);
  }

  /** Sends a request once, without retries. Fails it immediately while disconnected. */
  submit(request: Request, handler: ResponseHandler): void {
    if (this.#connection === null || !this.isReady) {
      handler.lost(this.failure ?? new CallboardError('DISCONNECTED', 'not connected yet'), false);
    } else this.#connection.submit(request, handler);
  }

  /**
   * Sends a request and retries it, where that is safe, until its deadline.
   * @param generation that of the cluster from which the request's ids came, if the caller has held them for a while.
   */
  call<R extends Request>(
    request: R,
    options: CallLimits = {},
    generation = this.cluster.generation,
  ): Promise<ReplyOf<R['call']>> {
    // An error is created when its response arrives, and would have only the socket's frames.
    const origin = new Error();
    return new Promise<Reply>((resolve, reject) => {
      new Call(this, request, options, generation, resolve, (error) => reject(withStackOf(origin, error))).start();
    }) as Promise<ReplyOf<R['call']>>;
  }

  /** Gives up the current node and continues with the next. */
  reconnect(reason: string): void {
    this.#connection?.close(new CallboardError('DISCONNECTED', reason));
  }

  /** Closes permanently and fails pending calls with CLOSED. */
  close(): void {
    if (this.#closed !== null) return;
    this.#closed = new CallboardError('CLOSED', 'the client was closed');
    this.#stopWatchingRoutes?.();
    this.#stopWatchingCluster();
    this.#endAttempts();
    this.#connection?.close(this.#closed);
    this.#ready.fail(this.#closed);
    this.onEnded();
  }

  #connect(): void {
    const { servers: seeds, routes, world, ...rest } = this.options;
    const servers = routes?.withSeeds(seeds) ?? seeds;
    const turn = this.#server;
    const server = servers[turn % servers.length] as ServerAddress;
    const connection: Connection = new Connection(
      { ...rest, server, transport: world.transport, clock: world.clock },
      {
        ready: (greeting) => {
          if (!this.#attempts.has(connection)) return;
          const isTrusted = seeds.includes(server) || greeting.cluster === routes?.cluster;
          if (!isTrusted || !this.cluster.admit(greeting, this.#isMain)) {
            const why = `${server.host}:${server.port} belongs to another cluster, or has not joined yet`;
            return connection.close(new CallboardError('DISCONNECTED', why));
          }
          this.#server = turn;
          this.#opened(connection, server, greeting);
        },
        overdue: (error) => {
          if (connection === this.#connection) this.#lost(error, true);
        },
        closed: (error) => {
          const wasAttempt = this.#attempts.delete(connection);
          if (connection === this.#connection) this.#lost(error, connection.hasTimedOut);
          else if (wasAttempt && !connection.hasTimedOut) this.#failed(error);
        },
        swept: (partial) => this.onSweep(partial),
      },
    );
    this.#attempts.add(connection);
    this.#connection = connection;
    this.link = connection.link;
  }

  /** Stops connecting, and closes all attempts except the current connection. */
  #endAttempts(): void {
    const others = [...this.#attempts].filter((attempt) => attempt !== this.#connection);
    this.#stopTimer?.();
    this.#attempts.clear();
    for (const attempt of others) attempt.close(new CallboardError('CLOSED', 'the attempt is no longer needed'));
  }

  #opened(connection: Connection, { host, port }: ServerAddress, greeting: Greeting): void {
    this.#connection = connection;
    this.link = connection.link;
    this.#endAttempts();
    this.server = formatHostPort(host, port);
    this.#backoff.reset();
    this.#greeting = greeting;
    this.#generation = this.cluster.generation;
    this.#lastFailure = null;
    this.#ready.open();
    for (const listener of this.#listeners) listener();
  }

  #failed(error: CallboardError): void {
    this.#lastFailure = error;
    if (REFUSALS.includes(error.code)) this.#ready.fail(error);
  }

  #lost(error: CallboardError, hasTimedOut: boolean): void {
    const wasReady = this.isReady;
    this.#connection = null;
    this.#greeting = null;
    if (this.#closed !== null) return;
    this.#failed(error);
    this.#server += 1;
    this.#stopTimer = this.options.world.clock.after(this.#backoff.nextMs(), () => this.#connect());
    this.options.onDisconnect?.();
    if (wasReady) this.onEnded();
    if (hasTimedOut) this.#timedOut(error);
  }

  #timedOut(cause: CallboardError): void {
    const now = this.options.world.clock.monotonicMs();
    const isRepeated = now - this.#timedOutAtMs <= TIMEOUTS_APART_MS_MAX + this.options.requestTimeoutMs;
    this.#timedOutAtMs = now;
    if (!isRepeated || now - this.#reportedAtMs < REPORT_INTERVAL_MS) return;
    this.#reportedAtMs = now;
    this.onRepeatedTimeout(
      new CallboardError('TIMED_OUT', `the connection keeps timing out: ${cause.message}`, { cause }),
    );
  }
}
