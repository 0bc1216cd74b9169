/** A map keyed by topic and partition index, which builds no string for a key. It iterates topic by topic. */
export class PartitionMap<Topic, Value> {
  readonly #topics = new Map<Topic, Map<number, Value>>();

  get isEmpty(): boolean {
    return this.#topics.size === 0;
  }

  get(topic: Topic, partition: number): Value | undefined {
    return this.#topics.get(topic)?.get(partition);
  }

  set(topic: Topic, partition: number, value: Value): void {
    const known = this.#topics.get(topic);
    if (known === undefined) this.#topics.set(topic, new Map([[partition, value]]));
    else known.set(partition, value);
  }

  delete(topic: Topic, partition: number): void {
    const known = this.#topics.get(topic);
    if (known?.delete(partition) && known.size === 0) this.#topics.delete(topic);
  }

  clear(): void {
    this.#topics.clear();
  }

  *values(): Generator<Value> {
    for (const partitions of this.#topics.values()) yield* partitions.values();
  }
}
