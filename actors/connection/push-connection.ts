/**
 * The connection actor of protocols in which the server also sends unprompted. It owns the socket, the timeouts and the
 * request layer; a {@link PushHandler} supplies the protocol.
 * Lives on: the shard that accepted it. View: one client.
 */

import type { Actor, Address, ArenaRef, Context, Drain, Message, Timer } from '../../runtime/actor.ts';
import type { DiskError, Socket } from '../../runtime/ports.ts';
import type { Allowance, Principal } from '../../src/model/access/access.ts';
import { ClientTraffic } from '../../src/model/activity/client-traffic.ts';
import { findApp } from '../../src/model/budgets/app.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import type { Fault } from '../../src/model/faults.ts';
import {
  FRAME_MS_MAX,
  HELLO_MS_MAX,
  IDLE_MS_MAX,
  KIB,
  LOGIN_MS_MAX,
  MIB,
  WRITE_MS_MAX,
} from '../../src/model/limits.ts';
import type { NewMessage } from '../../src/model/message.ts';
import { OUTAGES } from '../../src/model/metadata/health.ts';
import type { ControlRequest } from '../../src/requests/request.ts';
import type { BatcherResponse } from '../batcher/contract.ts';
import { CONNECTION_BYTES } from '../connection-costs.ts';
import { Pacer } from '../messaging/pacer.ts';
import type { OutOfService } from '../metadata-cache/contract.ts';
import { connectionOrigin } from '../plugins/origin.ts';
import type { ClientQuotas } from '../requests/quotas.ts';
import { type Done, NO_HOLDS, type RequestContext, type RequestServices } from '../requests/request-context.ts';
import { Requests, type RequestsMessage } from '../requests/requests.ts';
import type { FrameBudget } from './frame-budget.ts';
import { type BatcherWritable, type PublishReceiver, PushPublishes } from './push-publishes.ts';
import { type Framing, PushReader } from './push-reader.ts';
import { ResponseWriter, type Writer } from './response-writer.ts';

/** Why the connection asks its handler to close. */
export type Interruption = 'idle' | 'shutdown';

export interface PushHandler extends Framing {
  /** The client id, for quotas and logs. */
  readonly client: string;
  readonly user?: string | undefined;
  /** Whether the actor must outlive its socket to finish some work, for at most {@link FINISH_MS_MAX}. */
  readonly busy: boolean;
  /** That work waits for consumers or a coordinator, which may never come, so it gets only {@link LINGER_MS_MAX}. */
  readonly isBlocked?: boolean;
  /** It has taken frames that it has yet to execute, so the client's close must wait. */
  readonly holdsFrames?: boolean;
  /** Handles a timer or another actor's message. Returning false passes it on to the request layer. */
  receive(message: Message, from: Address): boolean;
  /** Called once per turn before output is flushed. A turn follows every write of {@link BACKLOG_BYTES} or more. */
  afterTurn(): void;
  /** The last chance to send; the connection ends after this call. */
  interrupted(why: Interruption, reason: string): void;
  /** Called once, after the last frame, whichever side closed. */
  closed(reason: string): void;
  /** Frees shared resources after a stop or a crash. */
  stopped?(): void;
  inspect?(inDetail?: boolean): object;
  /** See `Actor.checkInvariants`. */
  checkInvariants?(): void;
}

/** What a listener needs from a push protocol. */
export interface PushProtocol {
  createHandler(connection: PushConnection): PushHandler;
  /** The protocol has no greeting, so a client may connect ahead of use unless it must log in. */
  readonly lacksGreeting?: boolean;
  /**
   * Its clients ask for their messages, as Kafka's do, so each read is charged and every client's quotas apply. Otherwise
   * only apps have quotas, and all output counts as fetched.
   */
  readonly isPulled?: boolean;
  /** Returning false refuses a new connection. */
  admits?(monotonic: number): boolean;
}

export interface PushConnectionInit {
  readonly socket: Socket;
  readonly protocol: PushProtocol;
  readonly services: RequestServices;
  readonly frameBudget: FrameBudget;
}

type Inbox =
  | RequestsMessage
  | BatcherResponse
  | BatcherWritable
  | Drain
  | OutOfService
  | { readonly type: 'written'; readonly error: DiskError | null }
  | { readonly type: 'tick' };

