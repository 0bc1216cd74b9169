/**
 * Serializes a connection's requests whose response size grows with the broker's state, such as topic lists. Building
 * one can take several times its size in memory, so they run one at a time, in order, and pause while the client is not
 * reading.
 */
import { UNSENT_BYTES_MAX } from '../../src/model/limits.ts';
import type { Done } from './request-context.ts';

export class LargeResponses {
  readonly #unsentBytes: () => number;
  readonly #queue: (() => void)[] = [];
  #running = false;

  /** @param unsentBytes returns the size of the connection's output queue. */
  constructor(unsentBytes: () => number) {
    this.#unsentBytes = unsentBytes;
  }

  /** Queues `run`. The next request starts after this one has responded. */
  start(run: (done: Done) => void, done: Done): void {
    this.#queue.push(() =>
      run((reply, holds) => {
        this.#running = false;
        done(reply, holds);
        this.advance();
      }),
    );
    this.advance();
  }

  /** Starts the next request if possible. Called after each response and socket write. */
  advance(): void {
    if (this.#running || this.#unsentBytes() >= UNSENT_BYTES_MAX) return;
    const next = this.#queue.shift();
    this.#running = next !== undefined;
    next?.();
  }
}
