/**
 * Counts retained messages against memory, `mqtt.retainedMax` and the shares of their users. A record does not name its publisher and is
 * indexed only after its acknowledgement, so a publisher first claims the topic name. Claims are not logged.
 */

import type { RetainedIndex } from '../../../src/core/routing/retained-index.ts';
import type { Allowance } from '../../../src/model/access/access.ts';
import { Usage } from '../../../src/model/budgets/usage.ts';
import type { Fault } from '../../../src/model/faults.ts';
import { TOO_MANY_RETAINED } from '../contract.ts';
import type { Environment } from './environment.ts';

interface Claim {
  /** Undefined if no share applies, or the claim is that of a will which has `exceeded` the share. */
  readonly user: string | undefined;
  readonly exceeded: Fault | null;
  /** Admitted messages that the store has not seen yet. */
  messages: number;
  /** When to assume that they were never stored, in Unix ms. */
  readonly until: number;
}

const ENTRY_BYTES = 30;
const CLAIM_BYTES = 180;
/** A publish that fails does not withdraw its claim, which counts against the user's share until it expires. */
const CLAIM_MS = 60_000;
/** Messages that can no longer be refused may exceed `mqtt.retainedMax` by this share. */
const RESERVE = 0.01;

/** What names have in common is counted for each, so that deleting one name cannot hide it. */
const bytesOf = (name: string): number => ENTRY_BYTES + name.length;

export class RetainedShares {
  readonly #environment: Environment;
  readonly #index: RetainedIndex;
  readonly #claims = new Map<string, Claim>();
  readonly #counts = new Usage();
  /** The names that are granted, but not in the index yet. */
  #reserved = 0;

  constructor(environment: Environment, index: RetainedIndex) {
    this.#environment = environment;
    this.#index = index;
  }

  /** A name counts against the user who first retained a message under it. */
  userOf(name: string): string | undefined {
    return this.#index.get(name)?.user ?? this.#claims.get(name)?.user;
  }

  /** How many more names `mqtt.retainedMax` allows. */
  get room(): number {
    return this.#environment.options.retainedMax - this.#index.size - this.#reserved;
  }

  /** Returns a fault if the store has no room for this additional name. */
  checkRoom(name: string, isAccepted: boolean): Fault | null {
    const reserve = isAccepted ? Math.floor(RESERVE * this.#environment.options.retainedMax) : 0;
    return this.room + reserve > 0 || this.isGranted(name) ? null : TOO_MANY_RETAINED;
  }

  /** Returns a fault if the user has no room for this additional name. */
  check(allowance: Allowance | undefined, name: string): Fault | null {
    const { options, host } = this.#environment;
    const budget = { name: 'retainedMessages', size: options.retainedMax } as const;
    const tooMany = this.#counts.check(allowance, 1, budget);
    return tooMany ?? host.budget.checkShare(allowance, 'queueMemory', 'QUEUE_FULL', bytesOf(name));
  }

  /** @param dueAt when the message will be stored, in Unix ms. */
  claim(allowance: Allowance | undefined, name: string, dueAt: number, isWill = false): Fault | null {
    const { now, host } = this.#environment;
    const known = this.#claims.get(name);
    const isNew = this.#index.get(name) === undefined && !this.isGranted(name);
    if (isNew && !isWill && host.budget.full) return host.refusal('another retained message');
    const exceeded = isNew ? (this.check(allowance, name) ?? this.checkRoom(name, isWill)) : null;
    if (exceeded !== null && !isWill) return exceeded;
    const claim: Claim = {
      user: exceeded === null ? (this.userOf(name) ?? allowance?.user) : undefined,
      exceeded,
      messages: (known?.messages ?? 0) + 1,
      until: Math.max(known?.until ?? 0, Math.max(dueAt, now) + CLAIM_MS),
    };
    this.recount(name, () => this.#claims.set(name, claim));
    if (known === undefined) host.charge(CLAIM_BYTES + 2 * name.length);
    return null;
  }

  isGranted(name: string): boolean {
    return this.#claims.get(name)?.exceeded === null;
  }

  /** Why a will under this name may not be retained, if it may not. */
  refusalOf(name: string): Fault | null {
    return this.#claims.get(name)?.exceeded ?? null;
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
    const wasReserved = this.#isReserved(name);
    change();
    this.#reserved += Number(this.#isReserved(name)) - Number(wasReserved);
    const after = this.userOf(name);
    if (before === after) return;
    this.#count(before, name, -1);
    this.#count(after, name, 1);
  }

  #isReserved(name: string): boolean {
    return this.isGranted(name) && this.#index.get(name) === undefined;
  }

  #count(user: string | undefined, name: string, sign: 1 | -1): void {
    this.#counts.add(user, sign);
    this.#environment.host.attribute(user, sign * bytesOf(name));
  }

  #release(name: string): void {
    this.recount(name, () => this.#claims.delete(name));
    this.#environment.host.charge(-CLAIM_BYTES - 2 * name.length);
  }
}