/** Time for the final write and the client's close. */
const LINGER_MS_MAX = 3_000;
/** Further time in which a node that stays up finishes what it has read, although the disk pauses. */
const FINISH_MS_MAX = 60_000;
const BUDGET_RETRY_MS = 250;
/** Input is not parsed while this much output is waiting, so that a client that never reads cannot grow it. */
const UNSENT_BYTES_MAX = 2 * MIB;
/** A handler may hold back output once this much is unsent, so it gets a turn when that has been written. */
const BACKLOG_BYTES = 16 * KIB;
/** Output is charged in steps of at most this size, so that acknowledgements and small deliveries cost no report each. */
const CHARGED_BYTES_MAX = 64 * KIB;
const WINDOW_BYTES_MIN = 4 * KIB;
/** An app's login waits for its produce quota for at most this long, which is below the connect timeouts of stock clients. */
const LOGIN_DELAY_MS_MAX = 5_000;
const NEVER = Number.POSITIVE_INFINITY;
const TICK: Inbox = { type: 'tick' };

const isSmall = (views: readonly Uint8Array[]): views is readonly [Uint8Array] =>
  views.length === 1 && (views[0] as Uint8Array).length < BACKLOG_BYTES;

export class PushConnection implements Actor<Inbox>, Writer {
  readonly context: Context;
  readonly socket: Socket;
  readonly services: RequestServices;
  readonly openedAt: number;
  readonly #handler: PushHandler;
  readonly #reader: PushReader;
  readonly #writer = new ResponseWriter(this);
  /** The turn's only output so far, if it is one small view. It bypasses the writer's queue. */
  #lone: readonly [Uint8Array] | null = null;
  #requests: Requests | null = null;
  #publishes: PushPublishes | null = null;
  /** `ending`: writing the remaining output. `ended`: our side of the socket is closed. */
  #state: 'open' | 'ending' | 'ended' = 'open';
  #isClientDone = false;
  #timer: Timer | null = null;
  /** Null until the handshake is complete. All times below are monotonic ms. */
  #idleMs: number | null = null;
  #idleAt: number;
  #wakesAt = NEVER;
  #frameAt = NEVER;
  #writeAt = NEVER;
  #endAt = NEVER;
  #finishAt = NEVER;
  #mutedUntil = 0;
  #advancesSeen = 0;
  readonly #loginEndsAt: number;
  #wasWaiting = false;
  readonly #isPulled: boolean;
  #pacer: Pacer | null = null;
  /** Output that has not been charged, and the amount at which the fetch quota is next looked at. */
  #outputBytes = 0;
  #chargeAt = NEVER;
  /** One second's worth of the fetch quota on this node. */
  #windowBytesMax = NEVER;
  #hasPublished = false;
  /** No output is written while this many waits for the produce quota are in progress. */
  #outputHolds = 0;
  readonly traffic: ClientTraffic;
  /** The handler adds the size of each message from its client. It is charged at the end of the turn. */
  publishedBytes = 0;
  /** The user against whose share the connection and its memory count. Set by {@link PushConnection.admit}. */
  allowance: Allowance | undefined = undefined;

