/** Whether a frame that has begun comes to its end in time. Closes nothing: it says when a client is too slow. */
import { FRAME_MS_MAX } from '../../src/model/limits.ts';
import type { FrameReader } from './frame-reader.ts';

export class FrameWatch {
  /** Deadline in monotonic ms. */
  at = Number.POSITIVE_INFINITY;
  #number = 0;

  begin({ framesTaken }: FrameReader, now: number): void {
    this.at = now + FRAME_MS_MAX;
    this.#number = framesTaken;
  }

  /** True if the watched frame timed out. If it completed in time, starts watching the current partial frame. */
  isLate(reader: FrameReader, now: number): boolean {
    if (now < this.at) return false;
    this.at = Number.POSITIVE_INFINITY;
    if (!reader.clientOwesBytes) reader.unwatchFrame();
    else if (reader.framesTaken === this.#number) return true;
    else this.begin(reader, now);
    return false;
  }
}
