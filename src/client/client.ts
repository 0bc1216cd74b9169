/**
 * The client's entry point. A `Client` owns one connection for admin and produce requests, and creates producers,
 * consumers and readers. Closing it flushes and closes those first.
 */

import { isConfidential } from '../model/access/access.ts';
import type { Impact } from '../model/operations/impact.ts';
import { resultsTopicOf } from '../model/queues/job.ts';
import { checkName } from '../model/topics/topic.ts';
import type { DestructiveCallName, ReplyOf, Request, RequestOf } from '../requests/request.ts';
import { Access } from './access.ts';
import { Actors } from './actors/actors.ts';
import type { ActorTypes } from './actors/calls.ts';
import { Admin } from './admin.ts';
import {
  BROADCAST_OPTIONS,
  CONSUMER_OPTIONS,
  ENQUEUE_OPTIONS,
  FIND_OPTIONS,
  HALF_MESSAGE_OPTIONS,
  PRODUCER_OPTIONS,
  QUEUE_OPTIONS,
  READER_OPTIONS,
  REQUEST_OPTIONS,
  RESPOND_OPTIONS,
  TRANSACTIONAL_PRODUCER_OPTIONS,
} from './client-options.ts';
import { type ConnectOptions, checkConnectOptions } from './connect-options.ts';
import { Broadcast, type BroadcastOptions } from './consumer/broadcast.ts';
import { isInCallback, outsideCallback } from './consumer/callback-scope.ts';
import { Consumer, type ConsumerOptions } from './consumer/consumer.ts';
import { Reader, type ReaderOptions } from './consumer/reader.ts';
import { aborted, CallboardError, invalidOption } from './errors.ts';
import { type FindOptions, find } from './fetch/find.ts';
import { checkHandler, graceOf, type WorkerCloseOptions } from './handlers.ts';
import { checkInterceptors, type Interceptor, type InterceptorOptions, interceptSend } from './interceptors.ts';
import type { JobsHost } from './jobs/host.ts';
import { JOBS_OPTIONS, Jobs } from './jobs/jobs.ts';
import type { JobsOptions, JobTypes, UntypedJobs } from './jobs/types.ts';
import { DEDUPLICATION_MISTAKES, type OutgoingMessage, type Sent } from './message.ts';
import { configuredServers, followEndpoint } from './network/bootstrap.ts';
import type { CallOptions } from './network/call.ts';
import { loginOf } from './network/login.ts';
import { ReconnectingConnection } from './network/reconnecting-connection.ts';
import { RouteMonitor } from './network/route-monitor.ts';
import { Routes } from './network/routes.ts';
import { isEncrypted, schemeOf } from './network/schemes.ts';
import { loadTransport } from './network/transports.ts';
import { type DestructiveOptions, operate } from './operation.ts';
import { CALL_OPTIONS, checkOptions, type OptionRules, pick } from './option-check.ts';
import { positive, requiredName } from './options.ts';
import type { World } from './ports.ts';
import { Producer, type ProducerOptions } from './producer/producer.ts';
import { SharedSender } from './producer/shared-sender.ts';
import { TransactionalProducer, type TransactionalProducerOptions } from './producer/transactional-producer.ts';
import { withOwnTimestamp } from './queue/content.ts';
import { enqueue } from './queue/enqueue.ts';
import { HalfMessageProducer, type HalfMessageProducerOptions } from './queue/half-message-producer.ts';
import { QUEUE_RUN_OPTIONS, QueueConsumer, type QueueOptions } from './queue/queue-consumer.ts';
import { isRepeat, REPEAT_ADVICE, type Repeating, type RepeatOptions, repeat } from './queue/repeats.ts';
import {
  type RequestOptions,
  RequestReply,
  type Responder,
  type RespondOptions,
  replyTopicsOf,
} from './queue/request-reply.ts';
import { type DueTime, type Scheduled, ScheduleSender } from './queue/schedule-sender.ts';
import type { ReceivedMessage } from './received-message.ts';
import { splitTyped, type Typed, type TypedSource, type TypedTopic } from './serializers.ts';
import { watchStatus } from './status.ts';
import { systemClock, systemRandom } from './system.ts';
import { TABLE_OPTIONS, Table, type TableOptions } from './table/table.ts';
import { Topics } from './topics.ts';
import { abortable, forceOnAbort, ignore } from './wait.ts';

