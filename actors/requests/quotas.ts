/**
 * Enforces client quotas on one connection. Limits come from the shard's metadata. Usage is reported to the catalog,
 * which sums it across connections and returns the throttle time; clients without quotas report nothing. Request time
 * counts only work in the connection actor, not in the produce stage, partitions, coordinators or the socket.
 */
import { HTTP_CLIENT_ID } from '../../src/model/activity/use.ts';
import { findApp } from '../../src/model/budgets/app.ts';
import type { QuotaKind, QuotaLimits } from '../../src/model/budgets/quota.ts';
import { THROTTLE_MS_MAX, USER_MARK } from '../../src/model/budgets/quota.ts';
import { fault, ok } from '../../src/model/faults.ts';
import type { Quotas } from '../../src/model/metadata/quotas.ts';
import {
  type ControlRequest,
  type RequestOf,
  readBytes,
  readsMessages,
  writtenBytes,
} from '../../src/requests/request.ts';
import { reportUsage } from '../messaging/pacer.ts';
import { catalogStep, type Done, handlerOf, type RequestContext, refuse } from './request-context.ts';

const NONE: QuotaLimits = { produce: null, fetch: null, request: null };
/** A worker over its quota gets an empty response after this time at the latest, so that it can close without delay. */
const RECEIVE_WAIT_MS_MAX = 1_000;
/** A login waits until the produce debt is no larger. Only clients that reconnect to avoid their pauses build up so much. */
const LOGIN_DEBT_MS_MAX = 60_000;

type Execute = (request: ControlRequest, done: Done) => void;

