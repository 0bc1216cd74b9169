/**
 * The client's entry point. A `Client` owns one connection for admin and produce requests, and creates producers,
 * consumers and readers. Closing it flushes and closes those first.
 */

import { isConfidential } from '../model/access.ts';
import type { ReplyOf, Request } from '../requests/request.ts';
import { Access } from './access.ts';
import { Admin } from './admin.ts';
import { Broadcast, type BroadcastOptions } from './consumer/broadcast.ts';
import { isInCallback, outsideCallback } from './consumer/callback-scope.ts';
import { Consumer, type ConsumerOptions } from './consumer/consumer.ts';
import { Reader, type ReaderOptions } from './consumer/reader.ts';
import { aborted, CallboardError } from './errors.ts';
import { type FindOptions, find } from './fetch/find.ts';
import { type Interceptor, type InterceptorOptions, interceptSend } from './interceptors.ts';
import type { OutgoingMessage, Sent } from './message.ts';
import type { BackoffOptions } from './network/backoff.ts';
import { type BootstrapOptions, configuredServers, followEndpoint } from './network/bootstrap.ts';
import type { CallOptions } from './network/call.ts';
import { type LoginOptions, loginOf } from './network/login.ts';
import { ReconnectingConnection } from './network/reconnecting-connection.ts';
import { RouteMonitor } from './network/route-monitor.ts';
import { Routes } from './network/routes.ts';
import { isEncrypted, loadTransport, schemeOf } from './network/transports.ts';
import { positive } from './options.ts';
import type { Clock, Random, TlsOptions, Transport, World } from './ports.ts';
import { Producer, type ProducerOptions } from './producer/producer.ts';
import { TransactionalProducer, type TransactionalProducerOptions } from './producer/transactional-producer.ts';
import { enqueue } from './queue/enqueue.ts';
import { HalfMessageProducer, type HalfMessageProducerOptions } from './queue/half-message-producer.ts';
import { QueueConsumer, type QueueOptions, type QueueRunOptions } from './queue/queue-consumer.ts';
import { type RequestOptions, RequestReply, type Responder } from './queue/request-reply.ts';
import { type DueTime, type Scheduled, ScheduleSender } from './queue/schedule-sender.ts';
import type { ReceivedMessage } from './received-message.ts';
import { systemClock, systemRandom } from './system.ts';
import { Topics } from './topics.ts';
import { ignore } from './wait.ts';

export interface ConnectOptions extends LoginOptions, BootstrapOptions, InterceptorOptions {
  /** Connects with TLS. A server can also select its transport: `tls://`, `ws://`, `wss://` or `quic://`. */
  readonly tls?: boolean | TlsOptions;
  /** Also connect to the other nodes of a cluster, for failover and to reach leaders directly; default true. */
  readonly discover?: boolean;
  /** A name shown in the node's logs and in group descriptions, up to 255 characters; default `callboard-client`. */
  readonly clientId?: string;
  /** Timeout for the initial connection in ms, shared among all servers; default 10,000. */
  readonly connectTimeoutMs?: number;
  /** The connection is considered dead if a response takes longer than this, in ms; default 30,000. */
  readonly requestTimeoutMs?: number;
  /** Delays between reconnection attempts and retries. */
  readonly backoff?: BackoffOptions;
  /** Cancels the initial connection attempt. */
  readonly signal?: AbortSignal;
  readonly transport?: Transport;
  readonly clock?: Clock;
  readonly random?: Random;
}

interface Closable {
  close(options?: { readonly signal?: AbortSignal }): Promise<void>;
}