/** Options whose `topics` are typed, which gives each message its decoded value as `data`. */
type WithTypedTopics<Options, Value> = Omit<Options, 'topics'> & {
  readonly topics: TypedSource<Value> | readonly TypedSource<Value>[];
};

const SCHEDULE_OPTIONS: OptionRules = {
  names: new Set(['delayMs', 'at']),
  refused: { ...DEDUPLICATION_MISTAKES, ...REPEAT_ADVICE },
};

/** With this many open producers, readers and consumers, a program probably creates one for each message. A producer takes 9 KB. */
const OPEN_WARNING_FROM = 250;

interface Closable {
  close(options?: { readonly signal?: AbortSignal }): Promise<void>;
}

/**
 * Connects to one of the given nodes. Once connected, the client reconnects automatically.
 * @throws CallboardError DISCONNECTED if no node responds within `connectTimeoutMs`, or INVALID_OPTION.
 * @example
 * const client = await connect('broker-1:7625,broker-2:7625', { user: 'shop', password });
 * await client.producer().send({ topic: 'orders', key: 'customer-7', value: 'hello' });
 * await client.close();
 */
export function connect(servers: string | URL | readonly string[], options?: ConnectOptions): Promise<Client>;
/** Takes the nodes from the options. Without any, it uses CALLBOARD_SERVER, or else 127.0.0.1:7625. */
export function connect(options?: ConnectOptions): Promise<Client>;
export async function connect(
  first?: ConnectOptions | string | URL | readonly string[],
  second?: ConnectOptions,
): Promise<Client> {
  const namesServers = typeof first === 'string' || first instanceof URL || Array.isArray(first);
  if (!namesServers && first !== undefined && typeof first !== 'object')
    throw invalidOption(`connect() takes 'host:port' or options, not a ${typeof first}`);
  const options: ConnectOptions = namesServers
    ? { ...second, ...(first !== '' && { servers: [first].flat().map(String) }) }
    : ((first as ConnectOptions | undefined) ?? second ?? {});
  return await openClient(options, options.connectTimeoutMs !== undefined);
}

/** @param hasDeadline `connectTimeoutMs` also ends a login that is making progress. */
export async function openClient(options: ConnectOptions, hasDeadline: boolean): Promise<Client> {
  const reporter = checkConnectOptions(options);
  const connectTimeoutMs = positive('connectTimeoutMs', options.connectTimeoutMs ?? 10_000);
  const configured = configuredServers(options);
  const bootstrap =
    configured instanceof URL
      ? await followEndpoint(configured, connectTimeoutMs, options.signal)
      : { servers: configured };
  const { servers } = bootstrap;
  const scheme = schemeOf(servers, Boolean(options.tls));
  const transport =
    options.transport ?? (await loadTransport(scheme, typeof options.tls === 'object' ? options.tls : {}));
  const world: World = { transport, clock: options.clock ?? systemClock, random: options.random ?? systemRandom };
  const connection = new ReconnectingConnection({
    world,
    ...bootstrap,
    logIn: loginOf(options, (address) => isConfidential({ address, encrypted: isEncrypted(scheme) })),
    // Nodes advertise only their TCP ports.
    routes: options.discover === false || (scheme !== 'tcp' && scheme !== 'tls') ? undefined : new Routes(),
    clientId: options.clientId ?? 'callboard-client',
    // Split the timeout so that an unresponsive server leaves time for the others and for the backoff delays.
    connectTimeoutMs: servers.length === 1 ? connectTimeoutMs : connectTimeoutMs / (servers.length + 1),
    connectStepMsMax: connectTimeoutMs,
    requestTimeoutMs: positive('requestTimeoutMs', options.requestTimeoutMs ?? 30_000),
    backoff: options.backoff ?? {},
    reporter,
  });
  try {
    await connection.ready.wait({ clock: world.clock, timeoutMs: connectTimeoutMs, signal: options.signal });
    if (!hasDeadline) await connection.finishAttempts(options.signal);
    if (connection.greeting === null)
      throw connection.failure ?? new CallboardError('DISCONNECTED', 'no server answered in time');
    watchStatus(connection, options.onStatus);
    return new Client(connection, options.interceptors);
  } catch (error) {
    connection.close();
    throw options.signal?.aborted ? aborted(options.signal) : error;
  }
}

