/** A read_committed reader for storage histories, which skips aborted transactions as a Kafka consumer does. */

import { id, type Offset } from '../../../src/model/ids.ts';
import { batchesIn, readNextOffset, readProducerId } from '../../../src/records/batch.ts';
import { isControl, isTransactional, readMarker } from '../../../src/records/control.ts';
import { openRecords } from '../../../src/records/record.ts';
import type { StorageWorld } from '../storage-world.ts';
import type { Found, KeyedRecord } from './expected-log.ts';

type Answer = ReturnType<typeof ask>;

const decoder = new TextDecoder();

export class Reader {
  readonly #world: StorageWorld;
  readonly #partition: number;
  #request: number | null = null;
  #from = 0;
  #shown = new Map<number, KeyedRecord>();

  constructor(world: StorageWorld, partition: number) {
    this.#world = world;
    this.#partition = partition;
  }

  /** Starts a read concurrent with the producers, unless one is pending. */
  startRead(from: number, bytesMax: number): void {
    if (this.#request !== null) return;
    this.#from = from;
    this.#request = this.#world.send(this.#partition, { type: 'read', offset: id<Offset>(from), bytesMax });
  }

  /**
   * Processes the response; with `ended`, a pending read counts as lost. A disk error must not be reported as
   * corruption.
   */
  collect(ended: boolean): void {
    if (this.#request === null) return;
    const response = this.#world.answer(this.#request);
    if (response?.type === 'records') addCommitted(response, this.#from, this.#shown);
    if (response?.type === 'refused' && response.fault.code === 'DATA_DAMAGED') throw new Error(response.fault.message);
    if (response !== undefined || ended) this.#request = null;
  }

  /** Returns and clears the records from concurrent reads. */
  takeShown(): Found {
    const shown = this.#shown;
    this.#shown = new Map();
    return shown;
  }

  /** Reads from an offset to the end of the log. Faults must be cleared first. */
  readAll(from: number, bytesMax: number): Found {
    const found = new Map<number, KeyedRecord>();
    for (let offset = from; ; ) {
      const response = ask(this.#world, this.#partition, offset, bytesMax);
      if (response.type !== 'records') throw new Error(`a read from ${offset} returned ${JSON.stringify(response)}`);
      if (response.next === offset) return found;
      addCommitted(response, from, found);
      offset = response.next;
    }
  }
}

const ask = (world: StorageWorld, partition: number, offset: number, bytesMax: number) =>
  world.ask<'records'>(partition, { type: 'read', offset: id<Offset>(offset), bytesMax });

/** Adds the records from an offset on that belong to no aborted transaction. */
function addCommitted({ bytes, aborted = [] }: Answer, from: number, found: Map<number, KeyedRecord>): void {
  const ahead = aborted.toSorted(([, one], [, other]) => one - other);
  const aborting = new Set<number>();
  let last = -1;
  for (const batch of batchesIn(bytes)) {
    const [producer, next] = [readProducerId(batch), readNextOffset(batch)];
    if (next <= last) throw new Error(`a batch that ends at ${next} follows one that ends at ${last}`);
    last = next;
    for (; ahead[0] !== undefined && ahead[0][1] < next; ahead.shift()) aborting.add(ahead[0][0]);
    if (isControl(batch)) {
      if (readMarker(batch) === 'abort') aborting.delete(producer);
    } else if (!isTransactional(batch) || !aborting.has(producer)) addRecords(batch, from, found);
  }
}

function addRecords(batch: Uint8Array, from: number, found: Map<number, KeyedRecord>): void {
  const opened = openRecords(batch, () => ({ ok: false, fault: null as never }), 0);
  if (!opened.ok) throw new Error('failed to decode a batch');
  const records = opened.value;
  while (records.next())
    if (records.offset >= from)
      found.set(records.offset, [
        decoder.decode(records.key ?? undefined),
        records.value === null ? null : decoder.decode(records.value),
      ]);
}
