/** One `publish` request, until each of its messages has an outcome. */

import type { Address } from '../../runtime/actor.ts';
import type { Authorizer } from '../../src/model/access/access.ts';
import type { PublishOutcome } from '../../src/model/message.ts';
import type { BatcherRequest, Denials } from './contract.ts';

type Rules = Pick<Authorizer, 'version'>;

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
  readonly #rules: Rules;
  #unsettled: number;
  #rightsVersion: number;
  #denials: Denials | undefined = undefined;

  constructor(
    request: BatcherRequest,
    from: Address,
    bytes: number,
    rules: Rules,
    finished: (publication: Publication) => void,
  ) {
    this.request = request;
    this.from = from;
    this.bytes = bytes;
    this.outcomes = new Array(request.messages.length);
    this.#finished = finished;
    this.#rules = rules;
    this.#rightsVersion = rules.version;
    this.#unsettled = request.messages.length;
  }

  /** Fails a message whose publisher has lost the right while it waited, and returns true if it did. */
  refuseIfDenied(index: number): boolean {
    const { version } = this.#rules;
    if (version !== this.#rightsVersion) this.#denials = this.request.guard?.denials();
    this.#rightsVersion = version;
    const fault = this.#denials?.[index];
    if (fault) this.settle(index, { fault });
    return Boolean(fault);
  }

  settle(index: number, outcome: PublishOutcome): void {
    this.outcomes[index] = outcome;
    if (--this.#unsettled === 0) this.#finished(this);
  }
}
