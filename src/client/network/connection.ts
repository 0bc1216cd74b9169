/**
 * A single connection to a node: performs the handshake, writes requests and matches responses by correlation id.
 * Limits in-flight requests and closes itself if one makes no progress. Reconnects and retries happen in higher layers.
 */

import { printable } from '../../base/printable.ts';
import { REQUESTS_IN_FLIGHT_MAX, STOPPING_MS_MAX } from '../../model/limits.ts';
import type { Reply, ReplyOf, Request, RequestOf } from '../../requests/request.ts';
import { CallboardError, toError } from '../errors.ts';
import { Fifo } from '../fifo.ts';
import type { Clock, ServerAddress, Socket, Transport } from '../ports.ts';
import { ignore } from '../wait.ts';
import { FrameAssembler } from './assembler.ts';
import { Congestion, Link, type Written } from './link.ts';
import type { LogIn } from './login.ts';
import {
  type Answered,
  type Greeting,
  isProgressNotice,
  isTooOld,
  measureResponse,
  readGreeting,
  readResponse,
  writeHello,
  writeRequest,
} from './wire.ts';

/** Receives the outcome of one request. Either `done` or `lost` is called, once. */
export interface ResponseHandler {
  done(reply: Reply): void;
  /** The connection closed. If `sent` is false, the node has not started the request, and never will. */
  lost(error: CallboardError, sent: boolean): void;
  /** The request, its response, or data ahead of them was still moving at this time. */
  moved?(atMs: number): void;
}

export interface ConnectionOptions {
  readonly transport: Transport;
  readonly clock: Clock;
  readonly server: ServerAddress;
  readonly clientId: string;
  readonly logIn?: LogIn | undefined;
  readonly congestion?: Congestion;
  /** Timeout for each step of connecting: opening the socket, the handshake, and each response of the login. */
  readonly connectTimeoutMs: number;
  /** If this is longer, a step that misses its timeout is reported as overdue, and may take this long in all. */
  readonly connectStepMsMax?: number;
  /** The connection closes if a request makes no progress for this long, beyond its own wait time. */
  readonly requestTimeoutMs: number;
}

export interface ConnectionEvents {
  ready(greeting: Greeting): void;
  /** Called once, before pending requests are failed, so that their immediate retries do not use this connection. */
  closed(error: CallboardError): void;
  /** A step of connecting has missed its timeout, but the attempt goes on. */
  overdue?(error: CallboardError): void;
  /** Called at each check for overdue responses, with the start of a response that is still arriving. */
  swept?(partial: Uint8Array | undefined): void;
}

interface Entry {
  readonly request: Request;
  readonly handler: ResponseHandler;
}

interface Pending extends Entry {
  readonly written: Written;
  movedAtMs: number;
}

/** For the requests whose only response is a refusal, which nothing waits for. */
const SILENT_CORRELATION = 0xffff_ffff;
/** Interval between checks for overdue responses. */
const SWEEP_MS = 1_000;
/** A node that the cluster reports as down may still be running, and gets this long to respond. */
const RETIRE_MS_MAX = 2_000;
/** A socket that opens this slowly has crossed a full link. The later steps then get a multiple of its time. */
const SLOW_OPENING_MS = 250;
const OPENINGS_PER_STEP = 5;

export class Connection {
  readonly link: Link;
  hasTimedOut = false;
  readonly #options: ConnectionOptions;
  readonly #events: ConnectionEvents;
  readonly #congestion: Congestion;
  readonly #socket: Socket;
  readonly #assembler: FrameAssembler;
  readonly #pending = new Map<number, Pending>();
  readonly #waiting = new Fifo<Entry>();
  readonly #startedAtMs: number;
  /** How long the socket took to open, or to reach the server if it is still opening. */
  #openingMs = 0;
  #correlation = 0;
  #hello: Written | undefined;
  /** The link's `confirmedBytes` at the previous sweep. */
  #sweptBytes = 0;
  #state: 'opening' | 'greeting' | 'login' | 'ready' | 'closed' = 'opening';
  #writable = true;
  #retirement: { readonly error: CallboardError; isAwaited(request: Request): boolean; stopTimer(): void } | undefined;
  #hasStopNotice = false;
  #failure: CallboardError | undefined;
  #stopTimer: () => void = ignore;
  #stopRenewal: (() => void) | undefined;

