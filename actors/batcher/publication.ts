/** One `publish` request, until each of its messages has an outcome. */
import type { Address } from '../../runtime/actor.ts';
import type { PublishOutcome } from '../../src/model/message.ts';
import type { BatcherRequest } from './contract.ts';

export class Publication {
  readonly request: BatcherRequest;
  readonly from: Address;
  /** Estimated memory of its messages. */
  readonly bytes: number;
  readonly outcomes: PublishOutcome[];
  /** Retries end at this monotonic time. */
  deadline = Number.POSITIVE_INFINITY;
  isLookedUp = false;
  readonly #finished: (publication: Publication) => void;
  #unsettled: number;

  constructor(request: BatcherRequest, from: Address, bytes: number, finished: (publication: Publication) => void) {
    this.request = request;
    this.from = from;
    this.bytes = bytes;
    this.outcomes = new Array(request.messages.length);
    this.#finished = finished;
    this.#unsettled = request.messages.length;
  }

  settle(index: number, outcome: PublishOutcome): void {
    this.outcomes[index] = outcome;
    if (--this.#unsettled === 0) this.#finished(this);
  }
}
