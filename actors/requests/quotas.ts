/**
 * Enforces client quotas on one connection. Usage is reported to the catalog, which sums it across connections and
 * returns the throttle time; clients without quotas report nothing. Request time counts only work in the connection
 * actor, not in partitions, coordinators or the socket.
 */
import { failed } from '../../src/model/faults.ts';
import type { QuotaKind, QuotaLimits } from '../../src/model/quota.ts';
import type { AlterQuotaRequest, QuotasRequest } from '../../src/protocols/request.ts';
import { type CatalogAnswer, type CatalogRequest, catalogAddress } from '../catalog/contract.ts';
import { ANSWER_MS_MAX, type Done, NO_HOLDS, type RequestContext, refuse } from './request-context.ts';

type Limits = Extract<CatalogAnswer, { readonly type: 'limits' }>;
type Charged = Extract<CatalogAnswer, { readonly type: 'charged' }>;
type Quotas = Extract<CatalogAnswer, { readonly type: 'quotas' }>;

/** Refresh interval for the cached limits. */
const LOOK_UP_MS = 1_000;
const NONE: QuotaLimits = { produce: null, fetch: null, request: null };

export class ClientQuotas {
  readonly #desk: RequestContext;
  #client: string | null = null;
  #limits = NONE;
  #lookUpAt = 0;
  #refreshing = false;
  /** Processing time that has not been charged yet. */
  #spentMs = 0;

  constructor(desk: RequestContext) {
    this.#desk = desk;
  }

  /** The most recently fetched limits. */
  get limits(): QuotaLimits {
    return this.#limits;
  }

  /** Called for each request; refreshes the limits if they are stale or the client id changed. */
  lookUp(): void {
    const client = this.#desk.client();
    if (client !== this.#client) {
      this.#client = client;
      this.#limits = NONE;
      this.#lookUpAt = 0;
    }
    const now = this.#desk.monotonic();
    if (now >= this.#lookUpAt && !this.#refreshing) this.#lookUp(client, now);
  }

  #lookUp(client: string, now: number): void {
    this.#refreshing = true;
    this.#lookUpAt = now + LOOK_UP_MS;
    this.#desk.asker.ask<CatalogRequest, Limits>(
      catalogAddress(this.#desk.node),
      (request) => ({ type: 'limits', request, client }),
      (answer) => {
        this.#refreshing = false;
        if (answer.type === 'limits' && client === this.#client) this.#limits = answer.limits;
      },
      now + ANSWER_MS_MAX,
    );
  }

  /** Runs `run` and counts its duration toward the request quota. */
  timed(run: () => void): void {
    const begunAt = this.#desk.monotonic();
    run();
    this.#spentMs += this.#desk.monotonic() - begunAt;
  }

  /** Charges the accumulated processing time. */
  settle(then: (throttleMs: number) => void): void {
    const spentMs = this.#spentMs;
    this.#spentMs = 0;
    if (this.#limits.request === null) then(0);
    else this.charge('request', spentMs, then);
  }

  /** Gets a fetch's throttle time, the larger of the time and byte throttles, without charging any bytes yet. */
  admit(then: (throttleMs: number) => void): void {
    this.settle((byTimeMs) => this.charge('fetch', 0, (byBytesMs) => then(Math.max(byTimeMs, byBytesMs))));
  }

  /** Caps a response at one second's quota, because the client's other connections may fetch at the same time. */
  get fetchBytesMax(): number {
    return this.#limits.fetch ?? Number.POSITIVE_INFINITY;
  }

  /** Charges usage, mutes the connection if needed, and passes the throttle time to `then`. */
  charge(kind: QuotaKind, amount: number, then: (throttleMs: number) => void): void {
    this.#report(kind, amount, (throttleMs) => {
      if (throttleMs > 0) this.#desk.mute(throttleMs);
      then(throttleMs);
    });
  }

  /** Charges fetched bytes. Any throttling applies to the next fetch. */
  gave(sizeBytes: number): void {
    this.#report('fetch', sizeBytes, () => undefined);
  }

  #report(kind: QuotaKind, amount: number, then: (throttleMs: number) => void): void {
    const client = this.#desk.client();
    this.#desk.asker.ask<CatalogRequest, Charged>(
      catalogAddress(this.#desk.node),
      (request) => ({ type: 'charge', request, client, kind, amount }),
      (answer) => then(answer.type === 'charged' ? answer.throttleMs : 0),
      this.#desk.monotonic() + ANSWER_MS_MAX,
    );
  }
}

export function quotaCall(desk: RequestContext, request: QuotasRequest | AlterQuotaRequest, done: Done): void {
  if (request.call === 'quotas') quotas(desk, done);
  else alterQuota(desk, request, done);
}

function quotas(desk: RequestContext, done: Done): void {
  desk.asker.ask<CatalogRequest, Quotas>(
    catalogAddress(desk.node),
    (request) => ({ type: 'quotas', request }),
    (answer) => {
      if (answer.type === 'quotas') done({ call: 'quotas', quotas: answer.quotas }, NO_HOLDS);
      else refuse(done, answer.fault);
    },
    desk.monotonic() + ANSWER_MS_MAX,
  );
}

function alterQuota(desk: RequestContext, { change, validateOnly }: AlterQuotaRequest, done: Done): void {
  desk.asker.ask<CatalogRequest, Quotas>(
    catalogAddress(desk.node),
    (request) => ({ type: 'alterQuota', request, change, validateOnly }),
    (answer) => {
      if (answer.type === 'quotas') done({ call: 'alterQuota' }, NO_HOLDS);
      else refuse(done, answer.type === 'refused' ? answer.fault : failed('INTERNAL', 'unexpected reply').fault);
    },
    desk.monotonic() + ANSWER_MS_MAX,
  );
}
