/**
 * Keeps a client's order from one connection to the next. The earlier connection may leave publishes in flight, a will
 * or QoS 2 messages behind, which take other paths to the log. The next connection publishes only once they are stored.
 */

import type { Principal } from '../../../src/model/access/access.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { Mover } from '../../delivery/mover.ts';
import type { Session } from './session.ts';

/** The name of a connection actor that has lost its session, or the id of a will that is due. */
type Holder = string | number;

/** What the coordinator needs in order to store a connection's messages. */
export interface Sender {
  readonly session: Session;
  readonly principal: Principal;
}

interface Hold {
  /** Set for a replaced connection, which may still send the messages that it has read. */
  readonly sender: Sender | undefined;
  readonly client: string;
  /** Called when this hold and all the client's earlier ones have ended. */
  readonly waiting: (() => void)[];
}

export class Handover {
  readonly #mover: Pick<Mover, 'isMovingTo' | 'whenMoved'>;
  readonly #holds = new Map<Holder, Hold>();
  /** Oldest first. */
  readonly #byClient = new Map<string, Hold[]>();

  constructor(mover: Pick<Mover, 'isMovingTo' | 'whenMoved'>) {
    this.#mover = mover;
  }

  /** The holder has messages of the client that have not reached the log or the mover yet. Idempotent. */
  hold(holder: Holder, client: string, sender?: Sender): void {
    if (this.#holds.has(holder)) return;
    const hold = { client, sender, waiting: [] };
    this.#holds.set(holder, hold);
    if (this.#byClient.get(client)?.push(hold) === undefined) this.#byClient.set(client, [hold]);
  }

  release(holder: Holder): void {
    const hold = this.#holds.get(holder);
    if (hold === undefined) return;
    this.#holds.delete(holder);
    const holds = this.#byClient.get(hold.client) as Hold[];
    const index = holds.indexOf(hold);
    holds.splice(index, 1);
    if (holds.length === 0) this.#byClient.delete(hold.client);
    for (const then of hold.waiting) after(holds[index - 1], then);
  }

  senderOf(connection: string): Sender | undefined {
    return this.#holds.get(connection)?.sender;
  }

  /** Whether the holder waits for an earlier hold of its client. */
  isBehind(holder: Holder): boolean {
    const hold = this.#holds.get(holder);
    return hold !== undefined && this.#byClient.get(hold.client)?.[0] !== hold;
  }

  isHeld(client: string): boolean {
    return this.#byClient.has(client);
  }

  /** Calls back once the client's holds before the holder's own have ended; all of them, if it has none. */
  whenFirst(holder: Holder, client: string, then: () => void): void {
    const holds = this.#byClient.get(client) ?? [];
    const own = this.#holds.get(holder);
    after(own === undefined ? holds.at(-1) : holds[holds.indexOf(own) - 1], then);
  }

  /** Those of the topics that may still get a message from the client's earlier connections. */
  unsettled(client: string, topics: readonly TopicId[]): readonly TopicId[] {
    return this.isHeld(client) ? topics : topics.filter((topic) => this.#mover.isMovingTo(topic));
  }

  /**
   * A connection that has already been replaced waits only for its predecessors. Moves do not name their client, so it
   * then waits for all that are pending to the topic.
   */
  whenSettled(connection: string, client: string, topic: TopicId, then: () => void): void {
    this.whenFirst(connection, client, () => this.#mover.whenMoved(then, topic));
  }
}

function after(hold: Hold | undefined, then: () => void): void {
  if (hold === undefined) then();
  else hold.waiting.push(then);
}
