/**
 * Requests of one connection whose answers are as long as what the node has: one is carried out at a time, since each may take
 * several times its length until it is sent, and none while the client leaves too much unread. The others stand in line, in order.
 * Short answers never do.
 */
import { OUTBOX_BYTES_MAX } from '../../src/model/limits.ts';
import type { Request } from '../../src/protocols/request.ts';
import { FEW_PLACES } from './question-room.ts';
import type { Done } from './request-context.ts';

export function hasLongAnswer(request: Request): boolean {
  switch (request.call) {
    case 'topics':
    case 'describeTopic':
    case 'groups':
    case 'alteredGroups':
    case 'describeGroup':
    case 'transactions':
      return true;
    case 'resolve':
      // A topic may have very many partitions.
      return request.names.length + (request.ids?.length ?? 0) > 1;
    case 'committed':
      return request.places === undefined || request.places.length > FEW_PLACES;
    case 'offsets':
    case 'deleteRecords':
      return request.parts.length > FEW_PLACES;
    case 'describeProducers':
    case 'markTransaction':
      return request.places.length > FEW_PLACES;
    default:
      return false;
  }
}

export class LargeResponses {
  readonly #unsentBytes: () => number;
  readonly #line: (() => void)[] = [];
  #running = false;

  /** @param unsentBytes of answers that the client has not taken yet. */
  constructor(unsentBytes: () => number) {
    this.#unsentBytes = unsentBytes;
  }

  /** Calls `run` in its turn; whoever is behind waits until it is done. */
  start(run: (done: Done) => void, done: Done): void {
    this.#line.push(() =>
      run((reply, holds) => {
        this.#running = false;
        done(reply, holds);
        this.advance();
      }),
    );
    this.advance();
  }

  /** An answer was given, or the client has read some. */
  advance(): void {
    if (this.#running || this.#unsentBytes() >= OUTBOX_BYTES_MAX) return;
    const next = this.#line.shift();
    this.#running = next !== undefined;
    next?.();
  }
}
