/**
 * An in-memory {@link StaleConnectionGuard} per producer. In transaction protocol 1, a delayed request from a finished
 * transaction is identical to one from the next, so only its connection gives it away. After a reload, all existing
 * connections are treated as possibly stale.
 */
import { type Connection, StaleConnectionGuard } from '../../model/groups/stale-connection-guard.ts';
import type { Decision, Writer } from './decide.ts';
import type { Transaction } from './transaction.ts';

export class ConnectionGuards {
  readonly #guards = new WeakMap<Transaction, StaleConnectionGuard>();
  readonly #since: number;

  /** @param since connections opened from this Unix time (ms) onwards are trusted. */
  constructor(since = 0) {
    this.#since = since;
  }

  /** Resets the guard after InitProducerId, whose new epoch fences earlier requests. */
  hear(transaction: Transaction | undefined, openedAt: number): void {
    if (transaction !== undefined) this.#guards.set(transaction, new StaleConnectionGuard(openedAt));
  }

  /** True if the request would change state and may be stale, so the client must send it again. */
  requiresRetry(transaction: Transaction | undefined, by: Connection, decision: Decision<unknown>): boolean {
    if (transaction === undefined || decision.kind === 'refused' || decision.records.length === 0) return false;
    const guard = this.#guards.get(transaction) ?? new StaleConnectionGuard(this.#since);
    this.#guards.set(transaction, guard);
    return guard.requiresRetry(by);
  }
}

/** Maximum number of tracked producers. The oldest is evicted, and its next request is trusted. */
const COMMITTERS_MAX = 10_000;

interface Committer {
  readonly epoch: number;
  readonly voice: StaleConnectionGuard;
}

/** Guards transactional offset commits, by producer id. They arrive on connections to the group coordinator. */
export class CommitConnectionGuards {
  readonly #committers = new Map<number, Committer>();

  /** True if the request may be stale and must be sent again. An older epoch passes here and is fenced later. */
  requiresRetry({ producer, epoch }: Writer, by: Connection): boolean {
    const known = this.#committers.get(producer);
    if (known !== undefined && known.epoch === epoch) return known.voice.requiresRetry(by);
    if (known === undefined || known.epoch < epoch)
      this.#begin(producer, { epoch, voice: new StaleConnectionGuard(by.openedAt) });
    return false;
  }

  #begin(producer: number, committer: Committer): void {
    this.#committers.delete(producer);
    this.#committers.set(producer, committer);
    if (this.#committers.size <= COMMITTERS_MAX) return;
    for (const oldest of this.#committers.keys()) {
      this.#committers.delete(oldest);
      break;
    }
  }
}
