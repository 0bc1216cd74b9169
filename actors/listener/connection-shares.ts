/** Counts the connections of one listener against the shares of their users, from the login until they have closed. */
import type { Address } from '../../runtime/actor.ts';
import type { Authorizer, Principal } from '../../src/model/access/access.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import { Usage } from '../../src/model/budgets/usage.ts';
import type { Fault } from '../../src/model/faults.ts';
import { CONNECTION_BYTES } from '../connection-costs.ts';

export class ConnectionShares {
  readonly #security: Authorizer;
  /** All listeners of the shard draw on it. */
  readonly #memory: HeapBudget;
  readonly #limits: { readonly connectionsMax: number };
  readonly #refused: () => void;
  readonly #counts = new Usage();
  /** By actor name, the connections that count. The user is undefined until the login. */
  readonly #users = new Map<string, string | undefined>();

  constructor(
    { security, heapBudget }: { readonly security: Authorizer; readonly heapBudget: HeapBudget },
    limits: { readonly connectionsMax: number },
    refused: () => void,
  ) {
    this.#security = security;
    this.#memory = heapBudget;
    this.#limits = limits;
    this.#refused = refused;
  }

  /** For a new connection within the limit. Those in the operators' reserve do not count. */
  open({ name }: Pick<Address, 'name'>): void {
    if (this.#security.enabled) this.#users.set(name, undefined);
  }

  /** Call after each login. Returns a fault if the user has no room for the connection, which must then close. */
  admit({ name }: Pick<Address, 'name'>, principal: Principal): Fault | null {
    if (!this.#users.has(name) || this.#users.get(name) === principal.user) return null;
    const allowance = this.#security.allowance(principal);
    const exceeded =
      this.#counts.check(allowance, 1, { name: 'connections', size: this.#limits.connectionsMax }) ??
      this.#memory.checkConnection(allowance, CONNECTION_BYTES);
    if (exceeded === null) this.#assign(name, allowance?.user);
    else this.#refused();
    return exceeded;
  }

  close({ name }: Pick<Address, 'name'>): void {
    this.#assign(name, undefined);
    this.#users.delete(name);
  }

  /** Connections outlive their listener, which then no longer learns when they close. */
  dispose(): void {
    for (const name of this.#users.keys()) this.close({ name });
  }

  #assign(name: string, user: string | undefined): void {
    this.#charge(this.#users.get(name), -1);
    this.#charge(user, 1);
    this.#users.set(name, user);
  }

  #charge(user: string | undefined, count: number): void {
    this.#counts.add(user, count);
    this.#memory.attribute(user, count * CONNECTION_BYTES);
  }
}
