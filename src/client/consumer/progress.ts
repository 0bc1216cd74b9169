/**
 * Tracks one partition's in-flight messages and the offset below which all are processed. Only that offset is
 * auto-committed, so unprocessed messages are redelivered after a failure.
 */
export class Progress {
  /** Offsets of delivered but unprocessed messages, ascending. */
  #inFlight: number[] = [];
  #next: number;
  /** The offset after the highest processed message, or -1. */
  #processedTo = -1;
  /** The last committed offset, or -1 if there is none. */
  committed: number;

  /** @param next the first offset to deliver. */
  constructor(next: number, committed: number) {
    this.#next = next;
    this.committed = committed;
  }

  /** True if no message is in flight. */
  get idle(): boolean {
    return this.#inFlight.length === 0;
  }

  /** The offset below which every message is processed. */
  get done(): number {
    return this.#inFlight[0] ?? this.#next;
  }

  /** True if the processed offset differs from the committed one. */
  get dirty(): boolean {
    return this.done !== this.committed;
  }

  /** Whether this message is in flight, and the first delivered one that the committed offset does not cover. */
  isFirstUncommitted(offset: number): boolean {
    return this.#processedTo <= this.committed && this.#inFlight.find((one) => one >= this.committed) === offset;
  }

  delivered(offset: number): void {
    this.#inFlight.push(offset);
    this.#next = offset + 1;
  }

  /**
   * Advances past offsets that are never delivered, such as transaction markers, which would otherwise show as
   * permanent lag.
   */
  reached(next: number): void {
    this.#next = next;
  }

  /** Marks an offset as processed. Returns false if it is not in flight: already marked, or discarded by a seek. */
  processed(offset: number): boolean {
    const at = this.#inFlight.indexOf(offset);
    if (at < 0) return false;
    if (offset >= this.#processedTo) this.#processedTo = offset + 1;
    // The usual case, in which `splice` would allocate two arrays for every message.
    if (this.#inFlight.length === 1) this.#inFlight.pop();
    else this.#inFlight.splice(at, 1);
    return true;
  }

  /** Resets to `offset` after a seek, discarding the in-flight messages. */
  moved(offset: number): void {
    this.#inFlight = [];
    this.#next = offset;
  }
}
