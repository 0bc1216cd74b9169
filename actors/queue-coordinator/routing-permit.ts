/**
 * Keeps a deposed coordinator from making deliveries that need no commit. It routes and delivers only shortly after asking
 * a quorum to confirm its leadership, and so stops before its node can time out. Some failures are noticed sooner, so its
 * successor marks all that arrives within {@link ROUTING_PERMIT_MS} as redelivered.
 */
import { RETRY_MS } from '../delivery/broker-client.ts';
import type { Commits } from './roles.ts';

const ROUTING_PERMIT_MS = 2_000;
/** A node times out counting from its last heartbeat, of which a failure timeout has at least four. */
const FAILURE_TIMEOUT_SHARE = 0.75;
/** How long a successor allows for the permit, in case the clocks run at different rates. */
export const SUCCESSION_MS = 1.1 * ROUTING_PERMIT_MS;

export class RoutingPermit {
  readonly #engine: Commits;
  readonly #lengthMs: number;
  /** Monotonic ms. */
  #endsAt = Number.NEGATIVE_INFINITY;
  #isRenewing = false;
  /** Routing waits for a renewal. */
  isAwaited = false;

  constructor(engine: Commits) {
    this.#engine = engine;
    const timeoutMs = engine.init.cluster?.failureTimeoutMs ?? Number.POSITIVE_INFINITY;
    this.#lengthMs = Math.min(ROUTING_PERMIT_MS, FAILURE_TIMEOUT_SHARE * timeoutMs);
  }

  /** Whether records may be routed and delivered now. */
  check(): boolean {
    if (!this.#isNeeded) return true;
    this.renewIfDue();
    this.isAwaited = this.#engine.client.context.monotonic() >= this.#endsAt;
    return !this.isAwaited;
  }

  /** Starts a renewal when half of the permit is over. */
  renewIfDue(): void {
    if (this.#isRenewing || !this.#isNeeded) return;
    const now = this.#engine.client.context.monotonic();
    if (now >= this.#endsAt - this.#lengthMs / 2) this.#renew(now);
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
    this.#engine.confirm((failure) => {
      if (failure !== null) return void this.#engine.client.after(RETRY_MS, finish);
      this.#endsAt = askedAt + this.#lengthMs;
      finish();
    });
  }
}
