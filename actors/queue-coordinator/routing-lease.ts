/**
 * Bounds how long a deposed coordinator routes new records. It routes only within {@link ROUTING_LEASE_MS} of asking a
 * quorum to confirm its leadership, and its successor marks all that arrives until then as redelivered. So at most one
 * delivery of a message lacks that mark.
 */
import { RETRY_MS } from '../delivery/broker-client.ts';
import type { Engine } from './engine.ts';

const ROUTING_LEASE_MS = 2_000;
/** How long a successor allows for the lease, in case the clocks run at different rates. */
export const SUCCESSION_MS = 1.1 * ROUTING_LEASE_MS;

export class RoutingLease {
  readonly #engine: Engine;
  /** Monotonic ms. */
  #endsAt = Number.NEGATIVE_INFINITY;
  #isRenewing = false;
  /** Routing waits for a renewal. */
  isAwaited = false;

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** Whether records may be routed now. Starts a renewal when half of the lease is over. */
  check(): boolean {
    if (!this.#isNeeded) return true;
    const now = this.#engine.client.context.monotonic();
    if (now >= this.#endsAt - ROUTING_LEASE_MS / 2 && !this.#isRenewing) this.#renew(now);
    this.isAwaited = now >= this.#endsAt;
    return !this.isAwaited;
  }

  get #isNeeded(): boolean {
    const { client, extensions } = this.#engine;
    if (!client.metadata.clustered) return false;
    for (const extension of extensions.values()) if (extension.marksRedeliveries) return true;
    return false;
  }

  #renew(askedAt: number): void {
    const finish = (): void => {
      this.#isRenewing = false;
      this.isAwaited = false;
    };
    this.#isRenewing = true;
    this.#engine.whenConfirmed((failure) => {
      if (failure !== null) return void this.#engine.client.after(RETRY_MS, finish);
      this.#endsAt = askedAt + ROUTING_LEASE_MS;
      finish();
    });
  }
}