/** A connection to a broker, which creates producers, consumers and workers. `await using` closes it. */
export class Client {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #interceptors: readonly Interceptor[];
  readonly #monitor: RouteMonitor | undefined;
  readonly #open = new Set<Closable>();
  readonly #forget = (closable: Closable): void => void this.#open.delete(closable);
  /** Opens an additional connection to the same servers. */
  readonly #newConnection = (): ReconnectingConnection => new ReconnectingConnection(this.#connection.options);
  readonly #force = new AbortController();
  readonly #jobs = new Map<string, Jobs>();
  /** Jobs that are being added. */
  readonly #adding = new Set<Promise<unknown>>();
  readonly #jobsEnded = new AbortController();
  #jobsHost: JobsHost | undefined;
  #actorSender: SharedSender | undefined;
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

  /**
   * Creates a producer. Keep it for the life of the program, so that it can batch messages.
   * @example
   * const producer = client.producer();
   * const { partition, offset } = await producer.send({ topic: 'orders', value: 'hello' });
   */
  producer(options: ProducerOptions = {}): Producer {
    this.#check('producer()', options, PRODUCER_OPTIONS);
    return this.#keep(new Producer(this.#connection, this.#topics, this.#intercepted(options), this.#forget));
  }

  /** Creates a producer that writes to several topics, and commits consumed offsets, atomically. */
  transactionalProducer(options: TransactionalProducerOptions): TransactionalProducer {
    this.#check('transactionalProducer()', options, TRANSACTIONAL_PRODUCER_OPTIONS);
    return this.#keep(
      new TransactionalProducer(this.#connection, this.#topics, this.#intercepted(options), this.#forget),
    );
  }

  /** Creates a reader of a typed topic, whose messages have the decoded value as `data`. */
  reader<Value>(options: Omit<ReaderOptions, 'topic'> & { readonly topic: TypedSource<Value> }): Reader<Typed<Value>>;
  /**
   * Creates a reader, which reads partitions from a given position without joining a group.
   * @example for await (const message of client.reader({ topic: 'orders' })) console.log(message.text());
   */
  reader(options: ReaderOptions): Reader;
  reader(options: Omit<ReaderOptions, 'topic'> & { readonly topic: unknown }): Reader {
    this.#check('reader()', options, READER_OPTIONS);
    return this.#keep(
      new Reader(this.#newConnection, this.#topics, this.#consuming<ReaderOptions>(options, 'topic'), this.#forget),
    );
  }

  /** Creates a reader of a whole topic that stores its offsets in a local file. */
  broadcast(options: BroadcastOptions): Broadcast {
    this.#check('broadcast()', options, BROADCAST_OPTIONS);
    return this.#keep(
      new Broadcast(this.#connection, this.#newConnection, this.#topics, this.#intercepted(options), this.#forget),
    );
  }

  /**
   * Loads the latest value of each key of a compacted topic into memory, and keeps them current. Keys and values are text,
   * unless the topic is typed.
   * @throws CallboardError UNKNOWN_TOPIC, TABLE_FULL, or INVALID_OPTION if the topic is not compacted.
   * @example
   * const prices = await client.table('prices');
   * console.log(prices.get('tea'));
   * prices.watch((price, product) => console.log(product, price));
   */
  async table<Value = string, Key = string>(
    topic: string | TypedTopic<Value, Key>,
    options: TableOptions = {},
  ): Promise<Table<Value, Key>> {
    this.#check('table()', options, TABLE_OPTIONS);
    return Table.open(this.#keep(new Table(this.#connection, topic, this.#intercepted(options), this.#forget)));
  }

  /** Creates a group consumer of typed topics, whose messages have the decoded value as `data`. */
  consumer<Value>(options: WithTypedTopics<ConsumerOptions, Value>): Consumer<Typed<Value>>;
  /**
   * Creates a group consumer. It joins the group when the first message is requested.
   * @example
   * const consumer = client.consumer({ group: 'billing', topics: 'orders', from: 'begin' });
   * await consumer.run(async (message) => charge(message.json()));
   */
  consumer(options: ConsumerOptions): Consumer;
  consumer(options: ConsumerOptions | WithTypedTopics<ConsumerOptions, unknown>): Consumer {
    this.#checkMayConsume();
    this.#check('consumer()', options, CONSUMER_OPTIONS);
    return this.#keep(
      new Consumer(
        this.#newConnection,
        this.#topics,
        this.#consuming<ConsumerOptions>(options, 'topics'),
        this.#forget,
      ),
    );
  }

