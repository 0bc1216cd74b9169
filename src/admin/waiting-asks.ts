/**
 * Shares a caller's places on the admin port among the actors that it asks. One actor may use all of them, but gives them
 * up when another actor is asked. Otherwise a slow key would keep the caller from all its other keys.
 */
import { CallboardError } from '../client/errors.ts';
import { REQUESTS_MAX } from './connections.ts';
import type { Session } from './session.ts';

/** The remaining places let a further ask get as far as its route. */
const ASKS_MAX = REQUESTS_MAX['waiting read'] - 8;

interface Ask {
  readonly user: string;
  readonly actor: string;
  readonly controller: AbortController;
  readonly result: Promise<unknown>;
}

export class WaitingAsks {
  /** The oldest first. */
  readonly #asks = new Set<Ask>();

  /** @throws CallboardError OVERLOADED if there is no place, or TIMED_OUT if the ask has given its place up. */
  async run<T>(session: Session, actor: string, send: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { user } = session.principal;
    if (this.#asks.size >= ASKS_MAX || !session.hasPlace('waitingReads')) await this.#makeRoom(user, actor);
    if (this.#asks.size >= ASKS_MAX)
      throw new CallboardError('OVERLOADED', `${ASKS_MAX} asks are waiting on this node; retry shortly`);
    const controller = new AbortController();
    const result = session.waiting(() => send(controller.signal)).finally(() => this.#asks.delete(ask));
    const ask = { user, actor, controller, result };
    this.#asks.add(ask);
    return result.catch((error) => Promise.reject(controller.signal.aborted ? controller.signal.reason : error));
  }

  /** Ends the wait of the newest ask for the user's busiest actor, unless that has no more than its fair share. */
  async #makeRoom(user: string, actor: string): Promise<void> {
    const own = [...this.#asks].filter((ask) => ask.user === user && !ask.controller.signal.aborted);
    const countOf = (name: string): number => own.filter((ask) => ask.actor === name).length;
    const most = Math.max(0, ...own.map((ask) => countOf(ask.actor)));
    const displaced = own.findLast((ask) => countOf(ask.actor) === most);
    if (displaced === undefined || most <= 2 * (countOf(actor) + 1)) return;
    displaced.controller.abort(
      new CallboardError('TIMED_OUT', `${most} asks wait for this actor, and an ask for another one needed the place`, {
        hint: 'The actor may still handle the message. Only a request with the same request id is safe to repeat.',
      }),
    );
    await Promise.allSettled([displaced.result]);
  }
}