/** Connects to a node, or rejects if none responds in time. Once connected, the client reconnects automatically. */
export async function connect(options: ConnectOptions = {}): Promise<Client> {
  const connectTimeoutMs = positive('connectTimeoutMs', options.connectTimeoutMs ?? 10_000);
  const configured = configuredServers(options);
  const bootstrap =
    configured instanceof URL
      ? await followEndpoint(configured, connectTimeoutMs, options.signal)
      : { servers: configured };
  const { servers } = bootstrap;
  const scheme = schemeOf(servers, Boolean(options.tls));
  const world: World = {
    transport: options.transport ?? (await loadTransport(scheme, typeof options.tls === 'object' ? options.tls : {})),
    clock: options.clock ?? systemClock,
    random: options.random ?? systemRandom,
  };
  const connection = new ReconnectingConnection({
    world,
    ...bootstrap,
    logIn: loginOf(options, (address) => isConfidential({ address, encrypted: isEncrypted(scheme) })),
    // Nodes advertise only their TCP ports.
    routes: options.discover === false || (scheme !== 'tcp' && scheme !== 'tls') ? undefined : new Routes(),
    clientId: options.clientId ?? 'callboard-client',
    // Split the timeout so that an unresponsive server leaves time for the others and for the backoff delays.
    connectTimeoutMs: servers.length === 1 ? connectTimeoutMs : connectTimeoutMs / (servers.length + 1),
    requestTimeoutMs: positive('requestTimeoutMs', options.requestTimeoutMs ?? 30_000),
    backoff: options.backoff ?? {},
  });
  try {
    await connection.ready.wait({ clock: world.clock, timeoutMs: connectTimeoutMs, signal: options.signal });
    if (connection.greeting === null)
      throw connection.failure ?? new CallboardError('DISCONNECTED', 'no server answered in time');
    return new Client(connection, options.interceptors);
  } catch (error) {
    connection.close();
    throw options.signal?.aborted ? aborted(options.signal) : error;
  }
}

/** A connected client. `await using` closes it. */
export class Client {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #interceptors: readonly Interceptor[];
  readonly #monitor: RouteMonitor | undefined;
  readonly #open = new Set<Closable>();
  readonly #forget = (closable: Closable): void => void this.#open.delete(closable);
  /** Opens an additional connection to the same servers. */
  readonly #newConnection = (): ReconnectingConnection => new ReconnectingConnection(this.#connection.options);
  #scheduler: ScheduleSender | undefined;
  #requestReply: RequestReply | undefined;
  #closing: Promise<void> | null = null;

  /** Use {@link connect} instead. */
  constructor(connection: ReconnectingConnection, interceptors: readonly Interceptor[] = []) {
    this.#interceptors = interceptors;
    this.#connection = connection;
    this.#topics = new Topics(connection);
    this.#monitor = connection.options.routes && new RouteMonitor(connection, connection.options.routes);
  }

  /** True while the client's main connection is established. */
  get connected(): boolean {
    return this.#connection.greeting !== null;
  }

  producer(options: ProducerOptions = {}): Producer {
    this.#checkOpen();
    return this.#keep(new Producer(this.#connection, this.#topics, this.#intercepted(options), this.#forget));
  }

  /** Creates a producer that writes to several topics, and commits consumed offsets, atomically. */
  transactionalProducer(options: TransactionalProducerOptions): TransactionalProducer {
    this.#checkOpen();
    return this.#keep(
      new TransactionalProducer(this.#connection, this.#topics, this.#intercepted(options), this.#forget),
    );
  }

  /** Creates a reader, which reads partitions from a given position without joining a group. */
  reader(options: ReaderOptions): Reader {
    this.#checkOpen();
    return this.#keep(new Reader(this.#newConnection, this.#topics, this.#intercepted(options), this.#forget));
  }

  /** Creates a reader of a whole topic that stores its offsets in a local file. */
  broadcast(options: BroadcastOptions): Broadcast {
    this.#checkOpen();
    return this.#keep(
      new Broadcast(this.#connection, this.#newConnection, this.#topics, this.#intercepted(options), this.#forget),
    );
  }

  /** Creates a group consumer. It joins the group when the first message is requested. */
  consumer(options: ConsumerOptions): Consumer {
    this.#checkOpen();
    return this.#keep(new Consumer(this.#newConnection, this.#topics, this.#intercepted(options), this.#forget));
  }

