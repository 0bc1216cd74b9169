/**
 * The number of messages per call. It shrinks when a call ends the process, as a missed deadline does, and grows again while
 * calls are quick. A handler that is fast enough for one message therefore makes progress on any backlog.
 */
import type { Stall } from '../worker-protocol.ts';

const SHRINK_FACTOR = 8;
/** Batches grow until a call takes this share of the deadline. */
const DEADLINE_SHARE = 0.5;

/** The limit for the next process, if a call with this many messages ends the present one. */
export const shrunk = (messages: number): number => Math.ceil(messages / SHRINK_FACTOR);

/** All partitions share it, or each would have to end the process to learn it. */
export class BatchLimit {
  messages: number;
  readonly #max: number;
  readonly #deadlineMs: number;

  constructor(max: number, deadlineMs: number) {
    this.messages = max;
    this.#max = max;
    this.#deadlineMs = deadlineMs;
  }

  restore(stalls: readonly Stall[]): void {
    this.messages = stalls.reduce((least, { batchMax = least }) => Math.min(least, batchMax), this.#max);
  }

  succeeded(messages: number, elapsedMs: number): void {
    const fitting = Math.floor(messages * Math.min(2, (DEADLINE_SHARE * this.#deadlineMs) / elapsedMs));
    this.messages = Math.min(this.#max, Math.max(this.messages, fitting));
  }
}
