/** Counts messages by their exchange and routing key. */
import { copyKeysOf } from '../../src/protocols/amqp/properties.ts';
import type { Publish, Sent } from './contract.ts';

const ROUTES_MAX = 100;

export class SentCounts {
  /** The messages for the queue through the default exchange. */
  direct = 0;
  readonly routed: [...Sent][] = [];
  readonly #queue: string;

  constructor(queue: string) {
    this.#queue = queue;
  }

  /** Returns false if the message cannot be counted, because it has several keys or there are too many different ones. */
  add({ 1: exchange, 2: routingKey, 3: headers }: Publish): boolean {
    if (headers.length > 0 && copyKeysOf(headers).length > 0) return false;
    if (exchange === '') this.direct += Number(routingKey === this.#queue);
    else {
      const known = this.routed.find((sent) => sent[1] === routingKey && sent[0] === exchange);
      if (known === undefined) this.routed.push([exchange, routingKey, 1]);
      else known[2]++;
    }
    return this.routed.length <= ROUTES_MAX;
  }
}
