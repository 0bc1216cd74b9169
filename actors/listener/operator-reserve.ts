/**
 * The native connections beyond `limits.connections`. They are for the CLI and the admin server, so that an operator can
 * still raise the limit. A new one replaces an old one, so no client can occupy them all.
 */
import type { Address, Context } from '../../runtime/actor.ts';
import type { Fault } from '../../src/model/faults.ts';
import { OPERATOR_CONNECTIONS_MAX, OPERATOR_HELLO_MS_MAX } from '../../src/model/limits.ts';
import type { ProtocolSession } from '../../src/protocols/session.ts';
import type { Inbox as ConnectionInbox } from '../connection/connection.ts';
import type { Continuation } from '../messaging/continuation.ts';

interface Reserved {
  readonly address: Address<ConnectionInbox>;
  readonly session: ProtocolSession;
}

export class OperatorReserve {
  readonly #context: Context<Continuation>;
  /** By actor name. Includes the connections that are closing. */
  readonly #all = new Map<string, Reserved>();
  /** Oldest first. */
  readonly #open = new Set<Reserved>();

  constructor(context: Context<Continuation>) {
    this.#context = context;
  }

  get size(): number {
    return this.#all.size;
  }

  add(connection: Reserved, refusal: Fault): void {
    connection.session.admitOnlyOperators?.(refusal);
    const candidates = this.#open.size < OPERATOR_CONNECTIONS_MAX ? [] : [...this.#open];
    const replaced = candidates.find(({ session }) => !session.established) ?? candidates[0];
    if (replaced !== undefined) this.#dismiss(replaced, refusal);
    this.#all.set(connection.address.name, connection);
    this.#open.add(connection);
    const dismissIfSilent = (): void => {
      if (!connection.session.established) this.#dismiss(connection, refusal);
    };
    this.#context.after(OPERATOR_HELLO_MS_MAX, dismissIfSilent);
  }

  /** Returns what became of a closed connection, or null if it was within the limit. */
  remove({ name }: Address): 'accepted' | 'refused' | null {
    const connection = this.#all.get(name);
    if (connection === undefined) return null;
    this.#all.delete(name);
    this.#open.delete(connection);
    return connection.session.established ? 'accepted' : 'refused';
  }

  #dismiss(connection: Reserved, fault: Fault): void {
    // Unlike a request, a reply is never refused by a full mailbox.
    if (this.#open.delete(connection))
      this.#context.reply(connection.address, { type: 'broken', head: [], fault } satisfies ConnectionInbox);
  }
}
