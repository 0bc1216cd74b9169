/** Sends one request to each of many partitions, a limited number at a time, and waits until all have responded. */
import type { PartitionId } from '../../../src/model/ids.ts';

export interface ScatterGatherPlan {
  readonly partitions: readonly PartitionId[];
  /** The current limit on requests without a response. */
  window(): number;
  /** Returns false if no response is to be awaited. */
  ask(partition: PartitionId): unknown;
  done(): void;
}

export class ScatterGather {
  readonly #plan: ScatterGatherPlan;
  readonly #asked = new Set<PartitionId>();
  #next = 0;
  #isDone = false;
  #hasProgressed = true;

  constructor(plan: ScatterGatherPlan) {
    this.#plan = plan;
  }

  awaits(partition: PartitionId): boolean {
    return this.#asked.has(partition);
  }

  responded(partition: PartitionId): void {
    if (!this.#asked.delete(partition)) return;
    this.#hasProgressed = true;
    this.advance();
  }

  advance(): void {
    const { partitions, window, ask, done } = this.#plan;
    for (const most = window(); this.#asked.size < most && this.#next < partitions.length; this.#next++) {
      const partition = partitions[this.#next] as PartitionId;
      this.#asked.add(partition);
      if (ask(partition) === false) this.#asked.delete(partition);
    }
    if (this.#asked.size > 0 || this.#isDone) return;
    this.#isDone = true;
    done();
  }

  /** A request is lost if its partition crashes. This sends the open ones again. */
  repeat(): void {
    for (const partition of this.#asked) this.#plan.ask(partition);
    this.advance();
  }

  /** Stops waiting for the open requests if none was answered since the last call. */
  skipIfStalled(): void {
    if (!this.#hasProgressed) this.#asked.clear();
    this.#hasProgressed = false;
    this.advance();
  }
}
