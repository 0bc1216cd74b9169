/** A simulated client that sends DeleteRecords, often for the whole log. Acknowledged deletions must persist. */
import { deleteRecords } from '../../src/protocols/kafka/calls/delete-records.ts';
import { errors } from '../../src/protocols/kafka/faults.ts';
import type { PartitionHistory } from './checker.ts';
import { KafkaWorkload } from './kafka-workload.ts';
import { CALL_MS_MAX, type WorkloadContext } from './workload.ts';

const PAUSE_MS = [2_000, 25_000] as const;

export class Deleter extends KafkaWorkload {
  readonly #partitions: readonly PartitionHistory[];
  #inFlight = false;

  constructor(name: string, context: WorkloadContext, places: readonly PartitionHistory[]) {
    super(name, context);
    this.#partitions = places;
    for (const place of places) place.retains = true;
  }

  get idle(): boolean {
    return !this.#inFlight;
  }

  begin(): void {
    this.later(...PAUSE_MS, () => {
      if (this.ending) return;
      this.#delete(this.#partitions[this.random.below(this.#partitions.length)] as PartitionHistory);
    });
  }

  #delete(place: PartitionHistory): void {
    const offset = this.random.chance(0.5) ? place.end : this.random.below(place.end + 1);
    const topics = [{ name: place.topic.name, partitions: [{ partitionIndex: place.partition, offset }] }];
    this.#inFlight = true;
    this.kafka.ask(deleteRecords, 2, { topics, timeoutMs: CALL_MS_MAX }, CALL_MS_MAX, (response) => {
      this.#inFlight = false;
      const { errorCode, lowWatermark = -1 } = response?.topics[0]?.partitions[0] ?? {};
      if (errorCode === errors.NONE) this.#deleted(place, lowWatermark, offset);
      else if (errorCode === errors.OFFSET_OUT_OF_RANGE && !this.checker.allowsLoss(place))
        this.checker.violate(`${place.name}: offset ${offset} is out of range, but readers had seen ${place.end}`);
      this.begin();
    });
  }

  #deleted(place: PartitionHistory, begin: number, asked: number): void {
    this.mark('records deleted');
    if (begin < asked) this.checker.violate(`${place.name}: begins at ${begin}, not at ${asked}`);
    this.checker.deleted(place, begin);
  }
}
