/**
 * The channels of a connection that wait for an answer, and the frames that have arrived for them meanwhile. A channel
 * executes its methods in order, but does not hold up the others, so their methods can share a write.
 */
import { MIB } from '../../src/model/limits.ts';
import type { Reader } from '../../src/protocols/amqp/wire.ts';

export interface Frame {
  readonly type: number;
  readonly payload: Reader;
}

interface Line {
  waits: number;
  readonly frames: Frame[];
}

/** The connection stops reading at this backlog. */
const BYTES_MAX = MIB;
/** A frame's objects, and its part of the socket's buffer that it pins. */
const FRAME_BYTES = 1_000;

export class WaitingChannels {
  bytes = 0;
  /** By channel number. */
  readonly #lines = new Map<number, Line>();

  get idle(): boolean {
    return this.#lines.size === 0;
  }

  get full(): boolean {
    return this.bytes >= BYTES_MAX;
  }

  /** Holds back the channel's frames until the returned function is called. */
  pauseUntil<Values extends unknown[]>(number: number, done: (...values: Values) => void): (...values: Values) => void {
    const line = this.#lines.get(number) ?? { waits: 0, frames: [] };
    this.#lines.set(number, line);
    line.waits++;
    return (...values) => {
      line.waits--;
      done(...values);
    };
  }

  /** Returns false if the frame need not wait. */
  hold(number: number, type: number, payload: Reader): boolean {
    const line = this.idle ? undefined : this.#lines.get(number);
    if (line === undefined) return false;
    line.frames.push({ type, payload });
    this.bytes += FRAME_BYTES + payload.remaining;
    return true;
  }

  framesOf(number: number): readonly Frame[] {
    return this.#lines.get(number)?.frames ?? [];
  }

  /** Executes the frames of the channels that no longer wait. */
  resume(execute: (type: number, number: number, payload: Reader) => void): void {
    for (const [number, line] of this.#lines) {
      while (line.waits === 0 && line.frames.length > 0) {
        const { type, payload } = line.frames.shift() as Frame;
        this.bytes -= FRAME_BYTES + payload.remaining;
        execute(type, number, payload);
      }
      if (line.waits === 0) this.#lines.delete(number);
    }
  }
}
