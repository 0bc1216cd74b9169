/**
 * Counts undeliverable messages by message type, receiver kind and reason. Logs the first of each category and then
 * periodic totals. Messages to an actor that has ended are logged at debug level only, since any disconnect causes
 * some.
 *
 * Lives on: every shard. View: the messages that its shard could not deliver.
 */
import type { NodeId } from '../src/model/ids.ts';
import type { Actor, Address, Context, Kind, Message } from './actor.ts';

/** Users see this name in lists of actors, and the counter `dead_letters` in the metrics, so both stay. */
export const UNDELIVERABLE_KIND = 'dead-letters';

/** The reason if the target incarnation has ended. */
export const GONE = 'gone';

export interface Undeliverable extends Message {
  readonly type: 'undeliverable';
  /** Type of the message that could not be delivered. */
  readonly letter: string;
  readonly to: Address;
  readonly from: Address;
  readonly reason: string;
}
type Inbox = Undeliverable | { readonly type: 'report' };

export interface UndeliverableView {
  readonly total: number;
  readonly kinds: readonly { readonly what: string; readonly count: number }[];
}

const REPORT_EVERY_MS = 60_000;
/** Categories beyond this limit are counted together as `others`. */
const KINDS_MAX = 1_000;

export const undeliverableAddress = (node: NodeId, shard: number): Address<Undeliverable> => ({
  node,
  name: `${UNDELIVERABLE_KIND}/${shard}`,
  incarnation: 0,
});

class UndeliverableLog implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #counts = new Map<string, number>();
  /** Undeliverable messages since the last logged total. */
  #unreported = 0;

  constructor(context: Context<Inbox>) {
    this.#context = context;
  }

  receive(message: Inbox): void {
    switch (message.type) {
      case 'undeliverable':
        this.#count(message);
        break;
      case 'report':
        this.#context.log.warn({ letters: this.#unreported }, 'more messages between actors could not be delivered');
        this.#unreported = 0;
        break;
    }
  }

  inspect(): UndeliverableView {
    const kinds = [...this.#counts].map(([what, count]) => ({ what, count }));
    return { total: kinds.reduce((sum, { count }) => sum + count, 0), kinds };
  }

  #count({ letter, to, from, reason }: Undeliverable): void {
    const kind = to.name.split('/', 1)[0] as string;
    const what = `${letter} to ${kind}: ${reason}`;
    const known = this.#counts.get(what);
    if (known === undefined && this.#counts.size < KINDS_MAX) {
      this.#counts.set(what, 1);
      const { log } = this.#context;
      const fields = { letter, to: to.name, from: from.name, reason };
      if (reason === GONE) log.debug(fields, 'dropped a message for an actor that has ended');
      else
        log.warn(
          { ...fields, manual: 'docs/reference/symptoms.md#warnings-during-a-restart' },
          'a message between actors could not be delivered',
        );
      return;
    }
    const counted = known === undefined ? 'others' : what;
    this.#counts.set(counted, (this.#counts.get(counted) ?? 0) + 1);
    if (reason !== GONE && this.#unreported++ === 0) this.#context.after(REPORT_EVERY_MS, { type: 'report' });
  }
}

export const undeliverableLog: Kind = {
  make: (context: Context<Inbox>) => new UndeliverableLog(context),
  supervision: { directive: 'restart', crashesMax: 10, windowMs: 60_000, backoffMs: [100, 10_000] },
  place: (key) => Number(key),
  begins: 'start',
  keys: (shards) => Array.from({ length: shards }, (_, shard) => String(shard)),
  mailboxMax: 1_000,
};
