/**
 * Idempotent producer state of one partition: each producer's next sequence and latest batches, for detecting retries.
 * State above the high watermark is speculative and rolls back with the log. It is rebuilt from a snapshot and later
 * batch headers.
 *
 * The rules follow Kafka 4 (KIP-98, KIP-360): sequences are consecutive and wrap at 2^31, a new epoch starts at 0, and
 * older epochs are fenced, also by a transaction marker. An unknown producer may start at any sequence, because it
 * cannot know that it was evicted; UNKNOWN_PRODUCER is never returned.
 */

import { type Fault, failed, fault, ok, type Result } from '../../../model/faults.ts';
import { id, type Offset } from '../../../model/ids.ts';
import { PRODUCER_BATCHES_KEPT, PRODUCERS_PER_PARTITION_MAX, REQUESTS_IN_FLIGHT_MAX } from '../../../model/limits.ts';
import { isBrokerProducer } from '../../../model/topics/broker-producer.ts';
import {
  lastSequence,
  NO_PRODUCER,
  readBaseOffset,
  readBaseSequence,
  readLastOffsetDelta,
  readMaxTimestamp,
  readNextOffset,
  readProducerEpoch,
  readProducerId,
  SEQUENCE_MAX,
} from '../../../records/batch.ts';
import { isControl, isTransactional, readCoordinatorEpoch, readMarker } from '../../../records/control.ts';
import { isTable, PartitionTransactions, type TransactionsSnapshot } from './transactions.ts';

export type Verdict =
  | { readonly kind: 'accept' }
  /** The batch would open a transaction, which the coordinator must verify first. */
  | { readonly kind: 'begin' }
  /** A retry. Respond once the high watermark reaches `nextOffset`. */
  | { readonly kind: 'duplicate'; readonly baseOffset: Offset; readonly nextOffset: Offset }
  | { readonly kind: 'fault'; readonly fault: Fault };

/** Serialized producer state. Part of the storage format. */
export interface ProducersSnapshot extends TransactionsSnapshot {
  /** All batches below it are in the snapshot. */
  readonly upTo: number;
  /** Only in a cluster. */
  readonly coordinators?: readonly (readonly [producerId: number, coordinatorEpoch: number])[];
  /** Least recently used first. */
  readonly producers: readonly (readonly [producerId: number, ...batches: readonly SnapshotBatch[]])[];
}
/** A marker is stored as a batch with no first sequence. Its last sequence is the previous batch's, NONE or UNKNOWN. */
type SnapshotBatch = readonly [
  epoch: number,
  firstSequence: number,
  lastSequence: number,
  baseOffset: number,
  nextOffset: number,
  timestamp: number,
];

interface Batch {
  readonly epoch: number;
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly baseOffset: Offset;
  readonly nextOffset: Offset;
  /** The batch's max timestamp, or -1 if it is missing or negative. */
  readonly timestamp: number;
  /** The shard's clock at the append, or 0 if the batch was loaded from disk. */
  usedAt: number;
}

/** Batches tracked per producer. Exceeds the in-flight request limit, so only replay reaches it. */
const SPECULATIVE_BATCHES_MAX = REQUESTS_IN_FLIGHT_MAX + PRODUCER_BATCHES_KEPT;

/** An absent sequence or timestamp. */
const NONE = -1;
/** Last sequence of a producer whose batches were deleted, leaving only a marker. Any sequence may follow. */
const UNKNOWN = -2;
const ACCEPT: Verdict = { kind: 'accept' };
const BEGIN: Verdict = { kind: 'begin' };

export class Producers {
  /** Orders the appends of a shard's partitions. */
  clock: { now: number } | null = null;
  /** By producer id, in the order of their last append. Batches oldest first, at least one each. */
  readonly #producers = new Map<number, Batch[]>();
  /** The most recently used producer, to avoid reinserting it on every append. */
  #newest = NO_PRODUCER;
  #committed = 0 as Offset;
  /** End offset of the last batch tracked. */
  #end = 0 as Offset;
  readonly #producersMax: number;
  #transactions = new PartitionTransactions();
  /** The highest coordinator epoch in each producer's markers. A truncation keeps it, since that coordinator did exist. */
  #coordinators: Map<number, number> | null = null;