  /**
   * Yields the committed messages that have a key, message id or time, ordered by partition and offset.
   * @example for await (const message of client.find({ topic: 'orders', key: 'A-17' })) console.log(message.text());
   */
  find(options: FindOptions): AsyncGenerator<ReceivedMessage, void, undefined> {
    this.#check('find()', options, FIND_OPTIONS);
    return find(this.#connection, this.#topics, options);
  }

  /** Sends one request of the native protocol. For tools; applications use the other methods. */
  async call<R extends Request>(request: R, options: CallOptions = {}): Promise<ReplyOf<R['call']>> {
    checkOptions(this.#connection.reporter, 'call()', options, CALL_OPTIONS);
    return this.#connection.call(request, options);
  }

  /** Like {@link call}, for a destructive request. */
  operate<R extends RequestOf<DestructiveCallName>>(
    request: R,
    options: DestructiveOptions,
    keeps = false,
  ): Promise<ReplyOf<R['call']> & { readonly impact: Impact }> {
    return operate(this.#connection, request, options, keeps);
  }

  /** Returns the API for managing users, rights and bans. */
  access(): Access {
    this.#checkOpen();
    return new Access(this.#connection);
  }

  /** Creates a worker of a queue of typed topics, whose messages have the decoded value as `data`. */
  queue<Value>(options: WithTypedTopics<QueueOptions, Value>): QueueConsumer<Typed<Value>>;
  /**
   * Creates a worker of a queue. A message is acknowledged when the handler returns, and retried if it throws.
   * @example await client.queue({ queue: 'work', topics: 'orders' }).run(async (message) => ship(message.json()));
   */
  queue(options: QueueOptions): QueueConsumer;
  queue(options: QueueOptions | WithTypedTopics<QueueOptions, unknown>): QueueConsumer {
    this.#checkMayConsume();
    this.#check('queue()', options, QUEUE_OPTIONS);
    return this.#keep(
      new QueueConsumer(this.#newConnection, this.#consuming<QueueOptions>(options, 'topics'), this.#forget),
    );
  }

  /**
   * Returns a job queue. `Types` maps the name of each kind of job to a function type from its data to its result. Without
   * options, the same name gives the same object.
   * @example
   * const mails = client.jobs<{ welcome: (data: { to: string }) => string }>('mails');
   * const job = await mails.add('welcome', { to: 'ada' }, { attempts: 3 });
   */
  jobs<Types extends JobTypes<Types> = UntypedJobs>(name: string, options?: JobsOptions): Jobs<Types> {
    this.#check('jobs()', options ?? {}, JOBS_OPTIONS);
    const checked = checkName('topic', resultsTopicOf(requiredName('name', name)));
    if (!checked.ok) throw invalidOption(`the name of a job queue is also that of topics: ${checked.fault.message}`);
    const jobs = (options === undefined && this.#jobs.get(name)) || new Jobs(this.#hostJobs(), name, options ?? {});
    if (options === undefined) this.#jobs.set(name, jobs);
    return jobs as unknown as Jobs<Types>;
  }

  /**
   * Returns the keyed actors of the plugin with this name. The type argument is the type of the plugin, or of its state.
   * @example const balance = await client.actors<typeof accounts>('accounts').get('ada').deposit(5);
   */
  actors<Plugin extends ActorTypes = never>(
    name: [Plugin] extends [never] ? never : string,
  ): Actors<Plugin['~actors']['state'], Plugin['~actors']['on'], Plugin['~actors']['key']>;
  actors<State = unknown>(name: string): Actors<State>;
  actors(name: string): Actors {
    this.#checkOpen();
    if (!/^[A-Za-z][\w-]{0,63}$/.test(requiredName('name', name)))
      throw invalidOption(`name must be a plugin's name, not ${JSON.stringify(name)}`);
    const send = async (message: OutgoingMessage): Promise<Sent> => {
      this.#checkOpen();
      this.#actorSender ??= new SharedSender(
        this.#keep(new Producer(this.#connection, this.#topics, { createTopics: false }, this.#forget)),
      );
      const sender = this.#actorSender;
      return interceptSend(this.#interceptors, message, (final) => sender.send(final));
    };
    return new Actors(
      { connection: this.#connection, topics: this.#topics, send, request: this.request.bind(this) },
      name,
    );
  }

  /** Sends to a topic of a queue with a length limit, and rejects with QUEUE_FULL if the queue refuses the message. */
  async enqueue(queue: string, message: OutgoingMessage, options: CallOptions = {}): Promise<Sent> {
    checkOptions(this.#connection.reporter, 'enqueue()', options, ENQUEUE_OPTIONS);
    return interceptSend(
      this.#interceptors,
      message,
      (final) => enqueue(this.#connection, this.#topics, queue, final, options),
      (sent) => ({ sent }),
    );
  }

  /**
   * Makes the broker append the message at every tick, until `admin().repeats.remove`.
   * @example await client.schedule({ topic: 'reports', value: 'daily' }, { name: 'daily', cron: '0 9 * * *', timeZone: 'Europe/Berlin' });
   */
  schedule(message: OutgoingMessage, timing: RepeatOptions): Promise<Repeating>;
  /**
   * Stores a message and appends it to its topic when it is due. That time is its timestamp, unless it has its own.
   * @example const { handle } = await client.schedule({ topic: 'orders', value: 'hi' }, { delayMs: 10_000 });
   */
  schedule(message: OutgoingMessage, due: DueTime): Promise<Scheduled>;
  async schedule(message: OutgoingMessage, due: DueTime | RepeatOptions): Promise<Scheduled | Repeating> {
    if (isRepeat(due))
      return interceptSend(this.#interceptors, message, (final) => repeat(this.#connection, this.#topics, final, due));
    checkOptions(this.#connection.reporter, 'schedule()', due, SCHEDULE_OPTIONS);
    this.#scheduler ??= new ScheduleSender(this.#connection, this.#topics);
    const scheduler = this.#scheduler;
    return interceptSend(this.#interceptors, message, (final) => scheduler.send(withOwnTimestamp(final), due));
  }

  /**
   * Creates a producer of transactional messages, which answers its group's check-backs until it is closed.
   * @example
   * const half = await client.halfMessages({ group: 'shop', check }).prepare({ topic: 'orders', key: order.id });
   * await database.insert(order);
   * await half.commit();
   */
  halfMessages(options: HalfMessageProducerOptions): HalfMessageProducer {
    this.#check('halfMessages()', options, HALF_MESSAGE_OPTIONS);
    return this.#keep(
      new HalfMessageProducer(this.#connection, this.#topics, this.#intercepted(options), this.#forget),
    );
  }

  /** Sends a request and resolves with its reply. Rejects with TIMED_OUT, or RESPONDER_FAILED if the handler threw. */
  async request(message: OutgoingMessage, options: RequestOptions = {}): Promise<ReceivedMessage> {
    this.#check('request()', options, REQUEST_OPTIONS);
    const exchange = this.#exchange();
    return interceptSend(this.#interceptors, message, (final) => exchange.request(final, options));
  }

  /** Answers requests as a worker of a queue, until the client closes or the signal is aborted. */
  async respond(options: RespondOptions, responder: Responder): Promise<void> {
    this.#checkMayConsume();
    this.#check('respond()', options, RESPOND_OPTIONS);
    checkHandler('respond(), after its options,', responder);
    // biome-ignore lint/complexity/noArguments: a declared parameter would let TypeScript accept the mistake.
    if (arguments.length > 2)
      this.#connection.reporter.mistake(
        'respond() arguments',
        () => 'respond() ignores a third argument; put all options into the first',
      );
    const replyTopics = replyTopicsOf(options);
    const exchange = this.#exchange();
    const { failed } = this.#connection.reporter.sink(`responder ${options.queue}`, options.onError);
    const worker = this.queue(pick(options, QUEUE_OPTIONS));
    await worker
      .run((request) => exchange.respond(request, responder, replyTopics, failed), pick(options, QUEUE_RUN_OPTIONS))
      .finally(() => worker.close());
  }

  /**
   * Returns the API for managing topics, groups and offsets.
   * @example await client.admin().createTopic('orders', { partitions: 6, settings: { retentionMs: '3d' } });
   */
  admin(): Admin {
    this.#checkOpen();
    return new Admin(this.#connection, this.#topics);
  }

  /**
   * Closes consumers and workers, flushes producers, then disconnects. Aborting `signal` stops waiting for handlers and
   * for the node; unacknowledged messages then fail and are reported to `onError`.
   */
  close(options: WorkerCloseOptions = {}): Promise<void> {
    const graceMs = graceOf(this.#connection.reporter, options);
    const open = [...this.#open];
    const isInside = open.some(isInCallback);
    this.#closing ??= isInside ? outsideCallback(() => this.#close(graceMs)) : this.#close(graceMs);
    forceOnAbort(options.signal, this.#force, this.#closing);
    if (!isInside) return this.#closing;
    // The full close waits for the calling handler. Give the handler a promise for everything else, with the same errors.
    const forced = { signal: this.#force.signal };
    // Producers stay open for the handlers that are still running.
    const others = open.filter((one) => !(one instanceof TransactionalProducer || one instanceof HalfMessageProducer));
    return Promise.all(others.map((one) => (one instanceof Producer ? one.flush(forced) : one.close(forced)))).then(
      ignore,
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(graceMs: number): Promise<void> {
    const options = { signal: this.#force.signal };
    const closeAll = (closables: readonly Closable[]) => Promise.allSettled(closables.map((one) => one.close(options)));
    const workers = [...this.#open].filter((one) => one instanceof Consumer || one instanceof QueueConsumer);
    // Handlers may send, reply or schedule until their consumers have closed.
    const ends =
      workers.length === 0 ? [] : await Promise.allSettled(workers.map((one) => one.close({ ...options, graceMs })));
    if (this.#adding.size > 0) await abortable(Promise.allSettled(this.#adding), options.signal).catch(ignore);
    this.#jobsEnded.abort();
    const transactional = [...this.#open].filter((one) => one instanceof TransactionalProducer);
    if (transactional.length > 0) ends.push(...(await closeAll(transactional)));
    ends.push(...(await closeAll([...this.#open])));
    ends.push(
      ...(await Promise.allSettled([this.#requestReply?.close(options), this.#scheduler?.flush(options.signal)])),
    );
    this.#monitor?.close();
    this.#connection.close();
    for (const end of ends) if (end.status === 'rejected') throw end.reason;
  }

  #hostJobs(): JobsHost {
    const connection = this.#connection;
    const topics = this.#topics;
    let producer: Producer | undefined;
    const holders: JobsHost['holders'] = new Map();
    this.#jobsHost ??= {
      connection,
      topics,
      interceptors: this.#interceptors,
      closed: this.#jobsEnded.signal,
      checkOpen: () => this.#checkOpen(),
      newConnection: this.#newConnection,
      holders,
      producer: () =>
        (producer ??= this.#keep(
          new Producer(connection, topics, { createTopics: false }, this.#forget, undefined, holders),
        )),
      reader: (options) => new Reader(this.#newConnection, topics, options, ignore),
      worker: (options, hooks) => {
        this.#checkMayConsume();
        return this.#keep(new QueueConsumer(this.#newConnection, this.#intercepted(options), this.#forget, hooks));
      },
      track: (work) => {
        const forget = (): void => void this.#adding.delete(work);
        this.#adding.add(work);
        work.then(forget, forget);
        return work;
      },
    };
    return this.#jobsHost;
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

  /** Replaces typed topics by their names and an interceptor. */
  #consuming<T extends InterceptorOptions>(options: InterceptorOptions, field: 'topic' | 'topics'): T {
    const typed = splitTyped(Reflect.get(options, field));
    const all = this.#intercepted(options);
    if (typed === null) return all as T;
    const interceptors = [typed.interceptor, ...(all.interceptors ?? [])];
    return { ...all, [field]: field === 'topic' ? typed.names[0] : typed.names, interceptors } as unknown as T;
  }

  #check(where: string, options: unknown, rules: OptionRules): void {
    this.#checkOpen();
    if (typeof options !== 'object' && rules !== PRODUCER_OPTIONS && rules !== REQUEST_OPTIONS)
      throw invalidOption(`${where} takes an object with the options ${[...rules.names].join(', ')}`);
    checkOptions(this.#connection.reporter, where, options, rules);
    checkInterceptors(this.#connection.reporter, options ?? {});
  }

  #keep<T extends Closable>(closable: T): T {
    if (this.#open.add(closable).size >= OPEN_WARNING_FROM)
      this.#connection.reporter.mistake(
        'open',
        () =>
          `${OPEN_WARNING_FROM} producers, readers and consumers are open, the latest a ${closable.constructor.name}; each takes memory until it is closed, so create one and reuse it`,
      );
    return closable;
  }

  /** A handler that awaited the `run` of a new consumer would keep `close` waiting forever. */
  #checkMayConsume(): void {
    if (this.#closing !== null) throw new CallboardError('CLOSED', 'the client was closed');
  }

  /** The client stays usable for the callbacks that `close` is waiting for. */
  #checkOpen(): void {
    if (this.#closing !== null && ![...this.#open].some(isInCallback))
      throw new CallboardError('CLOSED', 'the client was closed');
  }
}
