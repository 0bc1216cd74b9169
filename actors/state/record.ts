/**
 * The disk format of state logs. Each state record is one Kafka record whose value is the msgpack of `[format, marker,
 * record]`. A snapshot is a run of ordinary records between a begin and an end marker, so it needs no separate format.
 */

import type { Crc32c } from '../../src/base/crc.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import { BATCH_HEADER_BYTES, batchesIn, readMaxTimestamp } from '../../src/records/batch.ts';
import { BatchBuilder } from '../../src/records/batch-builder.ts';
import { Records } from '../../src/records/record.ts';

/** The msgpack and checksum implementations, injected at node startup. */
export interface StateCodec {
  encode(value: unknown): Uint8Array;
  decode(bytes: Uint8Array): unknown;
  readonly crc32c: Crc32c;
}

const FORMAT = 1;
const PLAIN = 0;
const SNAPSHOT_BEGIN = 1;
const SNAPSHOT_PART = 2;
const SNAPSHOT_END = 3;

/** Target batch size. A larger step gets its own batch. */
const BATCH_BYTES = 512 * KIB;
/** A larger step, not counting one large record, is split, and so loses atomicity, to bound the size of a batch. */
const STEP_BYTES_MAX = 7 * MIB;
/** Only a queue coordinator has such records: each holds a message that is being moved. */
const LARGE_RECORD_BYTES = 5 * MIB;

export interface Packed {
  readonly bytes: Uint8Array;
  /** Number of records in the batch. */
  readonly count: number;
}

/** Packs records into batches. The records of a step share a batch, so they are written atomically. */
export function packSteps(steps: Iterable<readonly unknown[]>, codec: StateCodec, timestamp: number): Packed[] {
  return [...pack(plain(steps), codec, timestamp)];
}

export function packSnapshot(records: Iterable<unknown>, codec: StateCodec, timestamp: number): Packed[] {
  return [...snapshotBatches(records, codec, timestamp)];
}

/** Takes the records only as the batches are taken. */
export const snapshotBatches = (records: Iterable<unknown>, codec: StateCodec, timestamp: number): Iterable<Packed> =>
  pack(snapshotted(records), codec, timestamp);

type Values = readonly (readonly unknown[])[];

function* plain(steps: Iterable<readonly unknown[]>): Generator<Values> {
  for (const records of steps) yield records.map((record) => [FORMAT, PLAIN, record]);
}

/** The values of a snapshot's records. */
export const SNAPSHOT_VALUES = {
  begin: [FORMAT, SNAPSHOT_BEGIN],
  part: (record: unknown): unknown[] => [FORMAT, SNAPSHOT_PART, record],
  end: [FORMAT, SNAPSHOT_END],
};

/** A snapshot may span batches, because only its end marker makes it valid. */
function* snapshotted(records: Iterable<unknown>): Generator<Values> {
  yield [SNAPSHOT_VALUES.begin];
  for (const record of records) yield [SNAPSHOT_VALUES.part(record)];
  yield [SNAPSHOT_VALUES.end];
}

function* pack(steps: Iterable<Values>, codec: StateCodec, timestamp: number): Generator<Packed> {
  const builder = new BatchBuilder();
  const close = (): Packed[] =>
    builder.count > 0 ? [{ count: builder.count, bytes: builder.finish(codec.crc32c) }] : [];
  for (const step of steps) {
    const encoded = step.map((value) => codec.encode(value));
    const length = encoded.reduce((sum, bytes) => sum + bytes.length, 0);
    if (builder.bytes + length > BATCH_BYTES) yield* close();
    const largest = encoded.reduce((most, bytes) => Math.max(most, bytes.length), 0);
    const bytesMax = STEP_BYTES_MAX + (largest > LARGE_RECORD_BYTES ? largest : 0);
    for (const bytes of encoded) {
      if (builder.bytes + bytes.length > bytesMax) yield* close();
      builder.add(timestamp, null, bytes);
    }
  }
  yield* close();
}

/** The part of a state machine that replay uses. */
export interface Replayed<Entry> {
  reset(): void;
  apply(record: Entry): void;
  decode(value: unknown): Entry | null;
}

