/**
 * One client connection: reads frames, executes requests and writes responses. Enforces limits on in-flight requests,
 * unread responses and idle time. Kind `connection`, key `<shard>.<listener's incarnation>.<n>`, spawned by the
 * listener.
 * Lives on: the shard that accepted it. View: one client.
 */

import type { Actor, ArenaRef, Context, Down, Drain, Timer } from '../../runtime/actor.ts';
import { downFault } from '../../runtime/ask.ts';
import type { DiskError, Socket } from '../../runtime/ports.ts';
import { assert } from '../../src/base/assert.ts';
import { formatHostPort } from '../../src/base/host-port.ts';
import { NumberMap } from '../../src/base/number-map.ts';
import { originOf, type Principal } from '../../src/model/access/access.ts';
import { ClientTraffic } from '../../src/model/activity/client-traffic.ts';
import { HTTP_CLIENT_ID, type UseProtocol } from '../../src/model/activity/use.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import { FRAME_MS_MAX, HELLO_MS_MAX, IDLE_MS_MAX, LOGIN_MS_MAX, WRITE_MS_MAX } from '../../src/model/limits.ts';
import { OUTAGES } from '../../src/model/metadata/health.ts';
import type { ProtocolSession, SessionAction } from '../../src/protocols/session.ts';
import type { ControlRequest, Reply } from '../../src/requests/request.ts';
import { CONNECTION_BYTES } from '../connection-costs.ts';
import { journalAddress } from '../journal/contract.ts';
import type { Continuation } from '../messaging/continuation.ts';
import type { OutOfService } from '../metadata-cache/contract.ts';
import { connectionOrigin } from '../plugins/origin.ts';
import type { Produced } from '../produce/contract.ts';
import { type Done, NO_HOLDS, type RequestServices, refuse } from '../requests/request-context.ts';
import { Requests, type RequestsMessage } from '../requests/requests.ts';
import type { FrameBudget } from './frame-budget.ts';
import { type Frame, type FrameOwner, FrameReader, type FrameReaderMessage, FrameWatch } from './frame-reader.ts';
import { Login, type LoginOwner } from './login.ts';
import { ConnectionProduces, type ProducesOwner } from './produces.ts';
import { ResponseWriter, type Writer } from './response-writer.ts';
import { countRefusals, countUses, useProtocolOf } from './uses.ts';

export type Inbox =
  | FrameReaderMessage
  | RequestsMessage
  | Produced
  | Drain
  | OutOfService
  | Continuation
  | { readonly type: 'retry' }
  | { readonly type: 'written'; readonly error: DiskError | null }
  | { readonly type: 'tick' };

export interface ConnectionInit {
  readonly socket: Socket;
  readonly session: ProtocolSession;
  readonly services: RequestServices;
  readonly frameBudget: FrameBudget;
}

/**
 * How long to wait for the client to close after the final response, so that a reset cannot discard it. Also the write
 * timeout during shutdown.
 */
const LINGER_MS_MAX = 3_000;
/** How long a shutdown waits for requests that get no response. Their partition or shard may never come back. */
const SILENT_MS_MAX = 2_000;
/** Retry interval while the frame budget is exhausted. */
const BUDGET_RETRY_MS = 250;
/** Grace period for in-flight requests after the client disconnects. */
const ORPHANS_MS_MAX = 5_000;
/** Idle check interval. A connection without activity since the last check frees its caches. */
const IDLE_CHECK_MS = 5_000;
/** How long a client that connects to a node out of service may stay, to learn the addresses of the other nodes. */
const REFERRAL_MS = 2_000;
const STOPPING = fault('SHUTTING_DOWN', 'the node is stopping');
const NEVER = Number.POSITIVE_INFINITY;
const TICK: Inbox = { type: 'tick' };

/**
 * `open`: serving. `draining`: completing in-flight requests only. `ending`: writing the final response, then waiting
 * for the client to close. `gone`: disconnected.
 */
type State = 'open' | 'draining' | 'ending' | 'gone';

/** The state of one request frame until its response is queued. */
interface Exchange {
  readonly frameBytes: number;
  /** Pins the frame's buffer. Absent for small frames and once the request has started. */
  arenaRef: ArenaRef | undefined;
  /** Pins the buffers that the response refers to. */
  holds: readonly ArenaRef[];
}