  constructor(options: ConnectionOptions, events: ConnectionEvents) {
    this.#options = options;
    this.#events = events;
    this.#assembler = new FrameAssembler(measureResponse);
    this.#congestion = options.congestion ?? new Congestion();
    this.link = new Link(this.#congestion);
    this.#startedAtMs = options.clock.monotonicMs();
    this.#awaitStep();
    this.#socket = options.transport.open(options.server, {
      reached: () => this.#reached(),
      opened: () => this.#sendHello(),
      data: (chunk) => this.#receive(chunk),
      drained: () => this.#drained(),
      closed: (error) => this.#closed(error),
    });
  }

  /** Whether it is not ready yet, but has reached a node that responds, or that cannot have responded yet. */
  get isUnderWay(): boolean {
    if (this.#state === 'ready' || this.#state === 'closed') return false;
    return this.#state === 'login' || this.#openingMs >= SLOW_OPENING_MS;
  }

  /**
   * Queues a request until the socket and the in-flight limit allow writing it. Fails it if the connection is not
   * ready.
   */
  submit(request: Request, handler: ResponseHandler): void {
    const entry: Entry = { request, handler };
    if (this.#state === 'ready') {
      this.#waiting.push(entry);
      this.#flush();
    } else handler.lost(this.#failure ?? this.#unreachable('not connected'), false);
  }

  /** Closes the connection immediately and fails all pending requests with `error`. */
  close(error: CallboardError): void {
    this.#failure ??= error;
    this.#socket.close();
  }

  /** Writes no further request, and closes once the awaited ones have their responses, or have had time for them. */
  retire(error: CallboardError, isAwaited: (request: Request) => boolean, isStopping = false): void {
    this.#retirement ??= {
      error,
      isAwaited,
      stopTimer: this.#options.clock.after(isStopping ? STOPPING_MS_MAX : RETIRE_MS_MAX, () => this.close(error)),
    };
    this.#flush();
  }

  #awaitStep(): void {
    const { clock, connectTimeoutMs, connectStepMsMax = 0 } = this.#options;
    if (this.#state === 'ready' || this.#state === 'closed') return;
    this.#stopTimer();
    const ms = Math.max(connectTimeoutMs, OPENINGS_PER_STEP * this.#openingMs);
    const timeOut = (): void => this.#timeOut('no response');
    this.#stopTimer = this.#congestion.after(clock, ms, () => {
      if (ms >= connectStepMsMax) return timeOut();
      this.#stopTimer = clock.after(connectStepMsMax - ms, timeOut);
      this.#events.overdue?.(this.#unreachable('no response'));
    });
  }

  #reached(): void {
    this.#openingMs = this.#options.clock.monotonicMs() - this.#startedAtMs;
    this.#awaitStep();
  }

  #sendHello(): void {
    this.#reached();
    this.#state = 'greeting';
    const hello = writeHello(this.#options.clientId);
    this.#hello = this.link.wrote(hello, this.#options.clock.monotonicMs());
    this.#socket.write(hello);
  }

  #receive(chunk: Uint8Array): void {
    if (this.#state === 'closed') return;
    if (this.#state === 'greeting' && startsLikeHttp(chunk)) {
      this.close(this.#unreachable('the server responded with HTTP; this may be the admin port'));
      return;
    }
    this.link.heard(this.#assembler.isMidFrame, this.#options.clock.monotonicMs());
    const frames = this.#assembler.push(chunk);
    if (frames.ok) {
      for (const frame of frames.value) this.#take(frame);
      this.#flush();
    } else this.close(CallboardError.from(frames.fault));
  }

  #take(frame: Uint8Array): void {
    if (this.#state === 'closed') return;
    if (this.#state === 'greeting') {
      this.#onHandshake(frame);
      return;
    }
    if (isProgressNotice(frame)) {
      this.link.noticed();
      return;
    }
    const response = readResponse(frame);
    if (response.ok) this.#onResponse(response.value, frame.length);
    else this.close(CallboardError.from(response.fault));
  }

  #onHandshake(frame: Uint8Array): void {
    const greeting = readGreeting(frame);
    if (!greeting.ok) {
      this.close(CallboardError.from(greeting.fault));
      return;
    }
    const { logIn, server } = this.#options;
    const { login, software } = greeting.value;
    if (isTooOld(greeting.value)) {
      this.close(tooOld(server, software));
      return;
    }
    if (this.#hello !== undefined) this.link.answered(this.#hello, frame.length);
    this.#state = 'login';
    if (login !== undefined && logIn !== undefined) this.#logIn(logIn, () => this.#becomeReady(greeting.value));
    else if (login === 'required')
      this.close(new CallboardError('AUTHENTICATION_REQUIRED', `${server.host}:${server.port} requires a login`));
    else this.#becomeReady(greeting.value);
  }

  #logIn(logIn: LogIn, then?: () => void): void {
    logIn(this.#options.server.host, (request) => this.#authenticate(request)).then(
      (renewMs) => {
        if (this.#failure !== undefined) return;
        if (renewMs !== undefined) this.#stopRenewal = this.#options.clock.after(renewMs, () => this.#logIn(logIn));
        then?.();
      },
      (error: unknown) => this.close(toError(error)),
    );
  }

  /** Bypasses the queue, which opens only after the login. */
  #authenticate(request: RequestOf<'authenticate'>): Promise<ReplyOf<'authenticate'>> {
    this.#awaitStep();
    return new Promise((resolve, reject) => {
      const done = (reply: Reply): void => {
        if (reply.call === 'authenticate') resolve(reply);
        else {
          this.close(
            reply.call === 'refused' ? CallboardError.from(reply.fault) : this.#unreachable('unexpected response'),
          );
          reject(this.#failure);
        }
      };
      if (this.#failure === undefined) this.#write({ request, handler: { done, lost: reject } });
      else reject(this.#failure);
    });
  }

  #becomeReady(greeting: Greeting): void {
    this.#state = 'ready';
    this.#stopTimer();
    this.#sweep();
    this.#events.ready(greeting);
  }

  #onResponse({ correlation, reply }: Answered, bytes: number): void {
    const entry = this.#pending.get(correlation);
    if (correlation === SILENT_CORRELATION) return;
    if (entry !== undefined) {
      this.#pending.delete(correlation);
      this.link.answered(entry.written, bytes);
      entry.handler.done(reply);
    } else if (reply.call === 'refused' && reply.fault.code === 'SHUTTING_DOWN' && correlation === 0) {
      this.#hasStopNotice = true;
      this.close(this.#unreachable(reply.fault.message));
    } else if (reply.call === 'refused') {
      // The node sends an unsolicited error to explain why it is closing the connection.
      this.close(CallboardError.from(reply.fault));
    } else this.close(new CallboardError('BAD_FRAME', `${reply.call} response with an unknown correlation id`));
  }

  #drained(): void {
    this.#writable = true;
    this.#flush();
  }

  #flush(): void {
    if (this.#retirement !== undefined) {
      const { error, isAwaited } = this.#retirement;
      if (![...this.#pending.values()].some(({ request }) => isAwaited(request))) this.close(error);
      return;
    }
    // Dequeue before writing: a request without acks completes synchronously, and its handler may re-enter this method.
    while (this.#state === 'ready' && this.#writable && this.#pending.size < REQUESTS_IN_FLIGHT_MAX) {
      const entry = this.#waiting.shift();
      if (entry === undefined) return;
      this.#write(entry);
    }
  }

  #write(entry: Entry): void {
    const correlation = isSilent(entry.request) ? SILENT_CORRELATION : this.#nextCorrelation();
    const frames = writeRequest(correlation, entry.request);
    if (expectsResponse(entry.request)) {
      const written = this.link.wrote(frames, this.#options.clock.monotonicMs());
      this.#pending.set(correlation, {
        request: entry.request,
        handler: entry.handler,
        written,
        movedAtMs: written.atMs,
      });
      this.#writable = this.#socket.write(frames);
    } else {
      this.#writable = this.#socket.write(frames);
      entry.handler.done({ call: 'produce', parts: [] });
    }
  }

  /** Cycles from 1 to 2^32 - 2. Id 0 is reserved for the handshake. */
  #nextCorrelation(): number {
    this.#correlation = this.#correlation === SILENT_CORRELATION - 1 ? 1 : this.#correlation + 1;
    return this.#correlation;
  }

  #sweep(): void {
    this.#stopTimer = this.#options.clock.after(SWEEP_MS, () => {
      this.#checkProgress();
      if (this.#failure !== undefined) return;
      this.#sweep();
      this.#events.swept?.(this.#assembler.partial);
    });
  }

  /**
   * Any input counts for a request that may still be queued behind others. Once a later request has been answered, only a
   * transfer counts, so that a busy connection does not hide a request that the node never answers.
   */
  #checkProgress(): void {
    const { clock, requestTimeoutMs } = this.#options;
    const { heardAtMs, transferAtMs, confirmedBytes } = this.link;
    const now = clock.monotonicMs();
    for (const { handler } of this.#waiting) handler.moved?.(heardAtMs);
    for (const entry of this.#pending.values()) {
      const movedAtMs = entry.written.end > this.#sweptBytes ? heardAtMs : transferAtMs;
      if (movedAtMs > entry.movedAtMs) {
        entry.movedAtMs = movedAtMs;
        entry.handler.moved?.(movedAtMs);
      }
      if (entry.movedAtMs + waitOf(entry.request) + requestTimeoutMs <= now)
        this.#timeOut(`no response to ${entry.request.call}`);
    }
    this.#sweptBytes = confirmedBytes;
  }

  #timeOut(why: string): void {
    this.hasTimedOut = true;
    this.close(this.#unreachable(why));
  }

  #closed(error?: Error): void {
    if (this.#state === 'closed') return;
    const handshakeHint =
      this.#state === 'greeting' ? ' during the handshake; this may be the Kafka port, or the node may need TLS' : '';
    this.#state = 'closed';
    this.#stopRenewal?.();
    this.#retirement?.stopTimer();
    this.#stopTimer();
    const why = error ? toError(error).message : `the node closed the connection${handshakeHint}`;
    const failure = this.#failure ?? this.#unreachable(why, error);
    this.#failure = failure;
    const sent = [...this.#pending.values()];
    this.#pending.clear();
    this.#events.closed(failure);
    for (const entry of sent) entry.handler.lost(failure, !this.#hasStopNotice);
    for (let next = this.#waiting.shift(); next !== undefined; next = this.#waiting.shift())
      next.handler.lost(failure, false);
  }

  #unreachable(why: string, cause?: Error): CallboardError {
    const { host, port } = this.#options.server;
    return new CallboardError('DISCONNECTED', `${host}:${port}: ${why}`, { cause });
  }
}

const tooOld = ({ host, port }: ServerAddress, release: string): CallboardError =>
  new CallboardError(
    'UNSUPPORTED_VERSION',
    `the node at ${host}:${port} runs ${release ? `release ${printable(release.slice(0, 40))}` : 'an earlier release'}, but this client needs 0.6.0 or later`,
    { hint: "Upgrade all nodes of the cluster, or use the client and the command line of the node's release." },
  );

const HTTP = Buffer.from('HTTP/');
const startsLikeHttp = (chunk: Uint8Array): boolean => HTTP.equals(chunk.subarray(0, HTTP.length));

/** How long the request allows the node to delay its response, in ms. */
function waitOf(request: Request): number {
  if (request.call === 'produce') return request.timeoutMs;
  return 'waitMs' in request ? request.waitMs : 0;
}

const isSilent = (request: Request): boolean => request.call === 'settle' && request.silent === true;

function expectsResponse(request: Request): boolean {
  return request.call === 'produce' ? request.acks !== 'none' : !isSilent(request);
}
