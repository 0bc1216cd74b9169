/**
 * On which connection each producer speaks (see {@link StaleConnectionGuard}). With protocol 1 a request that comes late of an ended
 * transaction is the same, bit for bit, as one of the next. Memory alone: once it is lost, all connections that there were
 * are doubted.
 */
import { type Connection, StaleConnectionGuard } from '../model/stale-connection-guard.ts';
import type { Decision, Writer } from './decide.ts';
import type { Transaction } from './transaction.ts';

export class ConnectionGuards {
  readonly #voices = new WeakMap<Transaction, StaleConnectionGuard>();
  readonly #since: number;

  /** @param since who was heard before is not known: connections from then on are believed, ms since 1970. */
  constructor(since = 0) {
    this.#since = since;
  }

  /** It began anew: whatever comes late has an older epoch. */
  hear(one: Transaction | undefined, openedAt: number): void {
    if (one !== undefined) this.#voices.set(one, new StaleConnectionGuard(openedAt));
  }

  /** Is it to ask again before this is done? */
  doubts(one: Transaction | undefined, by: Connection, decision: Decision<unknown>): boolean {
    if (one === undefined || decision.kind === 'refused' || decision.records.length === 0) return false;
    const voice = this.#voices.get(one) ?? new StaleConnectionGuard(this.#since);
    this.#voices.set(one, voice);
    return voice.requiresRetry(by);
  }
}

/** Beyond, the producer whose first offsets came longest ago is forgotten, and not doubted. */
const COMMITTERS_MAX = 10_000;

interface Committer {
  readonly epoch: number;
  readonly voice: StaleConnectionGuard;
}

/** The same of offsets, which come on connections to the coordinator of their group: who commits is known by its producer id. */
export class CommitConnectionGuards {
  readonly #committers = new Map<number, Committer>();

  /** Is it to ask again before this is done? One at an older epoch is not doubted here, but fenced. */
  doubts({ producer, epoch }: Writer, by: Connection): boolean {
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