export class ClientQuotas {
  readonly #context: RequestContext;
  /** The limits, and what they were derived from. */
  #known: {
    readonly quotas: Quotas;
    readonly version: number;
    readonly client: string;
    readonly user: string | undefined;
    readonly limits: QuotaLimits;
  } | null = null;
  /** Processing time that has not been charged yet. */
  #spentMs = 0;
  #hasWritten = false;
  /** The client is a worker that has stored a result, progress or log. */
  #hasReported = false;
  #isRenewingPause = false;

  constructor(context: RequestContext) {
    this.#context = context;
  }

  get limits(): QuotaLimits {
    const { quotas } = this.#context.metadata;
    if (quotas.isEmpty) return NONE;
    const { version } = quotas;
    const client = this.#context.client();
    const user = this.#context.user?.();
    const known = this.#known;
    if (known?.quotas === quotas && known.version === version && known.client === client && known.user === user)
      return known.limits;
    const rate = (kind: QuotaKind): number | null => quotas.rateOf(this.#subject, kind);
    const limits = { produce: rate('produce'), fetch: rate('fetch'), request: rate('request') };
    this.#known = { quotas, version, client, user, limits };
    return limits;
  }

  /** Runs `run` and counts its duration toward the request quota. */
  timed(run: () => void): void {
    const begunAt = this.#context.monotonic();
    run();
    this.#spentMs += this.#context.monotonic() - begunAt;
  }

  /** Whether {@link settle} has anything to charge. */
  get hasSpentTime(): boolean {
    return this.#spentMs > 0;
  }

  /** Charges the accumulated processing time. */
  settle(then: (throttleMs: number) => void): void {
    const spentMs = this.#spentMs;
    this.#spentMs = 0;
    if (this.limits.request === null) then(0);
    else this.#charge('request', spentMs, then);
  }

  /** Executes a request under the quotas. Every request but produce passes through here, and its call's record says what it costs. */
  start(request: ControlRequest, done: Done, execute: Execute): void {
    const { produce, fetch, request: time } = this.limits;
    const written = produce === null ? 0 : writtenBytes(request);
    if (written > 0) this.#write(request, written, done, execute);
    else if (request.call === 'receive' && this.#hasReported && this.#overdrawnMs > 0)
      this.#readAfter(RECEIVE_WAIT_MS_MAX, request, done, execute);
    else if (request.call === 'fetch' && (fetch !== null || time !== null) && !this.#isHttp)
      this.#fetch(request, done, execute);
    else if (fetch === null || !readsMessages(request)) execute(request, done);
    // One POP is many such requests, and has waited for the quota already.
    else if (request.call === 'acquire') this.#read(request, done, execute);
    else this.readDelay((throttleMs) => this.#readAfter(throttleMs, request, done, execute));
  }

  /** A worker may always finish the jobs that it has. While its app is overdrawn, it gets no further ones instead. */
  #write(request: ControlRequest, bytes: number, done: Done, execute: Execute): void {
    const { metadata, user, monotonic } = this.#context;
    this.#hasReported ||= request.call === 'settle';
    const overdrawn = request.call === 'settle' ? null : metadata.quotas.checkDebt(user?.(), monotonic());
    if (overdrawn !== null) this.chargeWritten(0, () => refuse(done, overdrawn));
    else execute(request, (reply, holds) => this.chargeWritten(bytes, () => done(reply, holds)));
  }

  /**
   * Charges written bytes, mutes the connection if needed, and passes the throttle time to `then`, at once if there is no quota.
   * Muting does not slow a client that takes another connection for its next write, as HTTP callers and scripts do. For
   * HTTP, and for the first write of an app's connection, `then` therefore waits for the throttle time and gets 0.
   */
  chargeWritten(bytes: number, then: (throttleMs: number) => void): void {
    if (this.limits.produce === null) {
      then(0);
      return;
    }
    const waitThen = (throttleMs: number): void => this.#after(throttleMs, () => then(0));
    const isFirst = !this.#hasWritten && this.#app !== undefined;
    this.#hasWritten = true;
    if (this.#isHttp) this.#report('produce', bytes, waitThen);
    else this.#charge('produce', bytes, isFirst ? waitThen : then);
  }

  /** Calls back when the produce quota's present debt is paid, or after `msMax` unless that leaves a very large debt. */
  awaitWriteDebt(msMax: number, then: () => void): void {
    if (this.limits.produce === null) then();
    else
      this.#report('produce', 0, (throttleMs, debtMs) =>
        this.#after(Math.max(Math.min(throttleMs, msMax), debtMs - LOGIN_DEBT_MS_MAX), then),
      );
  }

  /** Charges bytes that were read. Any throttling applies to the next read. */
  chargeRead(bytes: number): void {
    if (bytes > 0 && this.limits.fetch !== null) this.#report('fetch', bytes, () => undefined);
  }

  /** Gets the time for which the client must not be given messages. It is not muted, so its acknowledgements still arrive. */
  readDelay(then: (throttleMs: number) => void): void {
    if (this.limits.fetch === null) then(0);
    else this.#report('fetch', 0, then);
  }

  /** Caps a response at one second's quota, because the client's other connections may fetch at the same time. */
  get fetchBytesMax(): number {
    return Math.ceil((this.limits.fetch ?? Number.POSITIVE_INFINITY) / this.#context.metadata.quotaShares);
  }

  /** A throttled client gets an empty response immediately, but its session changes still apply. */
  #fetch(request: RequestOf<'fetch'>, done: Done, execute: Execute): void {
    this.settle((byTimeMs) =>
      this.#charge('fetch', 0, (byBytesMs) => {
        const throttleMs = Math.max(byTimeMs, byBytesMs);
        if (throttleMs === 0)
          this.#read(this.#context.isClosing?.() ? { ...request, waitMs: 0 } : request, done, execute);
        else
          execute({ ...request, bytesMax: 0, waitMs: 0 }, (reply, holds) =>
            done(reply?.call === 'fetch' ? { ...reply, throttleMs } : reply, holds),
          );
      }),
    );
  }

  /** A read waits only for the debt that it found, so other readers cannot keep it waiting. */
  #readAfter(throttleMs: number, request: ControlRequest, done: Done, execute: Execute): void {
    // A worker may leave during the wait, so its request leases nothing afterwards.
    if (throttleMs > 0 && request.call === 'receive' && !this.#isHttp)
      this.#after(Math.min(throttleMs, RECEIVE_WAIT_MS_MAX), () => execute({ ...request, bytesMax: 0 }, done));
    else
      this.#after(throttleMs, () => {
        if (this.#context.isClosing?.()) refuse(done, fault('SHUTTING_DOWN', 'the connection is being closed'));
        else if (throttleMs < THROTTLE_MS_MAX) this.#read(request, done, execute);
        else
          refuse(
            done,
            fault('OVERLOADED', `the client is over its fetch quota of ${this.limits.fetch} bytes per second`),
          );
      });
  }

  #read(request: ControlRequest, done: Done, execute: Execute): void {
    const capped =
      'bytesMax' in request ? { ...request, bytesMax: Math.min(request.bytesMax, this.fetchBytesMax) } : request;
    execute(capped, (reply, holds) => {
      this.chargeRead(readBytes(reply));
      done(reply, holds);
    });
  }

  /** Calls back at once for 0 ms, and early if the connection closes. */
  #after(ms: number, then: () => void): void {
    const { actor, longPolls, monotonic, isClosing } = this.#context;
    if (ms === 0 || isClosing?.()) {
      then();
      return;
    }
    const alarm = actor.alarm(monotonic() + ms, () => {
      longPolls.delete(alarm);
      then();
    });
    longPolls.add(alarm);
  }

  get #isHttp(): boolean {
    return this.#context.client() === HTTP_CLIENT_ID;
  }

  #charge(kind: QuotaKind, amount: number, then: (throttleMs: number) => void): void {
    this.#report(kind, amount, (throttleMs) => {
      if (throttleMs > 0) this.#context.mute(throttleMs);
      if (kind === 'produce' && throttleMs === THROTTLE_MS_MAX) this.#renewPause();
      then(throttleMs);
    });
  }

  /** Extends the pause in steps while the app is overdrawn, so that a higher rate ends it soon. */
  #renewPause(): void {
    const { pausesWhileOverdrawn, isClosing } = this.#context;
    if (this.#isRenewingPause || this.#overdrawnMs === 0 || !pausesWhileOverdrawn?.() || isClosing?.()) return;
    this.#isRenewingPause = true;
    this.#context.mute(THROTTLE_MS_MAX);
    this.#after(THROTTLE_MS_MAX / 2, () => {
      this.#isRenewingPause = false;
      this.#renewPause();
    });
  }

  get #app(): string | undefined {
    const user = this.#context.user?.();
    return user !== undefined && findApp(this.#context.metadata.documents, user) !== undefined ? user : undefined;
  }

  get #overdrawnMs(): number {
    const { metadata, user, monotonic } = this.#context;
    return metadata.quotas.overdrawnMs(user?.(), monotonic());
  }

  get #subject(): string {
    const client = this.#context.client().replaceAll(USER_MARK, '?');
    const user = this.#context.user?.();
    return user === undefined ? client : client + USER_MARK + user;
  }

  #report(kind: QuotaKind, amount: number, then: (throttleMs: number, debtMs: number) => void): void {
    const { metadata, monotonic } = this.#context;
    reportUsage(this.#context.actor, this.#subject, kind, amount, (throttleMs, debtMs) => {
      const app = kind === 'produce' && (debtMs > THROTTLE_MS_MAX || this.#overdrawnMs > 0) ? this.#app : undefined;
      if (app !== undefined) metadata.quotas.noteDebt(app, debtMs, monotonic());
      then(throttleMs, debtMs);
    });
  }
}

export const listQuotas = handlerOf(function* (context) {
  const reply = yield* catalogStep<'quotas'>(context, { type: 'quotas' });
  return reply.ok ? ok({ call: 'quotas', quotas: reply.value.quotas }) : reply;
});

export const alterQuota = handlerOf(function* (context, { call, change, validateOnly }: RequestOf<'alterQuota'>) {
  const altered = yield* catalogStep(context, { type: call, change, validateOnly });
  return altered.ok ? ok({ call }) : altered;
});
