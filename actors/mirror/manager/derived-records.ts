/**
 * Recognizes the dead letters and the output of connectors that the promoted side derives too. Either its consumer has
 * taken over the message, or it has written a twin since the switch: a dead letter of the same consumer and message, or
 * a record with the same timestamp and content. Each twin stands for one record. A record in doubt is not recognized.
 */

import { partitionPoint } from '../../../src/base/collections.ts';
import { isBrokerProducer } from '../../../src/model/topics/broker-producer.ts';
import { BATCH_HEADER_BYTES, batchesIn, isCompressed, readProducerId } from '../../../src/records/batch.ts';
import { isTransactional } from '../../../src/records/control.ts';
import { murmur2 } from '../../../src/records/key-hash.ts';
import { DEAD_LETTER, headerText } from '../../../src/records/properties.ts';
import { Records } from '../../../src/records/record.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError } from '../host.ts';
import { offsetsOf } from '../kafka/administration.ts';
import { topicFacts } from '../kafka/callboard.ts';
import type { SourceTopic } from '../kafka/source.ts';
import type { Replaced } from '../state/losses.ts';
import { type Inspection, SourceLog } from './verification.ts';

/** The records of a topic whose twins are sought. Each takes 16 bytes outside the heap. */
const SOUGHT_MAX = 2 ** 21;
/** The groups whose offsets are fetched. Any client can write the header that names one. */
const GROUPS_MAX = 1_000;

interface Letter {
  readonly queue: string;
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
}

function letterOf({ headers }: Records): Letter | undefined {
  const [queue, topic, partition, offset] = (['queue', 'topic', 'partition', 'offset'] as const).map((field) =>
    headerText(headers, DEAD_LETTER[field]),
  );
  if (!queue || !topic || !partition || !offset) return undefined;
  return { queue, topic, partition: Number(partition), offset: Number(offset) };
}

function* recordsIn(batch: Uint8Array): Generator<Records> {
  if (isCompressed(batch)) return;
  for (const record = new Records(batch, batch.subarray(BATCH_HEADER_BYTES)); record.next(); ) yield record;
}

export class DerivedRecords {
  readonly #inspection: Inspection;
  readonly #replaced: Replaced;
  /** By topic: where the records end that both sides have. */
  readonly #sharedTo = new Map<string, readonly number[]>();
  /** By group and `TOPIC/PARTITION`: the promoted side's offsets. */
  readonly #committed = new Map<string, ReadonlyMap<string, number>>();
  #hashes = new BigUint64Array(1);
  #count = 0;
  /** At the first index of each hash: the twins, and those that stand for no record yet. */
  #twins = new Uint32Array(0);
  #unused = this.#twins;

  constructor(inspection: Inspection, replaced: Replaced) {
    this.#inspection = inspection;
    this.#replaced = replaced;
  }

