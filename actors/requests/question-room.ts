/**
 * Counts what the requests of one connection make the shard remember until they are answered: a question for each partition that
 * they are about. Small requests are part of what a connection costs.
 */
import { type Fault, fault } from '../../src/model/faults.ts';
import type { Request } from '../../src/protocols/request.ts';
import { type HeapBudget, QUESTION_BYTES } from '../heap-budget.ts';
import type { Done } from './request-context.ts';

export const FEW_PLACES = 16;

/** Number of partitions in a request. */
export function placesOf(request: Request): number {
  if ('parts' in request) return request.parts.length;
  return 'places' in request ? (request.places?.length ?? 0) : 0;
}

export const tooManyQuestions = (places: number): Fault =>
  fault('OVERLOADED', `too many partition requests are in flight to accept ${places} more`);

export class InFlightBudget {
  readonly #heapRoom: HeapBudget;
  #bytes = 0;

  constructor(heapRoom: HeapBudget) {
    this.#heapRoom = heapRoom;
  }

  /** Reserves budget and returns a wrapper of `done` that releases it, or null if the budget is exhausted. */
  take(places: number, done: Done): Done | null {
    if (places <= FEW_PLACES) return done;
    const bytes = places * QUESTION_BYTES;
    if (!this.#heapRoom.take(bytes)) return null;
    this.#bytes += bytes;
    return (reply, holds) => {
      this.#bytes -= bytes;
      this.#heapRoom.give(bytes);
      done(reply, holds);
    };
  }

  /** Releases all reservations. */
  end(): void {
    this.#heapRoom.give(this.#bytes);
    this.#bytes = 0;
  }
}
