/**
 * The sessions that a coordinator has taken over, until their connections have found it.
 *
 * An MQTT session can resume only after routing has caught up, while routing waits for the sessions' connections. So
 * routing stops waiting for a connection as soon as the connection asks to resume.
 */
import type { Address } from '../../../runtime/actor.ts';
import { onNode } from '../../../runtime/address.ts';
import type { BrokerClient } from '../../delivery/broker-client.ts';
import { RETURN_MS_MAX } from '../contract.ts';

/** Priorities, length limits and a time to live of 0 depend on the consumers' credit, so messages wait this long for it. */
const HOLD_MS_MAX = 300;

export class Arrivals {
  readonly #client: BrokerClient;
  /** By the name of the connection's actor: ends its session. */
  readonly #expected = new Map<string, () => void>();
  #isHolding = false;

  constructor(client: BrokerClient) {
    this.#client = client;
  }

  get holdsMessages(): boolean {
    return this.#isHolding && this.#expected.size > 0;
  }

  /** Watches the connection, and returns its address as this node must use it. */
  expect(connection: Address, giveUp: (address: Address) => void): Address {
    const client = this.#client;
    const address = onNode(client.context.node, connection);
    if (this.#expected.size === 0) {
      this.#isHolding = true;
      client.after(HOLD_MS_MAX, () => {
        this.#isHolding = false;
      });
      client.after(RETURN_MS_MAX, () => {
        for (const end of this.#expected.values()) end();
        this.#expected.clear();
      });
    }
    this.#expected.set(address.name, () => giveUp(address));
    client.context.watch(address);
    return address;
  }

  /** The connection has returned or ended. */
  forget({ name }: Address): void {
    this.#expected.delete(name);
  }
}
