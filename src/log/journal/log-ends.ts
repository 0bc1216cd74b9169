/**
 * The ends of a shard's cold logs, in one typed array. A partition at rest lends its end to this table. Small batches
 * then get their offsets here and wait in the ring, so an append touches one row instead of the partition's objects.
 * The log itself falls behind, and catches up when it takes the end back.
 */
import { NO_PRODUCER, readCrc, readLastOffsetDelta, readMaxTimestamp, readProducerId } from '../../model/batch.ts';
import { isControl, isTransactional } from '../../model/control.ts';
import type { Epoch, Offset, PartitionId, TopicId } from '../../model/ids.ts';
import { KIB } from '../../model/limits.ts';
import { NumberMap } from '../../model/number-map.ts';
import type { Entry } from '../format/entry.ts';
import type { Producers } from '../producers/producers.ts';
import type { BatchRing, RingBatch } from './batch-ring.ts';

/** A partition has at most this many bytes in the ring, because it needs one chunk for them when it takes them. */
export const RING_BYTES_PER_LOG_MAX = 64 * KIB;
/** Larger batches gain little, and would leave gaps at the ends of the slabs. */
export const RING_BATCH_BYTES_MAX = 16 * KIB;
/** Keeps the offsets of a partition's batches in the ring within what one extent of a pack can cover. */
const BATCH_OFFSETS_MAX = 2 ** 20;

/** Where a log ends, and how far it can grow before its partition has to act. */
export interface LogEnd {
  readonly topic: TopicId;
  readonly begin: Offset;
  /** Everything below it is durable. */
  readonly next: Offset;
  readonly epoch: Epoch;
  /** The write epoch. */
  readonly era: number;
  /** The active segment's base offset and size. */
  readonly segment: Offset;
  readonly position: number;
  readonly positionMax: number;
  readonly entriesLeft: number;
  /** When the segment rolls, in ms since the Unix epoch. */
  readonly rollsAt: number;
  readonly batchBytesMax: number;
  /** A reader waits for the next batch. */
  readonly isWatched: boolean;
  /** Updated with each append, so that sequences are checked in the step that assigns offsets. */
  readonly producers: Producers;
}

const TOPIC = 0;
const BEGIN = 1;
const NEXT = 2;
const DURABLE = 3;
const EPOCH = 4;
const ERA = 5;
const SEGMENT = 6;
const POSITION = 7;
const POSITION_MAX = 8;
const ENTRIES_LEFT = 9;
const ROLLS_AT = 10;
const BATCH_BYTES_MAX = 11;
const IS_WATCHED = 12;
/** The log's batches in the ring: their number and size, and the address of the last. */
const COUNT = 13;
const BYTES = 14;
const LAST = 15;
const FIELDS = 16;
const ROWS_FIRST = 64;

export class LogEnds {
  readonly #ring: BatchRing;
  readonly #rows = new NumberMap<number>();
  readonly #freeRows: number[] = [];
  #table = new Float64Array(ROWS_FIRST * FIELDS);
  readonly #producers: (Producers | null)[] = [];

  constructor(ring: BatchRing) {
    this.#ring = ring;
  }

  get size(): number {
    return this.#rows.size;
  }

  /** Undefined unless the partition has lent its end. */
  rowOf(partition: PartitionId): number | undefined {
    return this.#rows.get(partition);
  }

  add(partition: PartitionId, end: LogEnd): number {
    const row = this.#freeRows.pop() ?? this.#rows.size;
    if (row * FIELDS === this.#table.length) {
      const larger = new Float64Array(2 * this.#table.length);
      larger.set(this.#table);
      this.#table = larger;
    }
    const table = this.#table;
    const at = row * FIELDS;
    table[at + TOPIC] = end.topic;
    table[at + BEGIN] = end.begin;
    table[at + NEXT] = end.next;
    table[at + DURABLE] = end.next;
    table[at + EPOCH] = end.epoch;
    table[at + ERA] = end.era;
    table[at + SEGMENT] = end.segment;
    table[at + POSITION] = end.position;
    table[at + POSITION_MAX] = end.positionMax;
    table[at + ENTRIES_LEFT] = end.entriesLeft;
    table[at + ROLLS_AT] = end.rollsAt;
    table[at + BATCH_BYTES_MAX] = Math.min(end.batchBytesMax, RING_BATCH_BYTES_MAX);
    table[at + IS_WATCHED] = Number(end.isWatched);
    table[at + COUNT] = 0;
    table[at + BYTES] = 0;
    table[at + LAST] = 0;
    this.#producers[row] = end.producers;
    this.#rows.set(partition, row);
    return row;
  }

  /** The caller must have dropped the log's batches. */
  remove(partition: PartitionId): void {
    const row = this.#rows.take(partition) as number;
    this.#producers[row] = null;
    this.#freeRows.push(row);
  }

  #get(row: number, field: number): number {
    return this.#table[row * FIELDS + field] as number;
  }

  #add(row: number, field: number, amount: number): void {
    this.#table[row * FIELDS + field] = this.#get(row, field) + amount;
  }

