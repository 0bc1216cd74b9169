/** Stores the records of waiting messages in an internal partition, so that a restart replays only their small entries. */

import type { DueEntry } from '../../src/core/delivery/schedule/due-index.ts';
import { storedEntries, takeEntries } from '../../src/core/delivery/schedule/schedule.ts';
import { type Fault, fault, ok, type Result } from '../../src/model/faults.ts';
import { id, type PartitionId, SCHEDULER_PARTITIONS } from '../../src/model/ids.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import { TIMESTAMP_HEADER } from '../../src/model/queues/schedule.ts';
import { eraseWithinMsOf, isRoundDue, ROUND_MS_MIN } from '../../src/model/topics/erasure.ts';
import { BATCH_HEADER_BYTES, batchesIn } from '../../src/records/batch.ts';
import { BatchBuilder } from '../../src/records/batch-builder.ts';
import { allocate, copyOf } from '../../src/records/payload.ts';
import { headerNumber } from '../../src/records/properties.ts';
import { Records } from '../../src/records/record.ts';
import type { Tenure } from './tenure.ts';

type Payload = Pick<Records, 'key' | 'value' | 'headers'>;

/** Payloads at most this many offsets apart are read in sequence, since they probably share a batch. */
const RUN_GAP = 64;
const PARALLEL_READS = 8;
/** Unreferenced bytes that are never worth a relocation: a few segments. */
const GARBAGE_BYTES_MIN = 32 * MIB;
/** One relocation step copies at most this many bytes, out of this many of the oldest offsets. */
const RELOCATION_BYTES = 64 * KIB;
const RELOCATION_OFFSETS = 4_096;

export class PayloadLog {
  readonly #tenure: Tenure;
  readonly #partition: PartitionId;
  /** Appends whose entries are not logged yet. Each lands at or above its `from`. */
  readonly #appending = new Set<{ readonly from: number }>();
  /** The log has payloads below this offset that must be erased, so the waiting ones among them are copied to its end. */
  #erasesBefore = 0;
  #erasedAt = Number.NEGATIVE_INFINITY;
  #isCleaning = false;

  constructor(tenure: Tenure) {
    this.#tenure = tenure;
    this.#partition = id(tenure.services.partition + SCHEDULER_PARTITIONS);
  }

  /** Calls back with the base offset once the batch is committed. */
  append(bytes: Uint8Array, then: (offset: Result<number>) => void): void {
    const pending = { from: this.#tenure.schedule.payloadEnd };
    this.#appending.add(pending);
    this.#tenure.ask<'appended'>(this.#partition, { type: 'append', acks: 'all', bytes }, (appended) => {
      this.#appending.delete(pending);
      then(appended.ok ? ok(appended.value.baseOffset) : appended);
    });
  }

  /** Collects the records of one or more entries in that order, stamped with the current time unless they name one. */
  read(entries: readonly DueEntry[], then: (records: Result<BatchBuilder>) => void): void {
    this.#read(entries, false, then);
  }

  #read(entries: readonly DueEntry[], asStored: boolean, then: (records: Result<BatchBuilder>) => void): void {
    const runs = runsOf(entries);
    const assembly = new Assembly(entries, asStored);
    let readers = PARALLEL_READS;
    let failure: Fault | null = null;
    const readNext = (error: Fault | null): void => {
      failure ??= error;
      const run = failure === null ? runs.shift() : undefined;
      if (run !== undefined) this.#readRun(run, assembly, readNext);
      else if (--readers === 0) then(failure === null ? ok(assembly.builder) : { ok: false, fault: failure });
    };
    for (let reader = 0; reader < PARALLEL_READS; reader++) readNext(null);
  }

  /** Deletes the payloads and schedules of topics with `eraseWithinMs` soon after their end. The partitions erase them. */
  eraseInRounds(): void {
    const tenure = this.#tenure;
    const { context, client, log } = tenure.services;
    tenure.after(ROUND_MS_MIN, () => {
      this.eraseInRounds();
      const shortestMs = client.metadata.eraseWithinMs();
      if (shortestMs === undefined) return;
      for (const topic of tenure.repeatedTopics) {
        const boundMs = eraseWithinMsOf(client.metadata, client.topics.get(topic));
        if (boundMs !== undefined) log.eraseWithin(boundMs);
      }
      // A snapshot does not show which messages have left, so the first round of a tenure assumes that some have.
      const withinMs = Number.isFinite(this.#erasedAt) ? tenure.eraseWithinMs : shortestMs;
      if (Number.isFinite(withinMs) && isRoundDue(context.monotonic() - this.#erasedAt, withinMs)) {
        tenure.eraseWithinMs = Number.POSITIVE_INFINITY;
        this.#erasedAt = context.monotonic();
        this.#erasesBefore = tenure.schedule.payloadEnd;
      }
      if (this.#erasesBefore > 0) this.clean(() => {});
    });
  }

  /**
   * Deletes the unreferenced start of the log. While less than half of the rest is referenced, the oldest payloads are
   * copied to the end, so that one distant message cannot pin the log. Stops at the first failure.
   */
  clean(done: () => void): void {
    if (this.#isCleaning) done();
    else {
      this.#isCleaning = true;
      this.#clean(() => {
        this.#isCleaning = false;
        done();
      });
    }
  }

  #clean(done: () => void): void {
    const tenure = this.#tenure;
    const lowest = Math.min(tenure.schedule.lowestOffset, ...[...this.#appending].map(({ from }) => from));
    tenure.whenCommitted(() =>
      tenure.ask<'measured'>(this.#partition, { type: 'measure', offset: id(lowest) }, (log) => {
        if (!log.ok) return done();
        const live = tenure.schedule.targets().reduce((sum, { waiting }) => sum + waiting.payloadBytes, 0);
        if (log.value.begin >= this.#erasesBefore) this.#erasesBefore = 0;
        const isSparse = log.value.sizeBytes > 2 * live + GARBAGE_BYTES_MIN;
        const next = isSparse || lowest < this.#erasesBefore ? () => this.#relocate(lowest, done) : done;
        if (log.value.begin >= lowest) next();
        else tenure.ask(this.#partition, { type: 'trim', offset: id(lowest) }, next);
      }),
    );
  }

  #relocate(lowest: number, done: () => void): void {
    const { schedule, services } = this.#tenure;
    const target = schedule.targets().find(({ waiting }) => waiting.lowestOffset === lowest);
    if (target === undefined) {
      done();
      return;
    }
    const oldest = target.waiting.storedBelow(lowest + RELOCATION_OFFSETS).sort(byOffset);
    const entries = takeEntries(oldest, RELOCATION_BYTES);
    this.#read(entries, true, (records) => {
      if (!records.ok) return done();
      this.append(records.value.finish(services.crc32c), (base) => {
        if (!base.ok) return done();
        const copies = entries.map((entry, index) => ({ ...entry, offset: base.value + index }));
        services.log.propose({ ...target.id, type: 'relocated', ...storedEntries(copies) });
        services.context.count('scheduled_relocated', copies.length);
        this.#clean(done);
      });
    });
  }

  /** @param run entries in offset order. */
  #readRun(run: readonly DueEntry[], assembly: Assembly, then: (error: Fault | null) => void): void {
    const { offset } = run[0] as DueEntry;
    const bytesMax = totalSize(run) + run.length * BATCH_HEADER_BYTES;
    this.#tenure.ask<'records'>(this.#partition, { type: 'read', offset: id(offset), bytesMax }, (read) => {
      if (!read.ok && read.fault.code !== 'OFFSET_OUT_OF_RANGE') return then(read.fault);
      const now = Math.floor(this.#tenure.services.context.now());
      const count = read.ok ? extract(read.value.bytes, run, (record) => assembly.take(record, now)) : 0;
      // A listing can race with the deletion of a payload that was just delivered or relocated.
      if (count === 0) then(fault('UNAVAILABLE', `payload ${offset} of partition ${this.#partition} is not readable`));
      else if (count < run.length) this.#readRun(run.slice(count), assembly, then);
      else then(null);
    });
  }
}