  constructor(producersMax = PRODUCERS_PER_PARTITION_MAX) {
    this.#producersMax = producersMax;
  }

  get size(): number {
    return this.#producers.size;
  }

  get transactions(): PartitionTransactions {
    return this.#transactions;
  }

  /** True if there is no state to persist. */
  get isEmpty(): boolean {
    return this.#producers.size === 0 && this.#transactions.size === 0;
  }

  /**
   * Decides whether the validated batch at `at` may be appended.
   * @param isNewEpoch the epoch has just started. An unknown producer must then begin at sequence 0, and a marker may
   * only end a transaction of an earlier epoch.
   */
  check(header: Uint8Array, at = 0, isNewEpoch = false): Verdict {
    const producerId = readProducerId(header, at);
    if (producerId === NO_PRODUCER) return ACCEPT;
    if (isControl(header, at))
      return (
        this.#checkCoordinator(producerId, header.subarray(at)) ??
        this.#checkMarker(producerId, readProducerEpoch(header, at), isNewEpoch)
      );
    if (isNewEpoch && !this.#producers.has(producerId) && readBaseSequence(header, at) > 0)
      return refuse('OUT_OF_ORDER_SEQUENCE', producerId, 'its epoch begins at sequence 0');
    const verdict = this.#checkSequence(producerId, header, at);
    if (verdict.kind !== 'accept') return verdict;
    return this.#checkTransaction(producerId, readProducerEpoch(header, at), isTransactional(header, at));
  }

  /**
   * A marker without an open transaction is a duplicate. It waits for the original to commit, or for all batches if the
   * original is unknown.
   */
  #checkMarker(producerId: number, epoch: number, isNewEpoch: boolean): Verdict {
    const open = this.#transactions.epochOf(producerId);
    const before = this.#producers.get(producerId)?.at(-1);
    const last = Math.max(open, before?.epoch ?? -1);
    if (epoch < last) return refuse('PRODUCER_FENCED', producerId, `marker of epoch ${epoch} is older than ${last}`);
    if (isNewEpoch && epoch === open)
      return refuse(
        'PRODUCER_FENCED',
        producerId,
        `marker of epoch ${epoch} cannot end a transaction that began in that epoch`,
      );
    if (open >= 0) return ACCEPT;
    const nextOffset = before?.firstSequence === NONE ? before.nextOffset : this.#end;
    return { kind: 'duplicate', baseOffset: nextOffset, nextOffset };
  }

