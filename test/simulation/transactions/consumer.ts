/** A read_committed consumer of one partition, and the lookup of a group's stable offset. */

import { failed } from '../../../src/model/faults.ts';
import { KIB } from '../../../src/model/limits.ts';
import { fetch } from '../../../src/protocols/kafka/calls/fetch.ts';
import { offsetFetch } from '../../../src/protocols/kafka/calls/offset-fetch.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { batchesIn, readNextOffset, readProducerId } from '../../../src/records/batch.ts';
import { isControl, readMarker } from '../../../src/records/control.ts';
import { openRecords } from '../../../src/records/record.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import { breachOfEpoch } from '../fetches/epoch-rule.ts';
import { Client, type TopicPartition } from './client.ts';

const READ_COMMITTED = 1;

type Describe = (key: Uint8Array | null, value: Uint8Array | null) => string;
const keyText: Describe = (key) => Buffer.from(key ?? []).toString();

export class Consumer {
  /** By default the keys of the records that an application would have seen. */
  readonly records: string[] = [];
  /** The last response left nothing to read, and no transaction was open. */
  isAtEnd = false;
  position = 0;
  readonly #run: Run;
  readonly #client: Client;
  readonly #place: TopicPartition;
  readonly #describe: Describe;

  constructor(run: Run, name: string, place: TopicPartition, describe = keyText) {
    this.#describe = describe;
    this.#run = run;
    this.#client = new Client(run, name);
    this.#place = place;
  }

  /** Returns the new records. */
  *poll(): Task<string[]> {
    const { topic, partition } = this.#place;
    const position = { partition, fetchOffset: this.position, partitionMaxBytes: 2 * KIB };
    const { error, response } = yield* this.#client.request(
      this.#place,
      [fetch, 12],
      () => ({
        maxWaitMs: 500,
        minBytes: 1,
        maxBytes: 2 * KIB,
        isolationLevel: READ_COMMITTED,
        topics: [
          { topic, topicId: NO_UUID, partitions: [{ ...position, currentLeaderEpoch: this.#client.leaderEpoch }] },
        ],
        forgottenTopicsData: [],
      }),
      ({ errorCode, responses }) => errorCode || responses[0]?.partitions[0]?.errorCode,
    );
    this.#run.check(error === 'NONE', `a fetch of partition ${partition} at ${this.position} failed with ${error}`);
    const part = response.responses[0]?.partitions[0];
    const breach = breachOfEpoch(this.#client.leaderEpoch, part?.records);
    if (breach !== null) this.#run.cluster.violate(breach);
    const aborted = (part?.abortedTransactions ?? []).toSorted((a, b) => a.firstOffset - b.firstOffset);
    const skipped = new Set<number | undefined>();
    const before = this.records.length;
    for (const batch of batchesIn(part?.records ?? new Uint8Array(0))) {
      this.position = readNextOffset(batch);
      while ((aborted[0]?.firstOffset ?? this.position) < this.position) skipped.add(aborted.shift()?.producerId);
      if (!isControl(batch)) {
        if (!skipped.has(readProducerId(batch))) this.#read(batch);
      } else if (readMarker(batch) === 'abort') skipped.delete(readProducerId(batch));
    }
    this.isAtEnd = this.position === part?.highWatermark;
    return this.records.slice(before);
  }

  #read(batch: Uint8Array): void {
    const opened = openRecords(batch, () => failed('UNSUPPORTED_BATCH', 'unexpected compressed batch'), 0);
    if (!opened.ok) throw new Error(opened.fault.message);
    while (opened.value.next()) this.records.push(this.#describe(opened.value.key, opened.value.value));
  }
}

/** Waits for pending transactional commits (KIP-447). 0 if the group has no offset. */
export function* stableOffset(run: Run, client: Client, group: string, place: TopicPartition): Task<number> {
  const topics = [{ name: place.topic, topicId: NO_UUID, partitionIndexes: [place.partition] }];
  const { error, response } = yield* client.request(
    { group },
    [offsetFetch, 9],
    { groups: [{ groupId: group, topics }], requireStable: true },
    ({ groups }) => groups[0]?.errorCode || groups[0]?.topics[0]?.partitions[0]?.errorCode,
  );
  run.check(error === 'NONE', `OffsetFetch of ${group} failed with ${error}`);
  return Math.max(0, Number(response.groups[0]?.topics[0]?.partitions[0]?.committedOffset ?? 0));
}
