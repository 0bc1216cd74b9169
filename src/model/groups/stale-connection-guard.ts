/**
 * Detects delayed requests from a connection that the client has abandoned. Such a request looks valid but may undo
 * newer work.
 *
 * Requests on one connection arrive in order, so a stale one can only come from an older connection. A state-changing
 * request on an older connection therefore gets a retriable error. A live client retries; an abandoned request is never
 * repeated.
 */

export interface Connection {
  readonly name: string;
  /** In ms since the Unix epoch. A clock that steps back only costs a retry. */
  readonly openedAt: number;
}

export class StaleConnectionGuard {
  /** When the client's newest connection was opened. */
  #newestOpenedAt: number;
  /** The last connection that was told to retry. */
  #lastRejected: string | null = null;
  #usesMultipleConnections = false;

  constructor(openedAt: number) {
    this.#newestOpenedAt = openedAt;
  }

  observe(openedAt: number): void {
    if (openedAt > this.#newestOpenedAt) this.#newestOpenedAt = openedAt;
  }

  /**
   * Returns true if the request may be stale because the client has since used a newer connection. A retry on the same
   * old connection shows that the client uses several, and disables the check.
   */
  requiresRetry(connection: Connection): boolean {
    if (connection.openedAt >= this.#newestOpenedAt) this.#newestOpenedAt = connection.openedAt;
    else if (this.#lastRejected === connection.name) this.#usesMultipleConnections = true;
    else if (!this.#usesMultipleConnections) {
      this.#lastRejected = connection.name;
      return true;
    }
    return false;
  }
}
