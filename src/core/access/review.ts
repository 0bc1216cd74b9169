/** Lists the objects that need an administrator's attention, and assigns users to them. */
import type { Authorizer, Principal, Right } from '../../model/access/access.ts';
import type { DelegationReport, Findings, ReviewQuery } from '../../model/access/delegations.ts';
import { denyIndirect } from './indirect.ts';

/** Keeps a response within the size of a frame's fields. */
const ITEMS_MAX = 500;

export class Review {
  readonly query: ReviewQuery;
  readonly #security: Authorizer;
  readonly #items = new Map<string, DelegationReport>();
  #more = false;

  constructor(security: Authorizer, query: ReviewQuery) {
    this.#security = security;
    this.query = query;
  }

  get findings(): Findings {
    return { items: [...this.#items.values()], more: this.#more };
  }

  /** Reports the object if it is selected. Returns the user that the caller must record in it, if any. */
  visit(
    type: DelegationReport['type'],
    name: string,
    runAs: Principal | undefined,
    rights: readonly Right[],
  ): Principal | undefined {
    const { query } = this;
    if ((query.type ?? type) !== type || (query.name ?? name) !== name) return undefined;
    if (query.ofUser !== undefined && query.ofUser !== runAs?.user) return undefined;
    const user = query.assign ?? runAs;
    const denied = denyIndirect(this.#security, user, rights);
    // A bulk assignment must not revive what a revocation has stopped.
    const isHealthy = denied === null && query.ofUser === undefined;
    if (query.name === undefined && runAs !== undefined && (query.assign !== undefined || isHealthy)) return undefined;
    this.add({
      items: [{ type, name, ...(user && { user: user.user }), ...(denied && { refusal: denied.message }) }],
      more: false,
    });
    return denied === null ? query.assign : undefined;
  }

  add({ items, more }: Findings): void {
    this.#more ||= more;
    for (const item of items) {
      const key = JSON.stringify(item);
      if (this.#items.size < ITEMS_MAX) this.#items.set(key, item);
      else this.#more ||= !this.#items.has(key);
    }
  }
}
