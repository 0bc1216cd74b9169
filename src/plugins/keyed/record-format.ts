/** Keeps the records that earlier releases cannot read out of the state topic, until every node has been upgraded. */
import { FORMATS_DOCUMENTS, markerOf, notSupported, supports } from '../../model/features.ts';
import type { Broker } from '../broker.ts';

export class RecordFormat {
  /** Whether actors may store {@link ActorRecord.extra} and kept replies. */
  isAvailable = false;
  readonly #broker: Broker;
  #isMarked = false;

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  async refresh(): Promise<void> {
    const featureLevel = await this.#broker.gateway<number>({ type: 'featureLevel' });
    this.isAvailable = supports({ featureLevel }, 'actorRecords');
  }

  get refusal(): string {
    return notSupported('actorRecords').message;
  }

  /** Raises the data format. Call it before such a record is committed. */
  async use(): Promise<void> {
    if (this.#isMarked) return;
    const marker = markerOf('actorRecords');
    const { documents } = await this.#broker.readDocuments(FORMATS_DOCUMENTS);
    if (!documents.some(({ key }) => key === marker.key))
      await this.#broker.writeDocuments(FORMATS_DOCUMENTS, [marker]);
    this.#isMarked = true;
  }
}