  #checkCoordinator(producerId: number, marker: Uint8Array): Verdict | null {
    const known = this.#coordinators?.get(producerId);
    if (known === undefined || readCoordinatorEpoch(marker) >= known) return null;
    return refuse(
      'COORDINATOR_FENCED',
      producerId,
      `coordinator epoch ${readCoordinatorEpoch(marker)} is older than ${known}`,
    );
  }

  #noteCoordinator(producerId: number, epoch: number): void {
    if (epoch <= (this.#coordinators?.get(producerId) ?? 0)) return;
    this.#coordinators ??= new Map();
    this.#coordinators.set(producerId, epoch);
  }

  #checkTransaction(producerId: number, epoch: number, transactional: boolean): Verdict {
    const open = this.#transactions.epochOf(producerId);
    if (open < 0) return transactional ? BEGIN : ACCEPT;
    if (transactional && open === epoch) return ACCEPT;
    return refuse('INVALID_TRANSACTION_STATE', producerId, `its transaction of epoch ${open} is still open`);
  }

  #checkSequence(producerId: number, header: Uint8Array, at: number): Verdict {
    const batches = this.#producers.get(producerId);
    const last = batches?.at(-1);
    if (batches === undefined || last === undefined) return ACCEPT;
    const epoch = readProducerEpoch(header, at);
    const first = readBaseSequence(header, at);
    if (epoch < last.epoch) return refuse('PRODUCER_FENCED', producerId, `epoch ${epoch} is older than ${last.epoch}`);
    if (epoch > last.epoch) {
      if (first === 0) return ACCEPT;
      return refuse('OUT_OF_ORDER_SEQUENCE', producerId, `new epoch ${epoch} begins at sequence ${first}, not 0`);
    }
    if (last.lastSequence === UNKNOWN) return ACCEPT;
    const expected = last.lastSequence === SEQUENCE_MAX ? 0 : last.lastSequence + 1;
    if (first === expected) return ACCEPT;
    const known = findDuplicate(batches, epoch, first, lastSequence(first, readLastOffsetDelta(header, at)));
    if (known !== null) return { kind: 'duplicate', baseOffset: known.baseOffset, nextOffset: known.nextOffset };
    // The JavaScript producer reads the expected sequence from this text.
    return refuse('OUT_OF_ORDER_SEQUENCE', producerId, `got sequence ${first}, expected ${expected}`);
  }

  /** Records an appended or replayed batch. Its base offset must be set. */
  append(header: Uint8Array, at = 0): void {
    const producerId = readProducerId(header, at);
    if (producerId === NO_PRODUCER) return;
    const known = this.#producers.get(producerId);
    const batch = isControl(header, at) ? markerOf(header, at, known?.at(-1)) : batchOf(header, at);
    this.#trackTransaction(producerId, batch, header, at);
    if (this.clock !== null) batch.usedAt = ++this.clock.now;
    known?.push(batch);
    // A literal, because the first push to an empty array reserves room for 17 elements.
    const batches = known ?? [batch];
    if (known === undefined || producerId !== this.#newest) this.#setNewest(producerId, batches);
    this.#end = batch.nextOffset;
    this.#forgetBatches(batches);
    if (this.#producers.size > this.#producersMax) this.#forgetOldest();
  }

  /** Records that the batches at `offset` are unreadable, and may have included transaction markers. */
  lose(offset: Offset): void {
    this.#transactions.loseMarkers(
      offset,
      (producerId) => this.#producers.get(producerId)?.at(-1)?.nextOffset ?? offset,
    );
    this.#end = Math.max(this.#end, offset + 1) as Offset;
  }

  /** The producers that may be forgotten. Those loaded from disk are older than all others, in their stored order. */
  *idle(): Generator<[producerId: number, usedAt: number]> {
    let newer = this.#producers.size;
    for (const [producerId, batches] of this.#producers)
      if (--newer > 0 && !isBrokerProducer(producerId) && this.#transactions.epochOf(producerId) < 0)
        yield [producerId, batches.at(-1)?.usedAt || -newer];
  }

  /** Returns the number of forgotten producers. */
  forgetIdle(usedUpTo: number): number {
    const before = this.size;
    for (const [producerId, usedAt] of this.idle()) if (usedAt <= usedUpTo) this.#forget(producerId);
    return before - this.size;
  }

  lastOf(producerId: number): { readonly epoch: number; readonly lastSequence: number } | undefined {
    return this.#producers.get(producerId)?.at(-1);
  }

  /**
   * While its topic was deleted, a client's producer may have gone on with another topic, or have started its sequences
   * again. It is forgotten if it has written nothing from `resumedAt` on, unless the batch repeats one with its timestamp.
   */
  forgetIfStale(header: Uint8Array, resumedAt: number): void {
    const producerId = readProducerId(header);
    const batches = this.#producers.get(producerId) ?? [];
    if ((batches.at(-1)?.nextOffset ?? Number.POSITIVE_INFINITY) > resumedAt || isControl(header)) return;
    if (isBrokerProducer(producerId) || this.#transactions.epochOf(producerId) >= 0) return;
    const { epoch, firstSequence, lastSequence: last, timestamp } = batchOf(header, 0);
    if (findDuplicate(batches, epoch, firstSequence, last)?.timestamp !== timestamp) this.#forget(producerId);
  }

  /** Reinserts the producer, because the map's insertion order is the LRU order. */
  #setNewest(producerId: number, batches: Batch[]): void {
    this.#producers.delete(producerId);
    this.#producers.set(producerId, batches);
    this.#newest = producerId;
  }

  #trackTransaction(producerId: number, { epoch, baseOffset }: Batch, header: Uint8Array, at: number): void {
    if (isControl(header, at)) {
      const marker = readMarker(at === 0 ? header : header.subarray(at));
      if (marker !== null) this.#transactions.end(producerId, marker === 'commit', baseOffset);
      this.#noteCoordinator(producerId, readCoordinatorEpoch(header.subarray(at)));
    } else if (isTransactional(header, at)) this.#transactions.add(producerId, epoch, baseOffset);
  }

  /** Lists the producers for DescribeProducers. */
  report(): { producer: number; epoch: number; lastSequence: number; lastTimestamp: number; openSince: number }[] {
    return [...this.#producers].map(([producer, batches]) => {
      const { epoch = 0, lastSequence: last = NONE, timestamp: lastTimestamp = NONE } = batches.at(-1) ?? {};
      return {
        producer,
        epoch,
        lastSequence: Math.max(NONE, last),
        lastTimestamp,
        openSince: this.#transactions.firstOf(producer),
      };
    });
  }

  /** Base offsets in [from, to) of each producer's latest data batch and marker, which compaction must keep. */
  latestBatchOffsets(from: Offset, to: Offset): number[] {
    const found: number[] = [];
    for (const batches of this.#producers.values()) {
      const last = batches.at(-1);
      const data = batches.findLast(({ firstSequence }) => firstSequence >= 0);
      for (const one of last === data ? [last] : [last, data])
        if (one !== undefined && from <= one.baseOffset && one.baseOffset < to) found.push(one.baseOffset);
    }
    return found;
  }

  /** Advances the high watermark, below which state is never rolled back. */
  commit(offset: Offset): void {
    if (offset > this.#committed) this.#committed = offset;
    if (this.#transactions.size > 0) this.#transactions.commit(offset);
  }

  /** Rolls back after the log was truncated to `offset`, which is at or above the high watermark. */
  truncate(offset: Offset): void {
    if (offset >= this.#end) return;
    this.#end = offset;
    this.#newest = NO_PRODUCER;
    this.#transactions.truncate(offset);
    for (const [producerId, batches] of this.#producers) {
      while ((batches.at(-1)?.nextOffset ?? 0) > offset) batches.pop();
      if (batches.length === 0) this.#producers.delete(producerId);
    }
  }

  /** Returns the state as of `upTo`, a batch boundary. */
  snapshot(upTo: Offset): ProducersSnapshot {
    const producers: [number, ...SnapshotBatch[]][] = [];
    for (const [producerId, batches] of this.#producers) {
      const below = batches.filter((batch) => batch.nextOffset <= upTo).slice(-PRODUCER_BATCHES_KEPT);
      if (below.length > 0) producers.push([producerId, ...below.map(toPlain)]);
    }
    const coordinators = this.#coordinators && {
      coordinators: [...this.#coordinators].filter(([producerId]) => this.#producers.has(producerId)),
    };
    return { upTo, producers, ...this.#transactions.snapshot(upTo), ...coordinators };
  }

  /** Validates and restores a snapshot read from disk. */
  static restore(snapshot: unknown, producersMax = PRODUCERS_PER_PARTITION_MAX): Result<Producers> {
    const restored = new Producers(producersMax);
    if (typeof snapshot !== 'object' || snapshot === null) return badSnapshot('it is not an object');
    const { upTo, producers, open, aborted, unresolved, coordinators = [] } = snapshot as { [field: string]: unknown };
    const transactions = PartitionTransactions.restore(open, aborted, unresolved);
    if (transactions === null) return badSnapshot('its transactions are wrong');
    restored.#transactions = transactions;
    if (!isCount(upTo) || !Array.isArray(producers)) return badSnapshot('fields are missing');
    if (producers.length > producersMax) return badSnapshot(`it has ${producers.length} producers`);
    for (const producer of producers) {
      if (!Array.isArray(producer) || !isCount(producer[0])) return badSnapshot('a producer has no id');
      const batches: Batch[] = [];
      for (const plain of producer.slice(1)) {
        const batch = fromPlain(plain);
        if (batch === null || batch.nextOffset > upTo)
          return badSnapshot(`a batch of producer ${producer[0]} is wrong`);
        batches.push(batch);
      }
      if (batches.length === 0) return badSnapshot(`producer ${producer[0]} has no batches`);
      restored.#producers.set(producer[0], batches);
    }
    if (!isTable(coordinators, 2)) return badSnapshot('its coordinator epochs are wrong');
    restored.#coordinators = coordinators.length > 0 ? new Map(coordinators as readonly [number, number][]) : null;
    restored.#committed = upTo as Offset;
    restored.#end = upTo as Offset;
    return ok(restored);
  }

  /** Drops old batches, keeping enough committed ones to detect duplicates after a rollback. */
  #forgetBatches(batches: Batch[]): void {
    while (
      batches.length > SPECULATIVE_BATCHES_MAX ||
      (batches[PRODUCER_BATCHES_KEPT]?.nextOffset ?? Number.POSITIVE_INFINITY) <= this.#committed
    )
      batches.shift();
  }

  #forgetOldest(): void {
    for (const producerId of this.#producers.keys()) {
      if (this.#producers.size <= this.#producersMax) return;
      if (!isBrokerProducer(producerId) && producerId !== this.#newest) this.#forget(producerId);
    }
  }

  #forget(producerId: number): void {
    this.#producers.delete(producerId);
    this.#coordinators?.delete(producerId);
  }
}

/** Finds a tracked batch with the same epoch and sequence range. */
function findDuplicate(batches: readonly Batch[], epoch: number, first: number, last: number): Batch | null {
  for (let index = batches.length - 1; index >= 0; index--) {
    const batch = batches[index];
    if (batch === undefined || batch.epoch !== epoch) return null;
    if (batch.firstSequence === first && batch.lastSequence === last) return batch;
  }
  return null;
}

function refuse(
  code: 'PRODUCER_FENCED' | 'COORDINATOR_FENCED' | 'OUT_OF_ORDER_SEQUENCE' | 'INVALID_TRANSACTION_STATE',
  producerId: number,
  message: string,
): Verdict {
  return { kind: 'fault', fault: fault(code, `producer ${producerId}: ${message}`) };
}

function badSnapshot(what: string): Result<never> {
  return failed('DATA_DAMAGED', `snapshot of producers: ${what}`);
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

function batchOf(header: Uint8Array, at: number): Batch {
  const first = readBaseSequence(header, at);
  return {
    epoch: readProducerEpoch(header, at),
    firstSequence: first,
    lastSequence: lastSequence(first, readLastOffsetDelta(header, at)),
    baseOffset: readBaseOffset(header, at),
    nextOffset: readNextOffset(header, at),
    timestamp: Math.max(NONE, readMaxTimestamp(header, at)),
    usedAt: 0,
  };
}

/** A marker consumes no sequence number. If it bumps the epoch, the next batch starts at 0. */
function markerOf(header: Uint8Array, at: number, before: Batch | undefined): Batch {
  const epoch = readProducerEpoch(header, at);
  const newEpoch = before !== undefined && before.epoch !== epoch;
  return {
    epoch,
    firstSequence: NONE,
    lastSequence: newEpoch ? NONE : (before?.lastSequence ?? UNKNOWN),
    baseOffset: readBaseOffset(header, at),
    nextOffset: readNextOffset(header, at),
    timestamp: readMaxTimestamp(header, at),
    usedAt: 0,
  };
}

function toPlain(batch: Batch): SnapshotBatch {
  const { epoch, firstSequence, lastSequence: last, baseOffset, nextOffset, timestamp } = batch;
  return [epoch, firstSequence, last, baseOffset, nextOffset, timestamp];
}

function fromPlain(plain: unknown): Batch | null {
  const isField = (field: unknown, index: number): boolean =>
    isCount(field) ||
    (field === NONE && (index === 1 || index === 2 || index === 5)) ||
    (field === UNKNOWN && index === 2);
  if (!Array.isArray(plain) || plain.length !== 6 || !plain.every(isField)) return null;
  const [epoch, firstSequence, lastSequence, baseOffset, nextOffset, timestamp] = plain as [...SnapshotBatch];
  if (baseOffset >= nextOffset) return null;
  const place = { baseOffset: id<Offset>(baseOffset), nextOffset: id<Offset>(nextOffset) };
  return { epoch, firstSequence, lastSequence, ...place, timestamp, usedAt: 0 };
}
