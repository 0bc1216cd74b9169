/**
 * A simulated read_committed Kafka consumer. Reports each record, and finally the groups' offsets, to the transaction
 * checker.
 */

import { failed } from '../../src/model/faults.ts';
import { KIB } from '../../src/model/limits.ts';
import { LEADER_EPOCH } from '../../src/protocols/kafka/broker-constants.ts';
import { fetch } from '../../src/protocols/kafka/calls/fetch.ts';
import { NO_UUID } from '../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../src/protocols/kafka/faults.ts';
import { batchesIn, readBaseOffset, readNextOffset, readProducerId } from '../../src/records/batch.ts';
import { isControl, isTransactional, readMarker } from '../../src/records/control.ts';
import { openRecords } from '../../src/records/record.ts';
import type { ReplyOf } from '../../src/requests/request.ts';
import type { PartitionHistory } from './checker.ts';
import { breachOfEpoch } from './fetches/epoch-rule.ts';
import { KafkaWorkload } from './kafka-workload.ts';
import type { TransactionChecker } from './transaction-checker.ts';
import { CALL_MS_MAX, failureOf, type WorkloadContext } from './workload.ts';

const COMMITTED_ONLY = 1;
const decoder = new TextDecoder();

interface Cursor {
  readonly place: PartitionHistory;
  position: number;
  /** The high watermark in the last response. */
  end: number;
}

export class CommittedReader extends KafkaWorkload {
  readonly #transactionChecker: TransactionChecker;
  readonly #cursors: Cursor[];
  readonly #pauseMs: readonly [least: number, most: number];
  #turn = 0;
  /** True once all partitions are read and all group offsets are checked. */
  #told = false;

  constructor(
    name: string,
    context: WorkloadContext,
    ledger: TransactionChecker,
    pauseMs: readonly [least: number, most: number],
  ) {
    super(name, context);
    this.#pauseMs = pauseMs;
    this.#transactionChecker = ledger;
    ledger.reader(name);
    this.#cursors = ledger.places.map((place) => ({ place, position: 0, end: Number.POSITIVE_INFINITY }));
  }

  get idle(): boolean {
    return true;
  }

  get done(): boolean {
    return this.#told || this.#transactionChecker.excused;
  }

  get behind(): string {
    return this.#cursors.map(({ place, position, end }) => `${place.name} at ${position} of ${end}`).join(', ');
  }

  begin(): void {
    if (this.ending) return;
    this.#turn += 1;
    const cursor = this.#cursors[this.#turn % this.#cursors.length] as Cursor;
    const { place, position: fetchOffset } = cursor;
    const partition = { partition: place.partition, fetchOffset, partitionMaxBytes: 64 * KIB };
    const topics = [
      { topic: place.topic.name, topicId: NO_UUID, partitions: [{ ...partition, currentLeaderEpoch: LEADER_EPOCH }] },
    ];
    const request = { maxWaitMs: 0, minBytes: 1, maxBytes: 64 * KIB, isolationLevel: COMMITTED_ONLY, topics };
    this.kafka.ask(fetch, 12, { ...request, forgottenTopicsData: [] }, CALL_MS_MAX, (response) => {
      const part = response?.responses[0]?.partitions[0];
      const breach = breachOfEpoch(LEADER_EPOCH, part?.records);
      if (breach !== null) this.checker.violate(breach);
      if (part?.errorCode === errors.NONE) {
        const aborted = (part.abortedTransactions ?? []).map((one) => [one.producerId, one.firstOffset] as const);
        this.#records(cursor, part.records ?? new Uint8Array(0), part.lastStableOffset, aborted);
        cursor.end = part.highWatermark;
        this.checker.acked += 1;
      } else if (part?.errorCode === errors.OFFSET_OUT_OF_RANGE) {
        this.#transactionChecker.nothingAt(place, fetchOffset);
        cursor.position = 0;
      }
      this.later(...this.#pauseMs, () => this.begin());
    });
  }

  #records(
    cursor: Cursor,
    bytes: Uint8Array,
    stable: number,
    aborted: readonly (readonly [producer: number, first: number])[],
  ): void {
    const waiting = aborted.toSorted(([, one], [, other]) => one - other);
    const skipped = new Set<number>();
    for (const batch of batchesIn(bytes)) {
      const producer = readProducerId(batch);
      if (readNextOffset(batch) <= cursor.position)
        this.checker.violate(
          `${cursor.place.name}: records before ${readNextOffset(batch)} came again at ${cursor.position}`,
        );
      while ((waiting[0]?.[1] ?? Number.POSITIVE_INFINITY) < readNextOffset(batch))
        skipped.add(waiting.shift()?.[0] ?? -1);
      if (isControl(batch)) {
        if (readMarker(batch) === 'abort') skipped.delete(producer);
      } else if (!isTransactional(batch) || !skipped.has(producer)) this.#deliver(cursor, batch);
      if (readBaseOffset(batch) >= stable)
        this.checker.violate(
          `${cursor.place.name}: ${readBaseOffset(batch)} was read, but the last stable offset is ${stable}`,
        );
      cursor.position = readNextOffset(batch);
    }
  }

  #deliver({ place, position }: Cursor, batch: Uint8Array): void {
    const opened = openRecords(batch, () => failed('UNSUPPORTED_BATCH', 'unexpected compressed batch'), 0);
    if (!opened.ok) {
      this.checker.violate(`${place.name} ${position}: ${opened.fault.message}`);
      return;
    }
    while (opened.value.next()) {
      const { offset, key, value } = opened.value;
      const name = decoder.decode(key ?? undefined);
      const isKey = name.startsWith('@');
      if (offset < position) continue;
      this.#transactionChecker.read(place, offset, isKey ? decoder.decode(value ?? undefined) : name, this.name);
    }
  }

  /** Fetches the groups' offsets once every partition is read to its end. */
  conclude(): void {
    if (this.done) return;
    const complete = this.#cursors.every(({ position, end }) => position >= end);
    if (!complete) {
      this.later(100, 200, () => this.conclude());
      return;
    }
    this.#askGroups([...this.#transactionChecker.groups]);
  }

  #askGroups(groups: string[]): void {
    const group = groups[0];
    if (group === undefined) {
      this.#told = true;
      return;
    }
    this.client.call({ call: 'committed', group }, CALL_MS_MAX, (outcome) => {
      if (failureOf(outcome, 'committed') === null) {
        const { parts } = (outcome as { readonly reply: ReplyOf<'committed'> }).reply;
        const place = this.#transactionChecker.source;
        const found = parts.find((part) => part.topic === place?.topic.id && part.partition === place.partition);
        this.#transactionChecker.committed(group, found?.offset ?? -1);
        groups.shift();
      }
      this.later(10, 200, () => this.#askGroups(groups));
    });
  }
}