  /** The first pass over the tails notes the records that may have twins. */
  collect(stored: readonly Uint8Array[]): Task<Set<number>> {
    return this.#select(stored, (hash) => {
      if (this.#count === SOUGHT_MAX) return false;
      if (this.#count === this.#hashes.length) {
        const full = this.#hashes;
        this.#hashes = new BigUint64Array(2 * full.length);
        this.#hashes.set(full);
      }
      this.#hashes[this.#count++] = hash;
      return false;
    });
  }

  /** @param tails by partition. A twin without a key may be in any of them. */
  *findTwins({ partitions }: SourceTopic, tails: readonly { readonly from: number }[]): Task {
    this.#hashes = this.#hashes.subarray(0, this.#count).sort();
    this.#twins = new Uint32Array(this.#count);
    for (const topicPartition of this.#count > 0 ? partitions : []) {
      const log = new SourceLog(this.#inspection, topicPartition);
      let end = Number.POSITIVE_INFINITY;
      for (let offset = tails[topicPartition.partition]?.from ?? 0; offset < end; ) {
        const read = yield* log.read(offset);
        for (const batch of batchesIn(read.bytes))
          for (const record of recordsIn(batch)) {
            const index = this.#indexOf(this.#hashOf(record, letterOf(record)));
            if (index >= 0) this.#twins[index] = (this.#twins[index] as number) + 1;
          }
        offset = Math.max(read.next, read.begin);
        end = Math.min(end, read.end);
      }
    }
    this.rewind();
  }

  /** Starts another pass, which gives the same results for the same batches. */
  rewind(): void {
    this.#unused = this.#twins.slice();
  }

  offsetsIn(stored: readonly Uint8Array[]): Task<Set<number>> {
    return this.#select(stored, (hash) => {
      const index = this.#indexOf(hash);
      const unused = this.#unused[index] ?? 0;
      if (unused > 0) this.#unused[index] = unused - 1;
      return unused > 0;
    });
  }

  /** @param stored committed batches that still have their producers. */
  *#select(stored: readonly Uint8Array[], hasTwin: (hash: bigint) => boolean): Task<Set<number>> {
    const offsets = new Set<number>();
    for (const batch of stored)
      for (const record of recordsIn(batch)) {
        const letter = letterOf(record);
        if (letter ? !(yield* this.#isShared(letter)) : !isTransactional(batch)) continue;
        if ((letter && (yield* this.#isTakenOver(letter, batch))) || hasTwin(this.#hashOf(record, letter)))
          offsets.add(record.offset);
      }
    return offsets;
  }

  /** Beyond the copied records, and in a recreated topic, an offset names different messages on the two sides. */
  *#isShared({ topic: name, partition, offset }: Letter): Task<boolean> {
    const { host, source } = this.#inspection;
    const local = host.metadata.topic(name);
    // A record in the message's own topic has been published again.
    if (local === undefined || local.id === this.#replaced.topic.id) return false;
    if (!this.#sharedTo.has(name)) {
      const [theirs] = (yield* topicFacts(source, [name])) ?? [];
      const isSame = local.mirror?.state === 'copying' ? local.origin?.hasReturned : theirs?.origin?.topic === local.id;
      this.#sharedTo.set(name, (isSame && theirs?.origin?.copiedTo) || []);
    }
    return offset < (this.#sharedTo.get(name)?.[partition] ?? Number.NEGATIVE_INFINITY);
  }

  /** A queue's dead letter that was not copied is later than the adopted state, in which its message was unfinished. */
  *#isTakenOver({ queue, topic, partition, offset }: Letter, batch: Uint8Array): Task<boolean> {
    if (isBrokerProducer(readProducerId(batch)))
      return this.#replaced.adopted?.queues.includes(`${topic}/${queue}`) === true;
    if (!this.#committed.has(queue) && this.#committed.size < GROUPS_MAX) {
      const { source } = this.#inspection;
      const [broker = -1] = source.brokers.keys();
      const found = yield* attempt(offsetsOf(source, broker, queue, false));
      const all = found instanceof MirrorError ? [] : found;
      this.#committed.set(queue, new Map(all.map((one) => [`${one.topic}/${one.partition}`, one.offset])));
    }
    return offset >= (this.#committed.get(queue)?.get(`${topic}/${partition}`) ?? Number.POSITIVE_INFINITY);
  }

  /** The time and the error of a dead letter differ between the sides. */
  #hashOf({ timestamp, key, value, headers }: Records, letter: Letter | undefined): bigint {
    const own = letter ? [] : headers;
    const parts = [key, value, ...own.map((header) => header.value)];
    const frame = JSON.stringify([
      letter ?? timestamp,
      own.map((header) => header.key),
      parts.map((part) => part?.length),
    ]);
    const bytes = Buffer.concat([Buffer.from(frame), ...parts.filter((part) => part !== null)]);
    return (BigInt(murmur2(bytes) >>> 0) << 32n) | BigInt(this.#inspection.host.crc32c(bytes) >>> 0);
  }

  #indexOf(hash: bigint): number {
    const index = partitionPoint(this.#count, (at) => (this.#hashes[at] as bigint) < hash);
    return this.#hashes[index] === hash ? index : -1;
  }
}
