/**
 * Runs one request with retries, backoff, a deadline and cancellation. It settles exactly once and then removes its
 * timers and listeners.
 */

import type { Fault, FaultCode } from '../../model/faults.ts';
import { type Reply, type Request, retryOf } from '../../requests/request.ts';
import { aborted, CallboardError } from '../errors.ts';
import { duration } from '../options.ts';
import type { World } from '../ports.ts';
import { type Gate, ignore, onAbort } from '../wait.ts';
import { Backoff, type BackoffOptions } from './backoff.ts';
import { type ClusterIdentity, clusterReplaced } from './cluster-identity.ts';
import type { ResponseHandler } from './connection.ts';

export interface CallOptions {
  /**
   * Timeout for the whole call including retries, in ms; default 30,000. Unless you give it, it starts again while the call's
   * data is moving over a slow link.
   */
  readonly timeoutMs?: number | undefined;
  /** Cancels the call with ABORTED. A request that was already sent may still take effect. */
  readonly signal?: AbortSignal | undefined;
}

export interface DryRunOptions extends CallOptions {
  /** Checks the rights and the subject as the real call does, and changes nothing. */
  readonly dryRun?: boolean | undefined;
}

export interface VersionOption {
  /** The `version` of a description, or `none` if the object must not exist. Otherwise the call fails with VERSION_CONFLICT. */
  readonly ifVersion?: string | undefined;
}

/** The field of a request. A node of 0.6.0 rejects it, so it is sent only if it is given. */
export const conditionOf = (options: VersionOption | undefined) =>
  options?.ifVersion !== undefined && { ifVersion: options.ifVersion };

export interface CallLimits extends CallOptions {
  /** Replaces the default timeout, which counts the time without progress. It also applies beside `timeoutMs`. */
  readonly stallMs?: number | undefined;
}

/** The part of a reconnecting connection that a call needs. */
export interface CallChannel {
  readonly options: { readonly world: World; readonly backoff: BackoffOptions };
  readonly cluster: ClusterIdentity;
  readonly isReady: boolean;
  readonly closed: boolean;
  readonly failure: CallboardError | null;
  /** Notified each time a connection is established. */
  readonly ready: Gate;
  submit(request: Request, handler: ResponseHandler): void;
}

const TIMEOUT_MS_DEFAULT = 30_000;

const mayRetry = (request: Request): boolean => ['safe', 'unless-gone'].includes(retryOf(request));

/** Whether a retry cannot make up for a lost response. */
export const needsItsResponse = (request: Request): boolean =>
  request.call === 'receive' || request.call === 'settle' || !['safe', 'by-caller'].includes(retryOf(request));

/** The request fields that can hold the ids of topics, producers or leases. */
const ID_FIELDS = ['topic', 'topics', 'ids', 'parts', 'places', 'offsets', 'queue', 'epoch', 'before'];

/** Faults that end when a new leader is ready. */
export const FAILOVER_FAULTS: readonly FaultCode[] = ['UNAVAILABLE', 'NOT_LEADER', 'NO_QUORUM', 'OFFSET_NOT_AVAILABLE'];

/** Faults that can clear by waiting. Other retryable faults need the caller to act first. */
const TRANSIENT_FAULTS: ReadonlySet<FaultCode> = new Set([
  ...FAILOVER_FAULTS,
  'OVERLOADED',
  'CONCURRENT_TRANSACTIONS',
  'TIMED_OUT',
  'SHUTTING_DOWN',
  'TOO_MANY_REQUESTS',
  'DISK_FULL',
  'STORAGE_FAILED',
  'NOT_ENOUGH_REPLICAS',
  'NOT_ENOUGH_REPLICAS_AFTER_APPEND',
]);

export class Call implements ResponseHandler {
  readonly #connection: CallChannel;
  readonly #request: Request;
  readonly #signal: AbortSignal | undefined;
  readonly #resolve: (reply: Reply) => void;
  readonly #reject: (error: CallboardError) => void;
  readonly #timeoutMs: number;
  readonly #stallMs: number;
  readonly #backoff: Backoff;
  /** Ends a wait for the connection. Aborting is costly, and most calls never wait. */
  #cancelled: AbortController | undefined;
  #cancelDeadline = ignore;
  #cancelPause = ignore;
  #unsubscribe = ignore;
  #last: CallboardError | null = null;
  /** The error of an attempt that may have taken effect. */
  #doubt: CallboardError | null = null;
  #generation: number;
  #wasSubmitted = false;
  #startedAtMs = 0;
  /** When the current attempt last made progress. Failed attempts do not extend the timeout. */
  #movedAtMs = -Infinity;
  #isExtended = false;
  #ended = false;

  constructor(
    connection: CallChannel,
    request: Request,
    options: CallLimits,
    generation: number,
    resolve: (reply: Reply) => void,
    reject: (error: CallboardError) => void,
  ) {
    this.#connection = connection;
    this.#request = request;
    this.#generation = generation;
    this.#signal = options.signal;
    const timeoutMs = options.timeoutMs ?? Infinity;
    this.#stallMs = options.stallMs ?? ((options.timeoutMs ?? null) === null ? TIMEOUT_MS_DEFAULT : Infinity);
    this.#timeoutMs = typeof timeoutMs === 'string' ? duration('timeoutMs', timeoutMs) : timeoutMs;
    this.#backoff = new Backoff(connection.options.world.random, connection.options.backoff);
    this.#resolve = resolve;
    this.#reject = reject;
  }

