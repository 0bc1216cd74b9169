/**
 * How long the partitions of a shard rest between the pieces that they move from the journal to their segments. Moved
 * without a rest they fill the disk's queue for as long as a journal file is long, and what somebody waits for stands behind
 * them. Told by the journal, asked by the partitions; moves nothing itself.
 */
import { MIB } from '../../model/limits.ts';

/** What a partition moves at a time: nobody waits for it, and a long write would keep those waiting who wait for the journal. */
export const PIECE_BYTES_MAX = MIB / 2;

/** Part of the time that a file was written, in which it is moved: it is to be free long before it is needed. */
const SHARE = 1 / 2;
/** So that a rush that begins meanwhile does not wait for long. */
const REST_MS_MAX = 25;
/** Shorter ones are not worth their timer: the disk is busy anyway. */
const REST_MS_MIN = 4;

export class FlushPace {
  #begunAt: number | null = null;
  #restMs = 0;

  /** Between two pieces, ms; 0: none. */
  get restMs(): number {
    return this.#restMs;
  }

  /**
   * The journal goes on in another file.
   * @param now ms of a clock that never steps.
   * @param waiting files whose bytes are still to be moved; more than the last one: they were moved too slowly.
   * @param bytes what came while the last one was written, with the large batches that went straight to their segments: they
   *   keep the disk busy, too, and a partition that lags behind sends them by way of the journal.
   */
  began(now: number, waiting: number, bytes: number): void {
    const filledMs = this.#begunAt === null ? 0 : now - this.#begunAt;
    this.#begunAt = now;
    const restMs = Math.min(REST_MS_MAX, Math.floor((filledMs * SHARE * PIECE_BYTES_MAX) / Math.max(1, bytes)));
    this.#restMs = waiting > 1 || restMs < REST_MS_MIN ? 0 : restMs;
  }

  /** Memory is short: nobody rests before the journal has come to its next file. */
  hurry(): void {
    this.#restMs = 0;
  }
}
