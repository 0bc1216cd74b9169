/**
 * Enforces client quotas on one connection. Limits come from the shard's metadata. Usage is reported to the catalog,
 * which sums it across connections and returns the throttle time; clients without quotas report nothing. Request time
 * counts only work in the connection actor, not in the produce stage, partitions, coordinators or the socket.
 */
import { failed } from '../../src/model/faults.ts';
import type { Quotas } from '../../src/model/metadata/quotas.ts';
import type { QuotaKind, QuotaLimits } from '../../src/model/quota.ts';
import { USER_MARK } from '../../src/model/quota.ts';
import type { AlterQuotaRequest, QuotasRequest } from '../../src/requests/request.ts';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../catalog/contract.ts';
import { type Done, NO_HOLDS, RESPONSE_MS_MAX, type RequestContext, refuse } from './request-context.ts';

type Charged = Extract<CatalogResponse, { readonly type: 'charged' }>;
type Listed = Extract<CatalogResponse, { readonly type: 'quotas' }>;

const NONE: QuotaLimits = { produce: null, fetch: null, request: null };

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

  /** Charges the accumulated processing time. */
  settle(then: (throttleMs: number) => void): void {
    const spentMs = this.#spentMs;
    this.#spentMs = 0;
    if (this.limits.request === null) then(0);
    else this.charge('request', spentMs, then);
  }

  /** Gets a fetch's throttle time, the larger of the time and byte throttles, without charging any bytes yet. */
  admit(then: (throttleMs: number) => void): void {
    this.settle((byTimeMs) => this.charge('fetch', 0, (byBytesMs) => then(Math.max(byTimeMs, byBytesMs))));
  }

  /** Caps a response at one second's quota, because the client's other connections may fetch at the same time. */
  get fetchBytesMax(): number {
    return Math.ceil((this.limits.fetch ?? Number.POSITIVE_INFINITY) / this.#context.metadata.quotaShares);
  }

  /** Charges usage, mutes the connection if needed, and passes the throttle time to `then`. */
  charge(kind: QuotaKind, amount: number, then: (throttleMs: number) => void): void {
    this.#report(kind, amount, (throttleMs) => {
      if (throttleMs > 0) this.#context.mute(throttleMs);
      then(throttleMs);
    });
  }

  /** Charges fetched bytes. Any throttling applies to the next fetch. */
  chargeFetched(sizeBytes: number): void {
    this.#report('fetch', sizeBytes, () => undefined);
  }

  get #subject(): string {
    const client = this.#context.client().replaceAll(USER_MARK, '?');
    const user = this.#context.user?.();
    return user === undefined ? client : client + USER_MARK + user;
  }

  #report(kind: QuotaKind, amount: number, then: (throttleMs: number) => void): void {
    const client = this.#subject;
    this.#context.tracker.ask<CatalogRequest, Charged>(
      catalogAddress(this.#context.node),
      (request) => ({ type: 'charge', request, client, kind, amount }),
      (response) => then(response.type === 'charged' ? response.throttleMs : 0),
      this.#context.monotonic() + RESPONSE_MS_MAX,
    );
  }
}

export function quotaCall(context: RequestContext, request: QuotasRequest | AlterQuotaRequest, done: Done): void {
  if (request.call === 'quotas') quotas(context, done);
  else alterQuota(context, request, done);
}

function quotas(context: RequestContext, done: Done): void {
  context.tracker.ask<CatalogRequest, Listed>(
    catalogAddress(context.node),
    (request) => ({ type: 'quotas', request }),
    (response) => {
      if (response.type === 'quotas') done({ call: 'quotas', quotas: response.quotas }, NO_HOLDS);
      else refuse(done, response.fault);
    },
    context.monotonic() + RESPONSE_MS_MAX,
  );
}

function alterQuota(context: RequestContext, { change, validateOnly }: AlterQuotaRequest, done: Done): void {
  context.tracker.ask<CatalogRequest, Listed>(
    catalogAddress(context.node),
    (request) => ({ type: 'alterQuota', request, change, validateOnly }),
    (response) => {
      if (response.type === 'quotas') done({ call: 'alterQuota' }, NO_HOLDS);
      else refuse(done, response.type === 'refused' ? response.fault : failed('INTERNAL', 'unexpected reply').fault);
    },
    context.monotonic() + RESPONSE_MS_MAX,
  );
}