  start(): void {
    if (this.#signal?.aborted) {
      this.#fail(aborted(this.#signal));
      return;
    }
    this.#unsubscribe = onAbort(this.#signal, this.#abort);
    this.#startedAtMs = this.#connection.options.world.clock.monotonicMs();
    this.#expireAfter(Math.min(this.#timeoutMs, this.#stallMs));
    this.#attempt();
  }

  moved(atMs: number): void {
    this.#movedAtMs = atMs;
  }

  #expireAfter(ms: number): void {
    const { clock } = this.#connection.options.world;
    this.#cancelDeadline = clock.after(ms, () => {
      const leftMs =
        Math.min(this.#startedAtMs + this.#timeoutMs, this.#movedAtMs + this.#stallMs) - clock.monotonicMs();
      this.#isExtended = this.#stallMs < this.#timeoutMs && leftMs >= 1;
      if (this.#isExtended) this.#expireAfter(leftMs);
      else this.#fail(this.#timeoutError());
    });
  }

  done(reply: Reply): void {
    if (this.#ended) return;
    const fault = faultOf(reply);
    if (fault === undefined) {
      this.#end();
      this.#resolve(reply);
      return;
    }
    this.#last = CallboardError.from(fault);
    if (mayRetry(this.#request) && TRANSIENT_FAULTS.has(fault.code)) {
      this.#doubt = this.#last;
      this.#cancelPause = this.#connection.options.world.clock.after(this.#backoff.nextMs(), () => this.#attempt());
    } else if (fault.code === 'UNKNOWN_SCHEDULED' && this.#doubt !== null && retryOf(this.#request) === 'unless-gone')
      this.#foundGone(this.#doubt);
    else this.#fail(this.#last);
  }

  /** A repeating message is gone, as requested. A delayed message may have been delivered instead, so that outcome stays unknown. */
  #foundGone(doubt: CallboardError): void {
    if (this.#request.call === 'removeRepeat') this.done({ call: 'removeRepeat' });
    else this.#fail(doubt);
  }

  lost(error: CallboardError, sent: boolean): void {
    if (this.#ended) return;
    this.#last = error;
    if (sent) this.#doubt = error;
    if (this.#connection.closed || (sent && !mayRetry(this.#request))) this.#fail(error);
    else this.#attempt();
  }

  #attempt(): void {
    const { generation } = this.#connection.cluster;
    this.#movedAtMs = -Infinity;
    if (this.#generation !== generation && this.#isTiedToCluster()) this.#fail(clusterReplaced());
    else if (this.#isExtended) this.#fail(this.#timeoutError());
    else if (this.#connection.isReady) {
      this.#generation = generation;
      this.#wasSubmitted = true;
      this.#connection.submit(this.#request, this);
    } else if (this.#connection.closed) this.#fail(this.#connection.failure ?? this.#timeoutError());
    else this.#wait();
  }

  /** A submitted request may be a later step of an operation that holds ids from the earlier ones. */
  #isTiedToCluster(): boolean {
    return this.#wasSubmitted || ID_FIELDS.some((field) => field in this.#request);
  }

  #wait(): void {
    const { clock } = this.#connection.options.world;
    this.#cancelled ??= new AbortController();
    this.#connection.ready.wait({ clock, signal: this.#cancelled.signal }).then(
      () => {
        if (!this.#ended) this.#attempt();
      },
      (error: CallboardError) => {
        if (!this.#ended) this.#fail(error);
      },
    );
  }

  readonly #abort = (): void => this.#fail(aborted(this.#signal as AbortSignal));

  #timeoutError(): CallboardError {
    const cause = this.#last ?? this.#connection.failure;
    const why = cause === null ? '' : `; last error: ${cause.message}`;
    const code = cause?.code === 'DISCONNECTED' ? 'DISCONNECTED' : 'TIMED_OUT';
    const ms = Math.min(this.#timeoutMs, this.#stallMs);
    return new CallboardError(code, `${this.#request.call}: no response within ${ms} ms${why}`, { cause });
  }

  #fail(error: CallboardError): void {
    this.#end();
    this.#reject(error);
  }

  #end(): void {
    this.#ended = true;
    this.#cancelDeadline();
    this.#cancelPause();
    this.#unsubscribe();
    this.#cancelled?.abort();
  }
}

/** An offset lookup is repeated as a whole while one of its partitions fails over. */
function faultOf(reply: Reply): Fault | undefined {
  if (reply.call === 'refused') return reply.fault;
  if (reply.call !== 'offsets') return undefined;
  return reply.parts
    .flatMap((part) => ('fault' in part ? part.fault : []))
    .find(({ code }) => FAILOVER_FAULTS.includes(code));
}