class Connection implements Actor<Inbox>, Writer, LoginOwner, FrameOwner, ProducesOwner {
  readonly #context: Context<Inbox>;
  readonly #socket: Socket;
  readonly #session: ProtocolSession;
  readonly traffic: ClientTraffic;
  readonly #services: RequestServices;
  readonly #login: Login;
  readonly #openedAt: number;
  /** Created lazily and freed when idle, to keep idle connections small. */
  #requests: Requests | null = null;
  /** Created lazily and freed when idle. */
  #produces: ConnectionProduces | null = null;
  /** Frames of a serial protocol that wait for earlier responses. */
  #waiting: Frame[] | null = null;
  readonly #writer: ResponseWriter;
  readonly #reader: FrameReader;
  #state: State = 'open';
  /** Keyed by frame number. Created lazily and freed when idle. */
  #exchanges: NumberMap<Exchange> | null = null;
  #lastFrame = 0;
  /** Pending session actions. Actions triggered synchronously are queued to avoid reentrancy. */
  readonly #actions: SessionAction[] = [];
  #performing = false;
  #retrying = false;
  /** Whether our side of the socket has been closed. */
  #finished = false;
  #timer: Timer | null = null;
  #wakesAt = NEVER;
  /** Time of the next handshake or idle check. All deadlines are in monotonic ms. */
  #idleCheckAt: number;
  #framesSeen = 0;
  /** Whether the last check found the connection idle and freed its caches. */
  #idle = false;
  readonly #frameWatch = new FrameWatch();
  #writeAt = NEVER;
  #isStopping = false;
  #awaitsSilent = true;
  #endAt = NEVER;
  /** End of quota throttling; no frames are read before it. */
  #muteEndsAt = NEVER;
  /** Whether the latest produce request expected no response. */
  #lacksAcks = false;

