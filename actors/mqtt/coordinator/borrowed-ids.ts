/** The packet ids of a connection's unacknowledged QoS 1 messages that are not in its session's queue. */

interface Feed {
  finished(position: number): void;
}

interface Source {
  readonly feed: Feed;
  readonly position: number;
}

export class BorrowedIds {
  /**
   * Messages that bypassed the queue need only their id. Their ids are consecutive and acknowledged in order
   * [MQTT-4.6.0-2], so most of them fit this range, which excludes its end.
   */
  #first = 0;
  #end = 0;
  #others: Map<number, Source | null> | null = null;

  get size(): number {
    return this.#end - this.#first + (this.#others?.size ?? 0);
  }

  get all(): number[] {
    const range = Array.from({ length: this.#end - this.#first }, (_, index) => this.#first + index);
    return [...range, ...(this.#others?.keys() ?? [])];
  }

  has(packetId: number): boolean {
    return this.#isInRange(packetId) || this.#others?.has(packetId) === true;
  }

  /** @param position -1 if the feed expects no acknowledgement. */
  add(packetId: number, feed: Feed, position: number): void {
    if (position >= 0) this.#addOther(packetId, { feed, position });
    else if (this.#first === this.#end) {
      this.#first = packetId;
      this.#end = packetId + 1;
    } else if (packetId === this.#end) this.#end++;
    else this.#addOther(packetId, null);
  }

  /** The ids and positions of a feed's messages. */
  of(feed: Feed): [packetId: number, position: number][] {
    const found: [number, number][] = [];
    for (const [id, source] of this.#others ?? []) if (source?.feed === feed) found.push([id, source.position]);
    return found;
  }

  /** Frees the id and tells its feed. An unknown id is ignored. */
  acknowledged(packetId: number): void {
    if (this.#isInRange(packetId)) {
      for (let skipped = this.#first; skipped < packetId; skipped++) this.#addOther(skipped, null);
      this.#first = packetId + 1;
      return;
    }
    const source = this.#others?.get(packetId);
    this.#others?.delete(packetId);
    source?.feed.finished(source.position);
  }

  #isInRange(packetId: number): boolean {
    return packetId >= this.#first && packetId < this.#end;
  }

  #addOther(packetId: number, source: Source | null): void {
    this.#others ??= new Map();
    this.#others.set(packetId, source);
  }
}
