/** A simulated client that sends DeleteRecords, often for the whole log. Acknowledged deletions must persist. */
import { deleteRecords } from '../../src/protocols/kafka/calls/delete-records.ts';
import { errors } from '../../src/protocols/kafka/faults.ts';
import type { PlaceHistory } from './checker.ts';
import { KafkaParty } from './kafka-party.ts';
import { CALL_MS_MAX, type Surroundings } from './party.ts';

const PAUSE_MS = [2_000, 25_000] as const;

export class Deleter extends KafkaParty {
  readonly #places: readonly PlaceHistory[];
  #flying = false;

  constructor(name: string, around: Surroundings, places: readonly PlaceHistory[]) {
    super(name, around);
    this.#places = places;
    for (const place of places) place.retains = true;
  }

  get idle(): boolean {
    return !this.#flying;
  }

  begin(): void {
    this.later(...PAUSE_MS, () => {
      if (this.ending) return;
      this.#delete(this.#places[this.random.below(this.#places.length)] as PlaceHistory);
    });
  }

  #delete(place: PlaceHistory): void {
    const offset = this.random.chance(0.5) ? place.end : this.random.below(place.end + 1);
    const topics = [{ name: place.topic.name, partitions: [{ partitionIndex: place.partition, offset }] }];
    this.#flying = true;
    this.kafka.ask(deleteRecords, 2, { topics, timeoutMs: CALL_MS_MAX }, CALL_MS_MAX, (answer) => {
      this.#flying = false;
      const { errorCode, lowWatermark = -1 } = answer?.topics[0]?.partitions[0] ?? {};
      if (errorCode === errors.NONE) this.#deleted(place, lowWatermark, offset);
      else if (errorCode === errors.OFFSET_OUT_OF_RANGE && !this.checker.excusesLoss(place))
        this.checker.violate(`${place.name}: offset ${offset} is out of range, but readers had seen ${place.end}`);
      this.begin();
    });
  }

  #deleted(place: PlaceHistory, begin: number, asked: number): void {
    this.mark('records deleted');
    if (begin < asked) this.checker.violate(`${place.name}: begins at ${begin}, not at ${asked}`);
    this.checker.deleted(place, begin);
  }
}
