/**
 * Renews the leases whose messages or settlements are held up by a transfer on a worker's connection. It uses a second
 * connection meanwhile, because its renewals would wait behind the same transfer.
 */
import { QUEUE_DEFAULTS, type QueueRef, type Settlement } from '../../model/queues/queue.ts';
import { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { readArrivingLeases } from '../network/wire.ts';
import { ignore } from '../wait.ts';

interface Leases {
  readonly queue: QueueRef;
  readonly settlements: readonly Omit<Settlement, 'action'>[];
}

/** On a full link, a new login can take longer than a short lease. */
const SECOND_IDLE_MS = 30_000;
/** A transfer pauses while TCP repairs a loss. */
const TRANSFER_GAP_MS_MAX = 5_000;

export class LeaseKeeper {
  leaseMs = QUEUE_DEFAULTS.leaseMs;
  readonly #connection: ReconnectingConnection;
  /** The settlements without a response, and when each was sent or its leases were last renewed. */
  readonly #unconfirmed = new Map<Leases, number>();
  #second: ReconnectingConnection | undefined;
  #usedAtMs = 0;
  #arrivingRenewedAtMs = -Infinity;

  constructor(connection: ReconnectingConnection) {
    this.#connection = connection;
    connection.onSweep = (partial) => this.#check(partial);
    connection.onEnded = () => this.#closeSecond();
  }

  /** Keeps the settlements' leases until the returned function is called. */
  keep(queue: QueueRef, given: readonly Settlement[]): () => void {
    const settlements = given.map(({ first, last, leaseId = 0, action, delayMs }) =>
      action === 'extend' && delayMs !== undefined ? { first, last, leaseId, delayMs } : { first, last, leaseId },
    );
    const leases = { queue, settlements };
    this.#unconfirmed.set(leases, this.#nowMs());
    return () => void this.#unconfirmed.delete(leases);
  }

  #check(partial: Uint8Array | undefined): void {
    const now = this.#nowMs();
    const arriving = partial && readArrivingLeases(partial);
    this.leaseMs = arriving?.leaseMs ?? this.leaseMs;
    if (now - this.#usedAtMs > Math.max(this.leaseMs, SECOND_IDLE_MS)) this.#closeSecond();
    const dueMs = now - this.leaseMs / 6;
    const { transferAtMs, frameAtMs } = this.#connection.link;
    if (transferAtMs < now - Math.max(this.leaseMs / 6, TRANSFER_GAP_MS_MAX)) return;
    if (arriving !== undefined && Math.max(frameAtMs, this.#arrivingRenewedAtMs) <= dueMs) {
      this.#arrivingRenewedAtMs = now;
      for (const leases of arriving.parts) this.#renew(leases);
    }
    for (const [leases, sinceMs] of this.#unconfirmed) {
      if (sinceMs > dueMs) continue;
      this.#unconfirmed.set(leases, now);
      this.#renew(leases);
    }
  }

  /** A refusal needs no report: the lease has been settled meanwhile, or its settlement will be refused too. */
  #renew({ queue, settlements: ranges }: Leases): void {
    if (ranges.length === 0) return;
    this.#usedAtMs = this.#nowMs();
    this.#second ??= new ReconnectingConnection(this.#connection.options);
    const settlements = ranges.map((range) => ({ ...range, action: 'extend' }) as const);
    this.#second.call({ call: 'settle', queue, settlements }, { timeoutMs: this.leaseMs }).catch(ignore);
  }

  #closeSecond(): void {
    this.#second?.close();
    this.#second = undefined;
  }

  #nowMs(): number {
    return this.#connection.options.world.clock.monotonicMs();
  }
}