  /**
   * Yields the committed messages that have a key, message id or time, ordered by partition and offset.
   * @example for await (const message of client.find({ topic: 'orders', key: 'A-17' })) console.log(message.text());
   */
  find(options: FindOptions): AsyncGenerator<ReceivedMessage, void, undefined> {
    this.#checkOpen();
    return find(this.#connection, this.#topics, options);
  }

  /** Sends one request of the native protocol. For tools; applications use the methods above. */
  call<R extends Request>(request: R, options: CallOptions = {}): Promise<ReplyOf<R['call']>> {
    return this.#connection.call(request, options);
  }

  /** Returns the API for managing users, rights and bans. */
  access(): Access {
    this.#checkOpen();
    return new Access(this.#connection);
  }

  /**
   * Creates a worker of a queue.
   * @example await client.queue({ queue: 'work', topics: 'orders' }).run(async (message) => ship(message.json()));
   */
  queue(options: QueueOptions): QueueConsumer {
    this.#checkOpen();
    return this.#keep(new QueueConsumer(this.#newConnection, this.#intercepted(options), this.#forget));
  }

  /** Sends to a topic of a queue with a length limit, and rejects with QUEUE_FULL if the queue refuses the message. */
  enqueue(queue: string, message: OutgoingMessage, options: CallOptions = {}): Promise<Sent> {
    return interceptSend(
      this.#interceptors,
      message,
      (final) => enqueue(this.#connection, this.#topics, queue, final, options),
      (sent) => ({ sent }),
    );
  }

  /**
   * Stores a message and appends it to its topic when it is due, with that time as its timestamp.
   * @example const { handle } = await client.schedule({ topic: 'orders', value: 'hi' }, { delayMs: 10_000 });
   */
  schedule(message: OutgoingMessage, due: DueTime): Promise<Scheduled> {
    this.#scheduler ??= new ScheduleSender(this.#connection, this.#topics);
    const scheduler = this.#scheduler;
    return interceptSend(this.#interceptors, message, (final) => scheduler.send(final, due));
  }

  /**
   * Creates a producer of transactional messages, which answers its group's check-backs until it is closed.
   * @example
   * const half = await client.halfMessages({ group: 'shop', check }).prepare({ topic: 'orders', key: order.id });
   * await database.insert(order);
   * await half.commit();
   */
  halfMessages(options: HalfMessageProducerOptions): HalfMessageProducer {
    this.#checkOpen();
    return this.#keep(
      new HalfMessageProducer(this.#connection, this.#topics, this.#intercepted(options), this.#forget),
    );
  }

  /** Sends a request and resolves with its reply. Rejects with TIMED_OUT, or RESPONDER_FAILED if the handler threw. */
  async request(message: OutgoingMessage, options: RequestOptions = {}): Promise<ReceivedMessage> {
    const exchange = this.#exchange();
    return interceptSend(this.#interceptors, message, (final) => exchange.request(final, options));
  }

  /** Answers requests as a worker of a queue, until the client closes or the signal is aborted. */
  async respond(options: QueueOptions & QueueRunOptions, responder: Responder): Promise<void> {
    const exchange = this.#exchange();
    const worker = this.queue(options);
    await worker.run((request) => exchange.respond(request, responder), options).finally(() => worker.close());
  }

  /** Returns the API for managing topics, groups and offsets. */
  admin(): Admin {
    this.#checkOpen();
    return new Admin(this.#connection, this.#topics);
  }

  /**
   * Flushes producers, commits and closes consumers, closes readers, then disconnects. Aborting `signal` stops waiting
   * for the node; unacknowledged messages then fail and are reported to `onError`.
   */
  close(options: { readonly signal?: AbortSignal } = {}): Promise<void> {
    const open = [...this.#open];
    if (!open.some(isInCallback)) {
      this.#closing ??= this.#close(options);
      return this.#closing;
    }
    // The full close waits for the calling handler. Give the handler a promise for everything else, with the same errors.
    this.#closing ??= outsideCallback(() => this.#close(options));
    this.#closing.catch(ignore);
    return Promise.all(open.map((closable) => closable.close(options))).then(ignore);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(options: { readonly signal?: AbortSignal }): Promise<void> {
    const ends = await Promise.allSettled([...this.#open].map((closable) => closable.close(options)));
    // Handlers may reply or schedule until their consumers have closed.
    ends.push(
      ...(await Promise.allSettled([this.#requestReply?.close(options), this.#scheduler?.flush(options.signal)])),
    );
    this.#monitor?.close();
    this.#connection.close();
    for (const end of ends) if (end.status === 'rejected') throw end.reason;
  }

  #exchange(): RequestReply {
    this.#checkOpen();
    this.#requestReply ??= new RequestReply(this.#connection, this.#topics);
    return this.#requestReply;
  }

  #intercepted<T extends InterceptorOptions>(options: T): T {
    if (this.#interceptors.length === 0) return options;
    return { ...options, interceptors: [...this.#interceptors, ...(options.interceptors ?? [])] };
  }

  #keep<T extends Closable>(closable: T): T {
    this.#open.add(closable);
    return closable;
  }

  #checkOpen(): void {
    if (this.#closing !== null) throw new CallboardError('CLOSED', 'the client was closed');
  }
}
