/**
 * On which connection somebody speaks. A request that was on its way for long may do harm by now, and looks like one that is
 * meant; but it comes on another connection, for the requests of one come in their order, and on an older one, for its sender
 * has given that up. So what would change something and comes on an older connection than the sender was heard on is told to
 * come again. A sender that is alive there does, and is not doubted any more: it speaks on several. What lay about on an old
 * connection never comes again.
 */

export interface Connection {
  readonly name: string;
  /** Ms since 1970; a clock that is set back costs a retry. */
  readonly openedAt: number;
}

export class StaleConnectionGuard {
  /** Of the newest connection that was heard. */
  #openedAt: number;
  /** Was told to come again. */
  #knocked: string | null = null;
  /** Somebody came again: there are several connections in use. */
  #several = false;

  constructor(openedAt: number) {
    this.#openedAt = openedAt;
  }

  hear(openedAt: number): void {
    if (openedAt > this.#openedAt) this.#openedAt = openedAt;
  }

  /** Is it to ask again before this is done? */
  requiresRetry(by: Connection): boolean {
    if (by.openedAt >= this.#openedAt) this.#openedAt = by.openedAt;
    else if (this.#knocked === by.name) this.#several = true;
    else if (!this.#several) {
      this.#knocked = by.name;
      return true;
    }
    return false;
  }
}
