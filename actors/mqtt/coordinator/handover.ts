/**
 * Keeps a client's order from one connection to the next. The earlier connection may leave publishes in flight, a will
 * or QoS 2 messages behind, which take other paths to the log. The next connection publishes only once they are stored.
 */
import type { Address } from '../../../runtime/actor.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { ExtensionHost } from '../../queue-coordinator/extension.ts';

interface Holds {
  count: number;
  readonly waiting: (() => void)[];
}

export class Handover {
  readonly #host: ExtensionHost;
  readonly #holds = new Map<string, Holds>();
  /** The client of each connection actor that has lost its session and may still be publishing. */
  readonly #draining = new Map<string, string>();

  constructor(host: ExtensionHost) {
    this.#host = host;
  }

  /** The client has a message that has not reached the log or the mover yet, until {@link Handover.release}. */
  hold(client: string): void {
    const holds = this.#holds.get(client) ?? { count: 0, waiting: [] };
    holds.count++;
    this.#holds.set(client, holds);
  }

  release(client: string): void {
    const holds = this.#holds.get(client);
    if (holds === undefined || --holds.count > 0) return;
    this.#holds.delete(client);
    for (const then of holds.waiting) then();
  }

  /** The connection must be watched, so that its end also counts as {@link Handover.drained}. */
  draining({ name }: Address, client: string): void {
    if (this.#draining.has(name)) return;
    this.#draining.set(name, client);
    this.hold(client);
  }

  drained({ name }: Address): void {
    const client = this.#draining.get(name);
    this.#draining.delete(name);
    if (client !== undefined) this.release(client);
  }

  /** Those of the topics that may still get a message from the client's earlier connections. */
  unsettled(client: string, topics: readonly TopicId[]): readonly TopicId[] {
    return this.#holds.has(client) ? topics : topics.filter((topic) => this.#host.isMovingTo(topic));
  }

  /** Moves do not name their client, so this waits for all that are pending to the topic. */
  whenSettled(client: string, topic: TopicId, then: () => void): void {
    const afterHolds = (): void => this.#host.whenMoved(then, topic);
    const holds = this.#holds.get(client);
    if (holds === undefined) afterHolds();
    else holds.waiting.push(afterHolds);
  }
}