  constructor(context: Context<Inbox>, { socket, session, services, frameBudget }: ConnectionInit) {
    this.#context = context;
    this.#socket = socket;
    this.#session = session;
    this.#writer = new ResponseWriter(this);
    this.#services = services;
    this.traffic = new ClientTraffic(services.activity);
    this.#login = new Login(context, services.security, originOf(socket), this);
    session.useAccess?.(this.#login);
    this.#openedAt = context.now();
    this.#idleCheckAt = context.monotonic() + HELLO_MS_MAX;
    this.#reader = new FrameReader(context, socket, session, frameBudget, this.#writer, this);
    context.network.attach(socket, this.#reader);
    const outage = services.metadata.outage;
    if (outage && session.leavesOnOutage) context.after(REFERRAL_MS, { type: 'outOfService', outage });
    this.#arm();
  }

  receive(message: Inbox): void {
    if (this.throttle?.counted) this.#receiveTimed(message);
    else this.#receive(message);
  }

  /** A client that waits for each produce response gets it without a turn. Several responses share the write of a turn. */
  takeCall(message: Inbox): boolean {
    const produces = this.#produces;
    if (message.type !== 'produced' || produces?.inFlight !== 1 || this.throttle !== null) {
      this.receive(message);
      return true;
    }
    produces.produced(message);
    produces.respond();
    if (produces.inFlight > 0) return true;
    return this.#state !== 'open' || this.#waiting !== null || this.#writer.bytes > 0 || this.#reader.isHeldUp;
  }

  #receiveTimed(message: Inbox): void {
    this.#requests?.timed(() => this.#receive(message));
  }

  #receive(message: Inbox): void {
    switch (message.type) {
      case 'frame':
        this.#frame(message);
        break;
      case 'produced':
        this.#produces?.produced(message);
        break;
      case 'down':
        if (message.address.name.startsWith('produce/')) this.#stageDown(message);
        else this.#requests?.receive(message);
        break;
      case 'broken':
        this.#endWithError(message.fault, this.#session.refuse(Uint8Array.from(message.head), message.fault));
        break;
      case 'unfinished':
        this.#frameWatch.begin(this.#reader, this.#context.monotonic());
        break;
      case 'starved':
        if (message.of === 'memory') this.#forceFlush();
        else this.#scheduleBudgetRetry();
        break;
      case 'retry':
        this.#retrying = false;
        this.#reader.allocatable();
        break;
      case 'budgetAvailable':
      case 'allocatable':
        this.#reader.allocatable();
        break;
      case 'closed':
        this.#clientGone();
        break;
      case 'written':
        this.#written(message.error);
        break;
      case 'resume':
        message.run();
        break;
      case 'tick':
        this.#tick();
        break;
      case 'drain':
        this.#drain();
        break;
      case 'outOfService':
        // Native clients learn of the outage from `routes`, and operators need their connections most now.
        if (this.#session.leavesOnOutage && this.#services.metadata.outage)
          this.disconnect(fault('UNAVAILABLE', `the node is out of service: ${OUTAGES[message.outage]}`));
        break;
      default:
        this.#requests?.receive(message);
    }
  }

  /** Flushes responses, advances shutdown and resumes reading. */
  afterTurn(): void {
    this.#produces?.respond();
    if (this.#waiting !== null) this.#startWaitingTimed(this.#waiting);
    if (this.#owesStopNotice && this.#isFinished) {
      this.#writer.send(this.#session.refuse(new Uint8Array(), STOPPING), NO_HOLDS);
      this.#state = 'ending';
    }
    if (this.#writer.tryFlush(this.#socket)) this.#written(null);
    this.#writer.flush();
    if (this.#state === 'gone') {
      if (this.#isFinished && !this.#writer.writing) this.#context.stop();
    } else if (this.#state !== 'open') this.#finish();
    this.#reader.resume();
    this.#arm();
  }

  /** Returns the frame and heap budgets when the actor stops or crashes. */
  stopped(): void {
    this.#reader.end();
    this.#requests?.end();
    this.#services.heapBudget.noteConnection(-CONNECTION_BYTES);
  }

  get #inFlight(): number {
    return this.#reader.inFlight;
  }

  get #isFinished(): boolean {
    return this.#inFlight === (this.#awaitsSilent ? 0 : (this.#produces?.silent ?? 0));
  }

  get #owesStopNotice(): boolean {
    return this.#state === 'draining' && this.#session.takesStopNotice === true;
  }

  inspect(): unknown {
    const httpCaller = this.#session.client === HTTP_CLIENT_ID && this.#login.restrictedPrincipal?.address;
    const isRelayed = httpCaller && httpCaller !== originOf(this.#socket).address;
    return {
      protocol: this.#services.meter?.protocol,
      openedAt: this.#openedAt,
      remote: isRelayed ? formatHostPort(httpCaller, 0) : this.#socket.remote,
      client: this.#session.client,
      ...(this.#login.enabled ? { user: this.#login.user } : {}),
      state: this.#state,
      inFlight: this.#inFlight,
      unsentBytes: this.#writer.bytes,
    };
  }

  // ---- requests and responses

  /** Forces a flush to free the memory pinned by journaled batches. There may be no producer to notice the shortage. */
  #forceFlush(): void {
    this.#context.send(journalAddress(this.#context.node, this.#context.shard), { type: 'hurry' });
  }

  /** The budget notifies its waiters, but only a new request makes it evict slow senders. */
  #scheduleBudgetRetry(): void {
    if (this.#retrying) return;
    this.#retrying = true;
    this.#context.after(BUDGET_RETRY_MS, { type: 'retry' });
  }

  /** Runs in the socket's callback. A produce request that nothing precedes needs no turn of this actor to start. */
  startsAtOnce(bytes: Uint8Array, arenaRef: ArenaRef | undefined): boolean {
    const started = (this.#produces?.inFlight ?? 0) + (this.#session.isSerial ? 0 : (this.#exchanges?.size ?? 0));
    if (this.#reader.inFlight > started || !this.#session.isProduce(bytes) || this.throttle?.counted) return false;
    this.#produce(bytes, arenaRef);
    return true;
  }

  #frame(frame: Frame): void {
    if (this.#state === 'gone') this.#drop(frame);
    else if (this.#waiting !== null) this.#waiting.push(frame);
    else if (!this.#start(frame)) this.#waiting = [frame];
  }

  #startWaitingTimed(waiting: Frame[]): void {
    if (this.throttle?.counted) this.#requests?.timed(() => this.#startWaiting(waiting));
    else this.#startWaiting(waiting);
  }

  #startWaiting(waiting: Frame[]): void {
    while (waiting[0] !== undefined && this.#start(waiting[0])) waiting.shift();
    if (waiting.length === 0) this.#waiting = null;
  }

  /** Returns false if the frame must wait for earlier responses. */
  #start(frame: Frame): boolean {
    const { bytes, arenaRef } = frame;
    const { isSerial } = this.#session;
    if (this.#state === 'ending' || this.#owesStopNotice) this.#drop(frame);
    else if (isSerial && this.#exchanges?.size) return false;
    else if (this.#session.isProduce(bytes)) this.#produce(bytes, arenaRef);
    else if (isSerial && this.#produces?.inFlight) return false;
    else {
      const number = ++this.#lastFrame;
      this.#exchanges ??= new NumberMap();
      this.#exchanges.set(number, { frameBytes: bytes.length, arenaRef, holds: NO_HOLDS });
      this.#performAll(this.#session.take(bytes, number, this.throttle?.counted === true));
    }
    return true;
  }

  #drop({ bytes, arenaRef }: Frame): void {
    arenaRef?.release();
    this.#reader.finished(bytes.length);
  }

  #performAll(actions: readonly SessionAction[]): void {
    for (const action of actions) this.#actions.push(action);
    if (this.#performing) return;
    this.#performing = true;
    for (let next = 0; next < this.#actions.length; next++) this.#perform(this.#actions[next] as SessionAction);
    this.#actions.length = 0;
    this.#performing = false;
  }

  #perform(action: SessionAction): void {
    const exchange = this.#exchanges?.get(action.frame);
    assert(exchange !== undefined, 'action for a frame that already has a response');
    if (action.type === 'ask') {
      this.#dispatch(exchange, action);
      return;
    }
    this.#exchanges?.take(action.frame);
    // Many clients stay idle for a long time after the handshake.
    if (this.#requests === null && this.#exchanges?.size === 0) this.#exchanges = null;
    exchange.arenaRef?.release();
    this.#reader.finished(exchange.frameBytes);
    if (action.type === 'end') this.#endWithError(action.fault, action.views);
    else if (action.views.length > 0) this.#writer.send(action.views, exchange.holds);
    else assert(exchange.holds.length === 0, 'an empty response must not hold buffers');
    if (!this.#session.reportsThrottle) this.throttle?.settle();
  }

  #dispatch(exchange: Exchange, { frame, ask, request }: SessionAction & { readonly type: 'ask' }): void {
    assert(request.call !== 'produce', 'a produce request must go to the produce stage');
    const { call } = request;
    // A refusal may end the login.
    const sender = this.#login.user;
    const startedAt = this.#context.monotonic();
    this.#services.meter?.started(this.traffic, request);
    const reply = (reply: Reply | null, holds: readonly ArenaRef[]): void => {
      this.#services.meter?.completed(call, reply, this.#context.monotonic() - startedAt, this.traffic);
      const { activity } = this.#services;
      const { user } = this.#login;
      if (activity && reply && user !== undefined) countUses(activity, user, this.protocol, request, reply);
      else if (activity && reply) countRefusals(activity, sender, this.protocol, request, reply);
      if (reply?.call === 'refused') this.#context.count('requests_refused', 1);
      if (holds.length > 0) exchange.holds = exchange.holds.length === 0 ? holds : [...exchange.holds, ...holds];
      this.#performAll(this.#session.reply(frame, ask, reply));
    };
    exchange.arenaRef?.release();
    exchange.arenaRef = undefined;
    if (this.#state === 'draining') {
      refuse(reply, STOPPING);
      return;
    }
    if (call !== 'throttle') this.#context.count('requests', 1);
    this.#login.start(request, reply);
  }

  admit(principal: Principal): Fault | null {
    return this.#services.connectionShares?.admit(this.#context.self, principal) ?? null;
  }

  ask(request: ControlRequest, done: Done): void {
    if (this.#state === 'open') this.#login.start(request, done);
    else refuse(done, STOPPING);
  }

  execute(request: ControlRequest, done: Done): void {
    this.#requests ??= this.#makeRequests();
    this.#requests.start(request, done);
  }

  #produce(bytes: Uint8Array, arenaRef: ArenaRef | undefined): void {
    const call = this.#session.produce(bytes);
    this.#lacksAcks = call.request?.acks === 'none';
    const producer = call.request === null ? undefined : this.#login.producer();
    this.#produces ??= new ConnectionProduces(this.#context, this.#session, this.#services, this);
    if (this.#state === 'draining') this.#produces.refuse(call, bytes.length, arenaRef, STOPPING, false);
    else if (producer && 'code' in producer) {
      this.#services.activity?.refused(this.#login.user, this.protocol, '', producer);
      this.#produces.refuse(call, bytes.length, arenaRef, producer, true);
    } else this.#produces.submit(call, bytes.length, arenaRef, producer);
  }

  /** The outcome of the requests that the stage had is unknown, as it is for a client whose connection closes. */
  #stageDown(message: Down): void {
    this.#produces?.respond();
    if (this.#produces?.inFlight) this.disconnect(downFault(message));
    this.#produces?.close();
    this.#produces = null;
  }

  get protocol(): UseProtocol {
    return useProtocolOf(this.#services.meter?.protocol, this.#session.client);
  }

  get origin(): RecordOrigin {
    // The admin API's connections are local, but their logins have the caller's address.
    const address = this.#login.restrictedPrincipal?.address;
    const origin = connectionOrigin(
      this.#services.meter?.protocol,
      this.#login.user,
      this.#session.client,
      this.#socket.remote,
    );
    return address === undefined ? origin : { ...origin, address };
  }

  get throttle(): Requests | null {
    if (this.#services.metadata.quotas.isEmpty) return null;
    this.#requests ??= this.#makeRequests();
    return this.#requests;
  }

  finished(frameBytes: number): void {
    this.#reader.finished(frameBytes);
  }

  respond(views: readonly Uint8Array[]): void {
    if (this.#state !== 'ending') this.#writer.sendTransient(this.#socket, views);
  }

  disconnect(reason: Fault): void {
    this.#endWithError(reason, []);
  }

  #makeRequests(): Requests {
    return new Requests(this.#context, this.#services, {
      host: this.#socket.remote.replace(/:\d+$/, ''),
      openedAt: this.#openedAt,
      redirects: this.#session.redirects === true,
      user: () => this.#login.user,
      principal: () => this.#login.restrictedPrincipal,
      allowance: () => {
        const principal = this.#login.restrictedPrincipal;
        return principal && this.#services.security.allowance(principal);
      },
      denyRead: (topic) => this.#login.denyRead(topic),
      askSecurity: (request, done) => this.#login.askSecurity(request, done),
      polls: (topic) => {
        const { user } = this.#login;
        if (user !== undefined && this.protocol !== 'http')
          this.#services.activity?.consumed(user, this.protocol, topic, '');
      },
      client: () => this.#session.client,
      origin: () => this.origin,
      unsentBytes: () => this.#writer.bytes,
      pausesWhileOverdrawn: () => this.#state === 'open' && this.#lacksAcks,
      mute: (ms) => this.#mute(ms),
    });
  }

  /** Starts a socket write and its timeout. */
  write(views: readonly Uint8Array[]): void {
    this.#writeAt = Math.min(
      this.#writeAt,
      this.#context.monotonic() + (this.#isStopping ? LINGER_MS_MAX : WRITE_MS_MAX),
    );
    this.#context.network.write(this.#socket, views, (error) => ({ type: 'written', error }));
    this.#writer.hasAdvanced(this.#socket);
  }

  #written(error: DiskError | null): void {
    if (error !== null) this.#writer.close();
    this.#writer.written();
    if (!this.#isStopping || this.#writer.bytes === 0) this.#writeAt = NEVER;
    this.#requests?.written();
  }

  // ---- closing

  /** Stops reading after a fatal error and sends a final error response before closing. */
  #endWithError(why: Fault, views: readonly Uint8Array[]): void {
    if (this.#state === 'ending' || this.#state === 'gone') return;
    // Clients beyond the connection limit keep retrying, and the listener counts them.
    this.#context.log[why.code === 'OVERLOADED' && !this.#session.established ? 'debug' : 'info'](
      { remote: this.#socket.remote, code: why.code, reason: why.message },
      'closing the connection after an error',
    );
    this.#requests?.cancelLongPolls();
    this.#writer.send(views, []);
    this.#state = 'ending';
    this.#reader.end();
  }

  #drain(): void {
    // All remaining writes share one short timeout, so that a slow client cannot use up the shutdown time that storage
    // needs.
    this.#isStopping = true;
    this.#context.after(SILENT_MS_MAX, () => {
      this.#awaitsSilent = false;
    });
    if (this.#writer.writing) this.#writeAt = Math.min(this.#writeAt, this.#context.monotonic() + LINGER_MS_MAX);
    if (this.#state !== 'open') return;
    this.#state = 'draining';
    this.#requests?.cancelLongPolls();
    this.#reader.end();
  }

  #clientGone(): void {
    if (this.#state === 'gone') return;
    this.#state = 'gone';
    this.#writer.close();
    this.#requests?.cancelLongPolls();
    this.#endAt = this.#context.monotonic() + ORPHANS_MS_MAX;
  }

  #close(reason: string): void {
    this.#context.log.info({ remote: this.#socket.remote, reason }, 'connection closed');
    this.#socket.destroy();
    this.#clientGone();
  }

  /** Half-closes the socket once all responses are written. */
  #finish(): void {
    const answered = this.#state === 'ending' || this.#isFinished;
    if (this.#finished || !answered || this.#writer.bytes > 0 || this.#writer.writing) return;
    this.#finished = true;
    this.#writer.close();
    this.#state = 'ending';
    this.#socket.end();
    this.#endAt = this.#context.monotonic() + LINGER_MS_MAX;
  }

  // ---- timeouts

  /** Throttles a client that exceeded its quota by not reading from its socket. */
  #mute(ms: number): void {
    const endsAt = this.#context.monotonic() + ms;
    if (this.#muteEndsAt === NEVER || endsAt > this.#muteEndsAt) this.#muteEndsAt = endsAt;
    this.#reader.muted = true;
  }

  #tick(): void {
    const now = this.#context.monotonic();
    if (now >= this.#muteEndsAt) {
      this.#muteEndsAt = NEVER;
      this.#reader.muted = false;
    }
    this.#timer?.cancel();
    this.#wakesAt = NEVER;
    if (now >= this.#endAt) {
      this.#socket.destroy();
      this.#context.stop();
    } else if (this.#state !== 'gone') this.#checkClient(now);
  }

  #checkClient(now: number): void {
    if (now >= this.#writeAt && !this.#isStopping && this.#writer.hasAdvanced(this.#socket))
      this.#writeAt = now + WRITE_MS_MAX;
    if (now >= this.#writeAt) this.#close('the client is not reading its responses');
    else if (this.#frameWatch.isLate(this.#reader, now)) this.#close(`a frame has stalled for ${FRAME_MS_MAX} ms`);
    else if (now >= this.#idleCheckAt) this.#checkIdle(now);
    if (this.#frameWatch.hasAdvanced && this.#state === 'open' && this.#writer.bytes === 0)
      this.#writer.send(this.#session.progressNotice?.() ?? [], NO_HOLDS);
  }

  /** An idle connection first frees its caches, and is closed if it stays idle. */
  #checkIdle(now: number): void {
    const { framesTaken } = this.#reader;
    const isTransferring = this.#reader.awaitsClient || this.#writer.writing;
    const isBusy = this.#inFlight > 0 || isTransferring || framesTaken !== this.#framesSeen;
    this.#framesSeen = framesTaken;
    const mayWait = this.#session.lacksGreeting && !this.#login.enabled;
    const isVerifying = this.#login.isVerifying && this.#context.now() - this.#openedAt < LOGIN_MS_MAX;
    if (isVerifying) this.#idleCheckAt = now + HELLO_MS_MAX;
    else if (!this.#session.established && !mayWait) this.#close(`no hello within ${HELLO_MS_MAX} ms`);
    else if (this.#login.rejection) this.#close(this.#login.rejection.message);
    else if (!isBusy && this.#idle) this.#close(`no request for ${IDLE_MS_MAX} ms`);
    else {
      this.#idle = !isBusy;
      this.#idleCheckAt = now + (isBusy ? IDLE_CHECK_MS : IDLE_MS_MAX - IDLE_CHECK_MS);
      if (!isBusy) this.#freeCaches();
    }
  }

  #freeCaches(): void {
    this.#exchanges = null;
    this.#session.rest();
    this.#produces?.close();
    this.#produces = null;
    if (this.#requests?.idle !== true) return;
    this.#requests.end();
    this.#context.asks.rest();
    this.#requests = null;
  }

  /** Sets a single timer for the earliest deadline. */
  #arm(): void {
    const next = Math.min(this.#idleCheckAt, this.#frameWatch.at, this.#writeAt, this.#endAt, this.#muteEndsAt);
    if (next >= this.#wakesAt) return;
    this.#timer?.cancel();
    this.#wakesAt = next;
    // Round up: a tiny fraction may not advance the clock, and the timer would then fire early forever.
    const waitMs = Math.max(1, Math.ceil(next - this.#context.monotonic()));
    this.#timer = this.#context.after(waitMs, TICK);
  }
}

export function makeConnection(context: Context<Inbox>, _key: string, init: ConnectionInit): Actor<Inbox> {
  return new Connection(context, init);
}