/** Builds the batch of some entries while their records are read. Only a record that arrives out of order is copied twice. */
class Assembly {
  readonly builder: BatchBuilder;
  readonly #entries: readonly DueEntry[];
  readonly #asStored: boolean;
  /** By offset. */
  readonly #early = new Map<number | undefined, Payload>();

  constructor(entries: readonly DueEntry[], asStored: boolean) {
    this.builder = new BatchBuilder(allocate(BATCH_HEADER_BYTES + totalSize(entries)));
    this.#entries = entries;
    this.#asStored = asStored;
  }

  get #nextOffset(): number | undefined {
    return this.#entries[this.builder.count]?.offset;
  }

  take(record: Records, now: number): void {
    if (record.offset !== this.#nextOffset) this.#early.set(record.offset, detached(record));
    else
      for (let next: Payload | undefined = record; next; next = this.#early.get(this.#nextOffset)) this.#add(next, now);
  }

  #add({ key, value, headers }: Payload, now: number): void {
    const timestamp = this.#asStored ? undefined : headerNumber(headers, TIMESTAMP_HEADER);
    const kept = timestamp === undefined ? headers : headers.filter((header) => header.key !== TIMESTAMP_HEADER);
    this.builder.add(timestamp ?? now, key, value, kept);
  }
}

const byOffset = (one: DueEntry, other: DueEntry): number => one.offset - other.offset;
const totalSize = (entries: readonly DueEntry[]): number => entries.reduce((sum, { size }) => sum + size, 0);

const detached = ({ key, value, headers }: Payload): Payload => ({
  key: key && copyOf(key),
  value: value && copyOf(value),
  headers: headers.map(({ key, value }) => ({ key, value: value && copyOf(value) })),
});

function runsOf(entries: readonly DueEntry[]): DueEntry[][] {
  const runs: DueEntry[][] = [];
  let previous = -Infinity;
  for (const entry of [...entries].sort(byOffset)) {
    if (entry.offset - previous > RUN_GAP) runs.push([]);
    runs.at(-1)?.push(entry);
    previous = entry.offset;
  }
  return runs;
}

/** Passes the records of the run's leading entries to `take`, and returns their number. */
function extract(bytes: Uint8Array, run: readonly DueEntry[], take: (record: Records) => void): number {
  let count = 0;
  for (const batch of batchesIn(bytes)) {
    const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
    while (count < run.length && records.next()) {
      if (records.offset !== run[count]?.offset) continue;
      take(records);
      count++;
    }
  }
  return count;
}