/** Applies a log's batches, in order, to a state machine. */
export class Replay<Entry> {
  readonly #codec: StateCodec;
  readonly #machine: Replayed<Entry>;
  /** The timestamp of the latest batch. */
  writtenAt = 0;
  #isInSnapshot = false;
  /**
   * A snapshot may replace earlier state only once it is complete. Until then its records wait here, in batches, because
   * as objects they would be larger than the state.
   */
  #held: Uint8Array[] = [];
  #holding: BatchBuilder | null = null;
  /** The start of the log was deleted, so records are skipped until a complete snapshot has been read. */
  #needsSnapshot: boolean;

  constructor(codec: StateCodec, machine: Replayed<Entry>, trimmed: boolean) {
    this.#codec = codec;
    this.#machine = machine;
    this.#needsSnapshot = trimmed;
  }

  /** True if the replay started at offset 0 or has read a complete snapshot. */
  get complete(): boolean {
    return !this.#needsSnapshot;
  }

  /** @param from records below this offset are skipped: they were already applied or precede the log start offset. */
  add(bytes: Uint8Array, from: number): Fault | null {
    const steps = this.addInSteps(bytes, from);
    for (let step = steps.next(); ; step = steps.next()) if (step.done) return step.value;
  }

  /** Like {@link add}, but yields while it installs a snapshot of several batches. */
  *addInSteps(bytes: Uint8Array, from: number): Generator<void, Fault | null> {
    for (const batch of batchesIn(bytes)) {
      const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
      while (records.next()) {
        if (records.control || records.offset < from) continue;
        this.writtenAt = readMaxTimestamp(batch);
        const taken = this.#take(records.value);
        if (taken === 'snapshot') yield* this.#restore();
        else if (!taken)
          return fault('UNSUPPORTED_VERSION', `record ${records.offset} of a state log has an unsupported format`);
      }
      if (records.damaged) return fault('DATA_DAMAGED', 'the records of a state log batch do not match its header');
    }
    return null;
  }

  /** Returns false for an unknown format or record type, as written by a newer version, and `snapshot` at the end of one. */
  #take(bytes: Uint8Array | null): boolean | 'snapshot' {
    const value = this.#decode(bytes);
    if (!Array.isArray(value) || value[0] !== FORMAT) return false;
    const [, marker, content] = value;
    if (marker === SNAPSHOT_BEGIN) {
      this.#leaveSnapshot();
      this.#isInSnapshot = true;
      if (this.#needsSnapshot) this.#machine.reset();
      return true;
    }
    if (marker === SNAPSHOT_END) return 'snapshot';
    const record = this.#machine.decode(content);
    if (record === null || (marker !== PLAIN && marker !== SNAPSHOT_PART)) return false;
    if (marker === PLAIN) this.#applyPlain(record);
    else if (this.#isInSnapshot && this.#needsSnapshot) this.#machine.apply(record);
    else if (this.#isInSnapshot) this.#hold(bytes);
    return true;
  }

  /** Copies, because decoded byte fields would otherwise point into the read buffer in the arena. */
  #decode(bytes: Uint8Array | null): unknown {
    return bytes && this.#codec.decode(new Uint8Array(bytes));
  }

  #hold(bytes: Uint8Array | null): void {
    this.#holding ??= new BatchBuilder();
    if (this.#holding.bytes > BATCH_BYTES) this.#held.push(this.#holding.finish(this.#codec.crc32c));
    this.#holding.add(0, null, bytes);
  }

  #leaveSnapshot(): void {
    this.#isInSnapshot = false;
    this.#held = [];
    this.#holding = null;
  }

  /** Discards any unfinished snapshot: a crash interrupted it, and later records continue from the state before it. */
  #applyPlain(record: Entry): void {
    if (this.#isInSnapshot) this.#leaveSnapshot();
    if (!this.#needsSnapshot) this.#machine.apply(record);
  }

  /** Installs the snapshot. One whose begin marker was deleted is ignored, because a newer snapshot follows. */
  *#restore(): Generator<void> {
    if (!this.#isInSnapshot) return;
    if (!this.#needsSnapshot) this.#machine.reset();
    if (this.#holding !== null) this.#held.push(this.#holding.finish(this.#codec.crc32c));
    for (const batch of this.#held) {
      if (this.#held.length > 1) yield;
      const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
      while (records.next()) {
        const [, , content] = this.#decode(records.value) as unknown[];
        this.#machine.apply(this.#machine.decode(content) as Entry);
      }
    }
    this.#leaveSnapshot();
    this.#needsSnapshot = false;
  }
}
