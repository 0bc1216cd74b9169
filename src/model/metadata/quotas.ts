/**
 * Client quotas, enforced with a token bucket per client and quota kind. Quotas are persisted and copied to every shard.
 * Only the catalog counts usage, in memory. The other shards remember which apps it has reported as overdrawn.
 */

import { DEBT_MS_MAX, QUOTAS_MAX, type Quota, type QuotaKind, THROTTLE_MS_MAX, USER_MARK } from '../budgets/quota.ts';
import { type Fault, fault } from '../faults.ts';

/** Bucket capacity, expressed as time at the client's rate. */
const BURST_MS = 250;
/** Cap on a single request-quota throttle, as in Kafka. The remaining debt carries over. */
const REQUEST_THROTTLE_MS_MAX = 1_000;
/** One percent of a second. */
const PERCENT_MS = 10;
/** Maximum number of buckets. The least recently used is evicted. */
const BUCKETS_MAX = 10_000;

interface Bucket {
  /** Remaining allowance in bytes or ms; negative if the client is in debt. */
  readonly tokens: number;
  readonly at: number;
}

const names = { produce: 'produceRate', fetch: 'fetchRate', request: 'requestPercentage' } as const;

export const throttleOf = (kind: QuotaKind, debtMs: number): number =>
  Math.min(debtMs, kind === 'request' ? REQUEST_THROTTLE_MS_MAX : THROTTLE_MS_MAX);

/** Replaces a client's quota. A quota without limits removes it. */
export interface QuotaRecord {
  readonly type: 'quota';
  readonly quota: Quota;
}

export class Quotas {
  /** Increases with every change. */
  version = 0;
  readonly #quotas = new Map<string | null, Quota>();
  readonly #buckets = new Map<string, Bucket>();
  /** For each overdrawn app, the monotonic time at which its produce debt falls to the longest throttle time. */
  readonly #overdrawnUntil = new Map<string, number>();

  get isEmpty(): boolean {
    return this.#quotas.size === 0;
  }

  get full(): boolean {
    return this.#quotas.size >= QUOTAS_MAX;
  }

  all(): IterableIterator<Quota> {
    return this.#quotas.values();
  }

  get(client: string | null): Quota | undefined {
    return this.#quotas.get(client);
  }

  *snapshot(): Generator<QuotaRecord> {
    for (const quota of this.all()) yield { type: 'quota', quota };
  }

  /** Replaces the client's quota. A quota without limits removes the entry. */
  put(quota: Quota): void {
    const { client, ...bounds } = quota;
    this.version++;
    if (client === USER_MARK) this.#overdrawnUntil.clear();
    else if (client?.startsWith(USER_MARK)) this.#overdrawnUntil.delete(client.slice(USER_MARK.length));
    if (Object.keys(bounds).length === 0) this.#quotas.delete(client);
    else this.#quotas.set(client, quota);
  }

  /** The client's allowance per second, in bytes or ms; null if unlimited. */
  rateOf(client: string, kind: QuotaKind): number | null {
    const { quota } = this.#find(client, kind);
    if (quota === undefined) return null;
    return kind === 'request' ? quota * PERCENT_MS : quota;
  }

  /** The quota that is set for the user, or else for the default user. Those of client ids are ignored. */
  rateOfUser(user: string, kind: QuotaKind): number | undefined {
    if (this.isEmpty) return undefined;
    return this.#quotas.get(USER_MARK + user)?.[names[kind]] ?? this.#quotas.get(USER_MARK)?.[names[kind]];
  }

  /** Records usage and returns the time until all of it is paid off, in whole ms. */
  charge(client: string, kind: QuotaKind, amount: number, now: number): number {
    const rate = this.rateOf(client, kind);
    if (rate === null) return 0;
    const key = `${kind} ${this.#find(client, kind).bucket}`;
    const perMs = rate / 1_000;
    const before = this.#buckets.get(key) ?? { tokens: BURST_MS * perMs, at: now };
    const gained = Math.min(BURST_MS * perMs, before.tokens + (now - before.at) * perMs);
    const debtMsMax = kind === 'request' ? THROTTLE_MS_MAX : DEBT_MS_MAX;
    const tokens = Math.max(-debtMsMax * perMs, gained - amount);
    this.#remember(key, { tokens, at: now });
    return Math.ceil(Math.max(0, -tokens / perMs));
  }

  /** An app is overdrawn while its produce debt exceeds the longest throttle time, so that throttling alone cannot enforce its rate. */
  noteDebt(app: string, debtMs: number, now: number): void {
    // The debt of a client id is not that of the whole app.
    if (this.rateOfUser(app, 'produce') !== undefined) this.#overdrawnUntil.set(app, now + debtMs - THROTTLE_MS_MAX);
  }

  /** How much longer the user is overdrawn, as far as this shard knows. */
  overdrawnMs(user: string | undefined, now: number): number {
    if (this.#overdrawnUntil.size === 0 || user === undefined) return 0;
    return Math.max(0, (this.#overdrawnUntil.get(user) ?? now) - now);
  }

  /** Returns the fault for a write of an overdrawn app. */
  checkDebt(user: string | undefined, now: number): Fault | null {
    if (user === undefined || this.overdrawnMs(user, now) === 0) return null;
    const rate = `${this.rateOfUser(user, 'produce')} bytes per second`;
    return {
      ...fault(
        'OVERLOADED',
        `app ${user} is more than ${THROTTLE_MS_MAX / 1_000} seconds over its produce rate of ${rate}`,
      ),
      hint: 'Send less or in smaller batches, or ask an administrator to raise the produce rate of the app.',
    };
  }

  /** Kafka's precedence: the user, the default user, the client id, the default client id. */
  #find(subject: string, kind: QuotaKind): { quota: number | undefined; bucket: string } {
    const [client = '', user] = subject.split(USER_MARK);
    const limitOf = (entity: string | null) => this.#quotas.get(entity)?.[names[kind]];
    const byUser = user === undefined ? undefined : this.rateOfUser(user, kind);
    return byUser === undefined
      ? { quota: limitOf(client) ?? limitOf(null), bucket: client }
      : { quota: byUser, bucket: USER_MARK + user };
  }

  /** Reinserts the bucket to keep the map in least-recently-used order. */
  #remember(key: string, bucket: Bucket): void {
    this.#buckets.delete(key);
    const oldest = this.#buckets.keys().next().value;
    if (this.#buckets.size >= BUCKETS_MAX && oldest !== undefined) this.#buckets.delete(oldest);
    this.#buckets.set(key, bucket);
  }
}