  topic(row: number): TopicId {
    return this.#get(row, TOPIC) as TopicId;
  }
  begin(row: number): Offset {
    return this.#get(row, BEGIN) as Offset;
  }
  next(row: number): Offset {
    return this.#get(row, NEXT) as Offset;
  }
  durable(row: number): Offset {
    return this.#get(row, DURABLE) as Offset;
  }
  era(row: number): number {
    return this.#get(row, ERA);
  }
  /** Size of the log's batches in the ring. */
  bytes(row: number): number {
    return this.#get(row, BYTES);
  }

  /** Whether the batch is an ordinary one within the row's limits. Any other is for the partition to accept or refuse. */
  admits(row: number, batch: Uint8Array, now: number): boolean {
    const { length } = batch;
    if (length > this.#get(row, BATCH_BYTES_MAX) || this.bytes(row) + length > RING_BYTES_PER_LOG_MAX) return false;
    if (this.#get(row, POSITION) + length > this.#get(row, POSITION_MAX)) return false;
    if (this.#get(row, ENTRIES_LEFT) <= 0 || now >= this.#get(row, ROLLS_AT)) return false;
    if (isControl(batch) || isTransactional(batch) || readLastOffsetDelta(batch) >= BATCH_OFFSETS_MAX) return false;
    return readProducerId(batch) === NO_PRODUCER || (this.#producers[row] as Producers).continues(batch);
  }

  /** Assigns offsets to an admitted batch, for which the ring has room, and copies it there. */
  append(row: number, partition: PartitionId, batch: Uint8Array, now: number): RingBatch {
    const base = this.next(row);
    const entry: Entry = {
      partition,
      base,
      next: (base + readLastOffsetDelta(batch) + 1) as Offset,
      segment: this.#get(row, SEGMENT) as Offset,
      position: this.#get(row, POSITION),
      length: batch.length,
      epoch: this.#get(row, EPOCH) as Epoch,
      maxTimestamp: readMaxTimestamp(batch),
      crc: readCrc(batch),
      durable: this.durable(row),
      flags: 0,
    };
    const address = this.#ring.add(batch, entry, now, this.#get(row, LAST));
    this.#table[row * FIELDS + LAST] = address;
    this.#table[row * FIELDS + NEXT] = entry.next;
    this.#add(row, POSITION, batch.length);
    this.#add(row, BYTES, batch.length);
    this.#add(row, COUNT, 1);
    this.#add(row, ENTRIES_LEFT, -1);
    const added = this.#ring.at(address);
    if (readProducerId(batch) !== NO_PRODUCER) {
      const producers = this.#producers[row] as Producers;
      producers.commit(entry.durable);
      producers.append(added.body);
    }
    return added;
  }

  /** Records that the journal has fsynced the batches below `upTo`. Returns true, once, if a reader waits for them. */
  stored(row: number, upTo: Offset): boolean {
    const isWatched = this.#get(row, IS_WATCHED) === 1;
    this.#table[row * FIELDS + DURABLE] = Math.max(upTo, this.durable(row));
    this.#table[row * FIELDS + IS_WATCHED] = 0;
    return isWatched;
  }

  /** Admits no more batches. */
  close(row: number): void {
    this.#table[row * FIELDS + ENTRIES_LEFT] = 0;
  }

  /** The log's batches in the ring, oldest first. */
  batches(row: number): RingBatch[] {
    return this.#ring.chain(this.#get(row, LAST), this.#get(row, COUNT));
  }

  /** Frees the log's oldest batches. */
  drop(row: number, oldest: readonly RingBatch[]): void {
    for (const { body, memory } of oldest) {
      this.#add(row, BYTES, -body.length);
      memory.release();
    }
    this.#add(row, COUNT, -oldest.length);
  }
}
