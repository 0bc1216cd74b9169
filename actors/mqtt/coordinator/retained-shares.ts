/**
 * Counts retained messages against the shares of their users. A record does not name its publisher and is indexed
 * only after its acknowledgement, so a publisher first claims the topic name. Claims are not logged.
 */
import type { Allowance } from '../../../src/model/access.ts';
import type { Fault } from '../../../src/model/faults.ts';
import { Usage } from '../../../src/model/usage.ts';
import { NameTree } from '../../../src/routing/name-tree.ts';
import type { Environment } from './environment.ts';

interface Claim {
  readonly user: string;
  /** Admitted messages that the store has not seen yet. */
  messages: number;
  /** When to assume that they were never stored, in Unix ms. */
  until: number;
}

export const ENTRY_BYTES = 150;
const CLAIM_BYTES = 120;
const CLAIM_MS = 60_000;

/** Levels that names have in common are counted for each, so that deleting one name cannot hide them. */
const bytesOf = (name: string): number => ENTRY_BYTES + name.length + NameTree.bytesMaxOf(name);

export class RetainedShares {
  readonly #environment: Environment;
  readonly #index: NameTree<{ readonly user?: string }>;
  readonly #claims = new Map<string, Claim>();
  readonly #counts = new Usage();

  constructor(environment: Environment, index: NameTree<{ readonly user?: string }>) {
    this.#environment = environment;
    this.#index = index;
  }

  /** A name counts against the user who first retained a message under it. */
  userOf(name: string): string | undefined {
    return this.#index.get(name)?.user ?? this.#claims.get(name)?.user;
  }

  /** Returns a fault if the user has no room for this additional name. */
  check(allowance: Allowance | undefined, name: string): Fault | null {
    const { options, host } = this.#environment;
    const budget = { size: options.retainedMax, unit: 'retained messages', code: 'QUEUE_FULL' } as const;
    return this.#counts.check(allowance, 1, budget) ?? host.checkAllowance(allowance, bytesOf(name));
  }

  /** @param dueAt when the message will be stored, in Unix ms. */
  claim(allowance: Allowance, name: string, dueAt: number): Fault | null {
    const until = Math.max(dueAt, this.#environment.now) + CLAIM_MS;
    const known = this.#claims.get(name);
    if (known !== undefined) {
      known.messages++;
      known.until = Math.max(known.until, until);
      return null;
    }
    const exceeded = this.#index.get(name) === undefined ? this.check(allowance, name) : null;
    if (exceeded !== null) return exceeded;
    this.recount(name, () => this.#claims.set(name, { user: this.userOf(name) ?? allowance.user, messages: 1, until }));
    this.#environment.host.charge(CLAIM_BYTES + name.length);
    return null;
  }

  /** Call when the store has processed a message with a payload. */
  arrived(name: string): void {
    const claim = this.#claims.get(name);
    if (claim !== undefined && --claim.messages === 0) this.#release(name);
  }

  sweep(): void {
    const { now } = this.#environment;
    for (const [name, { until }] of this.#claims) if (until < now) this.#release(name);
  }

  /** Every change of the index or the claims goes through here. */
  recount(name: string, change: () => void): void {
    const before = this.userOf(name);
    change();
    const after = this.userOf(name);
    if (before === after) return;
    this.#count(before, name, -1);
    this.#count(after, name, 1);
  }

  #count(user: string | undefined, name: string, sign: 1 | -1): void {
    this.#counts.add(user, sign);
    this.#environment.host.attribute(user, sign * bytesOf(name));
  }

  #release(name: string): void {
    this.recount(name, () => this.#claims.delete(name));
    this.#environment.host.charge(-CLAIM_BYTES - name.length);
  }
}
