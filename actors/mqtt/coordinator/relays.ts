/** The relays that were told to leave this coordinator out, and that must be woken before it gains a subscription. */
import type { Address } from '../../../runtime/actor.ts';
import type { ExtensionHost } from '../../queue-coordinator/extension.ts';
import { INTEREST, type RelayRequest } from '../contract.ts';

/** A relay that does not answer is probably on a node that has failed. */
const WAKE_MS_MAX = 2_000;

export class Relays {
  readonly #host: ExtensionHost;
  readonly #told = new Map<string, { readonly address: Address; readonly interest: number }>();

  constructor(host: ExtensionHost) {
    this.#host = host;
  }

  told(address: Address, interest: number): void {
    if (interest === INTEREST.all) this.#told.delete(address.name);
    else if (this.#told.get(address.name)?.interest !== interest) this.#told.set(address.name, { address, interest });
  }

  /** Calls back once every relay sends what the filters need. Until then, the caller must report that interest. */
  wake(filters: readonly string[], then: () => void): void {
    const { context, log } = this.#host;
    const needed = filters.some((filter) => filter.startsWith('$SYS')) ? INTEREST.all : INTEREST.messages;
    const asleep = [...this.#told.values()].filter(({ interest }) => (interest & needed) !== needed);
    let open = asleep.length;
    if (open === 0) then();
    for (const { address } of asleep)
      context.ask(
        { ...address, incarnation: 0 } as Address<RelayRequest>,
        { type: 'mqttWake' as const, log },
        () => {
          this.#told.delete(address.name);
          if (--open === 0) then();
        },
        context.monotonic() + WAKE_MS_MAX,
      );
  }
}
