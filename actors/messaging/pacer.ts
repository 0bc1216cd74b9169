/**
 * Applies users' quotas to bytes that no request carries: pushed deliveries, and what the broker writes for a user later.
 * The bytes pass first and are charged afterwards. The user then waits for the debt that its quota had at that moment, so
 * this work makes progress even while other clients keep the quota exhausted.
 */
import type { Context } from '../../runtime/actor.ts';
import { type QuotaKind, THROTTLE_MS_MAX, USER_MARK } from '../../src/model/budgets/quota.ts';
import { throttleOf } from '../../src/model/metadata/quotas.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../catalog/contract.ts';

const RESPONSE_MS_MAX = 30_000;
const UNREPORTED_SECONDS_MAX = 0.25;

/** Reports usage to the node's catalog, and passes the throttle time and the whole debt to `then`, or 0 if there is no response. */
export function reportUsage(
  actor: Context<never>,
  client: string,
  kind: QuotaKind,
  amount: number,
  then: (throttleMs: number, debtMs: number) => void,
): void {
  actor.ask<CatalogRequest, CatalogResponse & { type: 'charged' }>(
    catalogAddress(actor.node),
    { type: 'charge', client, kind, amount },
    (response) => {
      const debtMs = response.type === 'charged' ? response.debtMs : 0;
      then(throttleOf(kind, debtMs), debtMs);
    },
    actor.monotonic() + RESPONSE_MS_MAX,
  );
}

export class Pacer {
  readonly #context: Context<never>;
  readonly #metadata: ShardMetadata;
  readonly #kind: 'produce' | 'fetch';
  readonly #waiting = new Set<string>();
  /** For each user with a report in flight, the bytes that have passed since it was sent. */
  readonly #unreported = new Map<string, number>();

  constructor(context: Context<never>, metadata: ShardMetadata, kind: 'produce' | 'fetch') {
    this.#metadata = metadata;
    this.#context = context;
    this.#kind = kind;
  }

  /** Whether the user's next bytes must wait: for its debt, or because too many have passed to go on without a report. */
  isWaiting(user: string | undefined): boolean {
    if (user === undefined || this.#waiting.size + this.#unreported.size === 0) return false;
    const { quotas, quotaShares } = this.#metadata;
    const rate = (quotas.rateOfUser(user, this.#kind) ?? Number.POSITIVE_INFINITY) / quotaShares;
    return this.#waiting.has(user) || (this.#unreported.get(user) ?? 0) > UNREPORTED_SECONDS_MAX * rate;
  }

  /** Does nothing for a user without a quota. */
  charge(user: string | undefined, bytes: number): void {
    if (user === undefined || this.#metadata.quotas.rateOfUser(user, this.#kind) === undefined) return;
    const earlier = this.#unreported.get(user);
    this.#unreported.set(user, earlier === undefined ? 0 : earlier + bytes);
    if (earlier !== undefined) return;
    this.#report(user, bytes, (throttleMs) => {
      const later = this.#unreported.get(user) ?? 0;
      this.#unreported.delete(user);
      if (!this.#waiting.has(user)) this.#wait(user, throttleMs);
      if (later > 0) this.charge(user, later);
    });
  }

  /** The longest throttle time stands for a debt of any size, so the quota is then asked again. */
  #wait(user: string, throttleMs: number): void {
    if (throttleMs === 0) {
      this.#waiting.delete(user);
      return;
    }
    this.#waiting.add(user);
    this.#context.alarm(this.#context.monotonic() + throttleMs, () => {
      if (throttleMs < THROTTLE_MS_MAX) this.#waiting.delete(user);
      else this.#report(user, 0, (nextMs) => this.#wait(user, nextMs));
    });
  }

  #report(user: string, bytes: number, then: (throttleMs: number) => void): void {
    reportUsage(this.#context, USER_MARK + user, this.#kind, bytes, then);
  }
}