  constructor(context: Context, { socket, protocol, services, frameBudget }: PushConnectionInit) {
    this.context = context;
    this.socket = socket;
    this.services = services;
    this.traffic = new ClientTraffic(services.activity);
    this.openedAt = context.now();
    this.#isPulled = protocol.isPulled === true;
    this.#idleAt = context.monotonic() + HELLO_MS_MAX;
    this.#loginEndsAt = context.monotonic() + LOGIN_MS_MAX;
    if (protocol.lacksGreeting && !services.security.enabled) this.established(IDLE_MS_MAX);
    this.#reader = new PushReader(socket, frameBudget, () => context.wake());
    this.#handler = protocol.createHandler(this);
    context.network.attach(socket, this.#reader);
    this.#arm(context.monotonic());
  }

  // ---- for the handler

  get open(): boolean {
    return this.#state === 'open';
  }

  /** True if received bytes wait to be parsed. */
  get hasInput(): boolean {
    return this.#reader.hasInput;
  }

  /** Bytes that the operating system has not accepted yet. A handler stops pushing while this is high. */
  get unsentBytes(): number {
    return this.#writer.bytes + (this.#lone?.[0].length ?? 0);
  }

  /** Call after a login. Returns a fault if the user has no room for the connection, which must then close. */
  admit(principal: Principal): Fault | null {
    this.allowance = this.services.security.allowance(principal);
    return this.services.connectionShares?.admit(this.context.self, principal) ?? null;
  }

  /** Ends the handshake timeout. The client must now send a frame every `idleMs`, which may be infinite. */
  established(idleMs: number): void {
    const isLogin = this.#idleMs === null;
    this.#idleMs = idleMs;
    this.#idleAt = this.context.monotonic() + idleMs;
    if (this.#isPulled) return;
    this.#chargeAt = 0;
    // This is all that slows a client that connects for each message and asks for no acknowledgement.
    if (isLogin && this.#hasQuotas) this.quotas.awaitWriteDebt(LOGIN_DELAY_MS_MAX, this.#holdOutput());
  }

  /** Returns the function that ends the hold. A connection that is closing writes its output regardless. */
  #holdOutput(): () => void {
    this.#outputHolds++;
    return () => {
      this.#outputHolds--;
      this.context.wake();
    };
  }

  /** Whether deliveries must wait for the fetch quota. A turn follows when that ends. */
  get isPaced(): boolean {
    return this.#pacer?.isWaiting(this.#handler.user) === true;
  }

  /**
   * Flow control for deliveries, which a coordinator sends within a window of `windowBytes`. Returns how many of the
   * `unreported` bytes that it has sent it may send again. A negative number shrinks its window to suit the fetch quota.
   * @param isReporting a report is sent anyway, so a small number is worth returning.
   */
  refill(windowBytes: number, unreported: number, isReporting: boolean): number {
    const allowed = Math.min(windowBytes, this.#windowBytesMax);
    const due = unreported - (windowBytes - allowed);
    if (!this.open || (due > 0 && (this.isPaced || this.unsentBytes >= windowBytes / 2))) return 0;
    return isReporting || due < 0 || due >= allowed / 4 ? due : 0;
  }

  /** Queues output for the end of the turn. `holds` are released once it is written. */
  send(views: readonly Uint8Array[], holds: readonly ArenaRef[] = NO_HOLDS): void {
    for (const { length } of views) this.#outputBytes += length;
    if (!this.open || views.length === 0) for (const hold of holds) hold.release();
    else if (this.unsentBytes === 0 && holds.length === 0 && isSmall(views) && this.socket.tryWrite !== undefined)
      this.#lone = views;
    else {
      if (this.#lone !== null) this.#writer.send(this.#lone, NO_HOLDS);
      this.#lone = null;
      this.#writer.send(views, holds);
    }
  }

  /** Stores messages through the shard's batcher. Those for one partition keep the order of the calls. */
  publish(messages: readonly NewMessage[], receiver: PublishReceiver): void {
    this.context.count('requests', 1);
    this.#publishes ??= new PushPublishes(this.context, this.services.meter);
    const origin = this.services.plugins?.mayIntercept ? this.origin() : undefined;
    this.#publishes.start(messages, receiver, this.context.monotonic(), origin);
  }

  /** The client, as interceptors see it. */
  origin(user = this.#handler.user): RecordOrigin {
    return connectionOrigin(this.services.meter?.protocol, user, this.#handler.client, this.socket.remote);
  }

  /** Executes a request of the protocol-independent layer. `done` may be called synchronously. */
  request(request: ControlRequest, done: Done): void {
    this.context.count('requests', 1);
    const startedAt = this.context.monotonic();
    this.services.meter?.started(this.traffic, request);
    this.#requestLayer().start(request, (reply, holds) => {
      this.services.meter?.completed(request.call, reply, this.context.monotonic() - startedAt, this.traffic);
      done(reply, holds);
    });
  }

  /** For handlers that use the topic cache, or ask other actors themselves. */
  get requestContext(): RequestContext {
    return this.#requestLayer().context;
  }

  get quotas(): ClientQuotas {
    return this.#requestLayer().quotas;
  }

  #requestLayer(): Requests {
    this.#requests ??= new Requests(this.context, this.services, {
      host: this.socket.remote.replace(/:\d+$/, ''),
      openedAt: this.openedAt,
      client: () => this.#handler.client,
      user: () => this.#handler.user,
      allowance: () => this.allowance,
      // What a client has sent before it left is dropped if it makes no progress.
      pausesWhileOverdrawn: () => this.#reader.closeReason === null,
      origin: () => this.origin(),
      unsentBytes: () => this.unsentBytes,
      mute: (ms) => this.mute(ms),
    });
    return this.#requests;
  }

  /** Stops parsing input for `ms`, from the next turn on. */
  mute(ms: number): void {
    this.#mutedUntil = Math.max(this.#mutedUntil, this.context.monotonic() + ms);
  }

  /**
   * Discards further input, writes the queued output and closes.
   * @param isClientDone the protocol forbids the client to send anything more.
   */
  end(reason: string, isClientDone = false): void {
    if (!this.open) return;
    this.#isClientDone = isClientDone;
    this.#state = 'ending';
    this.#endAt = this.context.monotonic() + LINGER_MS_MAX;
    this.#finishAt = this.#endAt + FINISH_MS_MAX;
    this.#reader.end();
    this.#requests?.cancelLongPolls();
    this.#handler.closed(reason);
  }

