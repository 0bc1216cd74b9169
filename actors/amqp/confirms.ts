/** Numbers a channel's messages in confirm mode, and confirms runs of them with one frame. */
import type { FrameWriter } from '../../src/protocols/amqp/frames.ts';

export class Confirms {
  readonly #output: FrameWriter;
  readonly #channel: number;
  #lastSequence = 0;
  /** The run that has not been written yet. It is empty if `#last` is below `#first`. */
  #first = 1;
  #last = 0;
  #isAck = true;
  /** How many messages have had their confirm written. */
  #written = 0;
  #highest = 0;
  enabled = false;

  constructor(output: FrameWriter, channel: number) {
    this.#output = output;
    this.#channel = channel;
  }

  /** The sequence number of a new message; 0 outside of confirm mode. */
  next(): number {
    return this.enabled ? ++this.#lastSequence : 0;
  }

  add(sequence: number, isAck: boolean): void {
    if (sequence !== this.#last + 1 || isAck !== this.#isAck) {
      this.flush();
      this.#first = sequence;
      this.#isAck = isAck;
    }
    this.#last = sequence;
  }

  /** `multiple` covers all earlier messages, so it is used only if none of them is still open. */
  flush(): void {
    const first = this.#first;
    const last = this.#last;
    if (last < first) return;
    const isInOrder = this.#highest === first - 1 && this.#written === first - 1;
    for (let sequence = isInOrder ? last : first; sequence <= last; sequence++)
      this.#output.confirm(this.#channel, this.#isAck, sequence, isInOrder && last > first);
    this.#written += last - first + 1;
    this.#highest = Math.max(this.#highest, last);
    this.#first = last + 1;
  }
}