  // ---- for the runtime

  receive(message: Inbox, from: Address): void {
    switch (message.type) {
      case 'resume':
        message.run();
        break;
      case 'published':
        this.#publishes?.answered(message);
        break;
      case 'batcherWritable':
        this.#publishes?.send();
        break;
      case 'down':
        this.#publishes?.down(message);
        this.#pass(message, from);
        break;
      case 'written':
        if (message.error !== null) this.#writer.close();
        this.#writer.written();
        this.#writeAt = NEVER;
        this.#requests?.written();
        break;
      case 'tick':
        this.#timer?.cancel();
        this.#wakesAt = NEVER;
        this.#publishes?.tick(this.context.monotonic());
        break;
      case 'drain':
        this.#interrupt('shutdown', 'the node is stopping');
        break;
      case 'outOfService':
        this.#interrupt('shutdown', `the node is out of service: ${OUTAGES[message.outage]}`);
        break;
      default:
        this.#pass(message, from);
    }
  }

  #pass(message: Message, from: Address): void {
    if (!this.#handler.receive(message, from)) this.#requests?.receive(message as RequestsMessage);
  }

  afterTurn(): void {
    const now = this.context.monotonic();
    if (this.open) this.#read(now);
    const wasPaused = this.#handler.paused;
    this.#handler.afterTurn();
    if (this.publishedBytes > 0) this.#chargePublished();
    if (this.#outputBytes >= this.#chargeAt) this.#chargeOutput();
    const isCloseDue =
      this.open && this.#reader.closeReason !== null && !this.#reader.hasInput && !this.#handler.holdsFrames;
    if ((wasPaused && !this.#handler.paused) || isCloseDue) this.context.wake();
    if (this.#outputHolds === 0 || !this.open) {
      if (this.#lone !== null) this.#writer.sendTransient(this.socket, this.#lone);
      if (this.#writer.bytes > 0) this.#flush();
    } else if (this.#lone !== null) this.#writer.send(this.#lone, NO_HOLDS);
    this.#lone = null;
    if (this.open || !this.#finish(now)) this.#arm(now);
  }

  checkInvariants(): void {
    this.#handler.checkInvariants?.();
  }

  /** The quotas of other users and the default quotas have never covered MQTT and AMQP. */
  get #hasQuotas(): boolean {
    const { quotas, documents } = this.services.metadata;
    return !quotas.isEmpty && (this.#isPulled || findApp(documents, this.#handler.user ?? '') !== undefined);
  }

  #chargePublished(): void {
    if (this.#hasQuotas) {
      this.quotas.chargeWritten(this.publishedBytes, this.#hasPublished ? () => undefined : this.#holdOutput());
      this.#hasPublished = true;
    }
    this.publishedBytes = 0;
  }

  #chargeOutput(): void {
    const { quotas, quotaShares } = this.services.metadata;
    const { user = '' } = this.#handler;
    const rate = this.#hasQuotas ? quotas.rateOfUser(user, 'fetch') : undefined;
    this.#windowBytesMax = Math.max(WINDOW_BYTES_MIN, Math.ceil((rate ?? NEVER) / quotaShares));
    this.#chargeAt = Math.min(CHARGED_BYTES_MAX, this.#windowBytesMax / 16);
    if (this.#outputBytes < this.#chargeAt) return;
    if (rate !== undefined) {
      this.#pacer ??= new Pacer(this.context, this.services.metadata, 'fetch');
      this.#pacer.charge(user, this.#outputBytes);
    }
    this.#outputBytes = 0;
  }

  /** A small write usually completes at once, which saves the message for its completion. */
  #flush(): void {
    const hadBacklog = this.#writer.bytes >= BACKLOG_BYTES;
    if (this.#writer.tryFlush(this.socket)) {
      this.#requests?.written();
      if (hadBacklog) this.context.wake();
    }
    this.#writer.flush();
  }

  write(views: readonly Uint8Array[]): void {
    this.#writeAt = this.context.monotonic() + WRITE_MS_MAX;
    this.context.network.write(this.socket, views, (error) => ({ type: 'written', error }));
    this.#writer.hasAdvanced(this.socket);
  }

  stopped(): void {
    this.#reader.end();
    this.#requests?.end();
    this.#handler.stopped?.();
    this.services.heapBudget.noteConnection(-CONNECTION_BYTES);
  }

  get protocol(): string | undefined {
    return this.services.meter?.protocol;
  }

  inspect(inDetail?: boolean): unknown {
    const { client } = this.#handler;
    const { unsentBytes, openedAt } = this;
    return {
      protocol: this.protocol,
      openedAt,
      remote: this.socket.remote,
      client,
      state: this.#state,
      unsentBytes,
      ...this.#handler.inspect?.(inDetail),
    };
  }

  #read(now: number): void {
    const reader = this.#reader;
    const isMuted = now < this.#mutedUntil || this.#writer.bytes >= UNSENT_BYTES_MAX;
    if (!isMuted) reader.read(this.#handler);
    // Time that input spends waiting for the broker does not count against the client.
    const holdsFrames = this.#handler.holdsFrames === true;
    const isHeldBack = holdsFrames || (reader.hasInput && (isMuted || reader.starved || this.#handler.paused));
    // The input of a client that has gone must make progress, or a blocked publisher would keep its session for good.
    const isActive = (isHeldBack && reader.closeReason === null) || reader.advances > this.#advancesSeen;
    this.#advancesSeen = reader.advances;
    if (isActive && this.#idleMs !== null) this.#idleAt = now + this.#idleMs;
    if (this.#idleMs === null) this.#extendHandshake(now);
    if (!reader.hasInput && !holdsFrames) this.#frameAt = NEVER;
    else if (isActive || this.#frameAt === NEVER) this.#frameAt = now + FRAME_MS_MAX;
    if (now >= this.#writeAt && this.#writer.hasAdvanced(this.socket)) this.#writeAt = now + WRITE_MS_MAX;

    if (reader.closeReason !== null && (!isHeldBack || now >= this.#frameAt)) this.end(reader.closeReason);
    else if (now >= this.#writeAt) this.end('the client is not reading');
    else if (now >= this.#frameAt) this.end(`a frame has stalled for ${FRAME_MS_MAX} ms`);
    else if (now >= this.#idleAt) this.#interrupt('idle', `timed out after ${this.#idleMs ?? HELLO_MS_MAX} ms`);
  }

  /** The client's time for the handshake starts again when the broker has kept it waiting. */
  #extendHandshake(now: number): void {
    const isWaiting = this.#handler.paused;
    if (isWaiting || this.#wasWaiting) this.#idleAt = Math.min(now + HELLO_MS_MAX, this.#loginEndsAt);
    this.#wasWaiting = isWaiting;
  }

  #interrupt(why: Interruption, reason: string): void {
    if (this.open) this.#handler.interrupted(why, reason);
    this.end(reason);
    if (why === 'shutdown') this.#finishAt = 0;
  }

  /** Advances the close. Returns true once the actor has stopped. */
  #finish(now: number): boolean {
    const isClosed = this.#reader.closeReason !== null;
    if (now >= this.#endAt && this.#handler.busy) this.#outliveSocket(now);
    if (now >= this.#endAt || (isClosed && !this.#handler.busy && !this.#writer.writing)) {
      this.socket.destroy();
      this.context.stop();
      return true;
    }
    if (this.#state === 'ending' && this.#writer.bytes === 0 && !isClosed) {
      this.#state = 'ended';
      this.socket.end(this.#isClientDone);
    }
    return false;
  }

  #outliveSocket(now: number): void {
    this.socket.destroy();
    this.#writer.close();
    this.#state = 'ended';
    if (now < this.#finishAt && !this.#handler.isBlocked) this.#endAt = now + LINGER_MS_MAX;
    else if (this.#finishAt > 0)
      this.context.log.warn(
        { remote: this.socket.remote, client: this.#handler.client.slice(0, 100) },
        'dropping the unacknowledged requests of a closed connection, which could not be finished in time',
      );
  }

  /** Sets a single timer for the earliest deadline. */
  #arm(now: number): void {
    const retryAt = this.#mutedUntil > now ? this.#mutedUntil : this.#reader.starved ? now + BUDGET_RETRY_MS : NEVER;
    const socketAt = this.open ? Math.min(this.#idleAt, this.#frameAt, this.#writeAt, retryAt) : this.#endAt;
    const next = Math.min(socketAt, this.#publishes?.nextDeadline ?? NEVER);
    if (next >= this.#wakesAt) return;
    this.#timer?.cancel();
    this.#wakesAt = next;
    this.#timer = this.context.after(Math.max(1, Math.ceil(next - now)), TICK);
  }
}

export const makePushConnection = (context: Context, _key: string, init: PushConnectionInit): Actor<Inbox> =>
  new PushConnection(context, init);
