/**
 * Checks compacted partitions. A full scan must find each key's latest acknowledged value or a newer one. A key may
 * vanish only through an expired tombstone or retention, and a replaced value never becomes the latest again.
 */
import type { Checker, PartitionHistory } from './checker.ts';

interface Write {
  readonly serial: number;
  readonly isTombstone: boolean;
  /** Times of the first send and of the acknowledgement (Infinity if none), in ms. */
  readonly asked: number;
  acked: number;
}

/** One scan of a partition, up to the end offset at its start. */
export interface Pass {
  readonly begun: number;
  /** Serials by key, in the order of offsets. */
  readonly found: Map<string, number[]>;
}

export class KeyedHistory {
  readonly place: PartitionHistory;
  readonly #checker: Checker;
  readonly #now: () => number;
  /** Writes by key, in serial order. Each key has one producer, which sends one batch at a time. */
  readonly #writes = new Map<string, Write[]>();
  /** The record observed at each offset. */
  readonly #at = new Map<number, string>();
  #serial = 0;
  /** Number of completed scans. */
  passes = 0;

  constructor(checker: Checker, place: PartitionHistory, now: () => number) {
    this.#checker = checker;
    this.place = place;
    this.#now = now;
  }

  /** Registers a write that is about to be sent and returns its serial number. */
  writes(key: string, isTombstone: boolean): number {
    this.#serial += 1;
    const writes = this.#writes.get(key) ?? [];
    this.#writes.set(key, writes);
    writes.push({ serial: this.#serial, isTombstone, asked: this.#now(), acked: Number.POSITIVE_INFINITY });
    return this.#serial;
  }

  acked(key: string, serial: number, offset: number): void {
    const write = this.#writes.get(key)?.find((one) => one.serial === serial);
    if (write !== undefined) write.acked = this.#now();
    this.#observe(offset, key, serial);
  }

  begin(): Pass {
    return { begun: this.#now(), found: new Map() };
  }

  read(pass: Pass, offset: number, key: string, serial: number, isTombstone: boolean): void {
    this.#checker.recordsRead += 1;
    const write = this.#writes.get(key)?.find((one) => one.serial === serial);
    if (write === undefined || write.isTombstone !== isTombstone)
      this.#violate(`${this.place.name} ${offset}: ${key}=${serial} was read and never sent`);
    this.#observe(offset, key, serial);
    const found = pass.found.get(key) ?? [];
    pass.found.set(key, found);
    if (serial <= (found.at(-1) ?? 0))
      this.#violate(`${this.place.name} ${offset}: ${key}=${serial} follows ${key}=${found.at(-1)}`);
    found.push(serial);
  }

  /** Checks a scan that has reached its end offset. */
  finish(pass: Pass): void {
    this.passes += 1;
    for (const [key, writes] of this.#writes) {
      const newest = writes.findLast(({ acked }) => acked < pass.begun);
      if (newest !== undefined) this.#check(pass, key, newest, writes);
    }
  }

  #check(pass: Pass, key: string, newest: Write, writes: readonly Write[]): void {
    const last = pass.found.get(key)?.at(-1) ?? -1;
    // A later write, beyond the end of this scan, may have replaced the value.
    if (last >= newest.serial || (writes.at(-1) as Write) !== newest) return;
    const what = `${this.place.name}: ${key}=${newest.serial}${newest.isTombstone ? ' (a tombstone)' : ''}`;
    if (last >= 0 && !this.#tookLong(pass)) this.#violate(`${what} was acked, and the newest is ${key}=${last} again`);
    if (last < 0 && !this.#mayBeGone(newest)) this.#violate(`${what} was acked and is lost`);
  }

  /** A scan slower than tombstone retention may see an old value and miss its tombstone. */
  #tookLong({ begun }: Pass): boolean {
    return this.#checker.jumped || this.#now() - begun > this.place.topic.settings.tombstoneRetentionMs;
  }

  #mayBeGone({ asked, isTombstone }: Write): boolean {
    const { retentionMs, tombstoneRetentionMs, cleanup } = this.place.topic.settings;
    const age = this.#now() - asked;
    if (isTombstone && (this.#checker.jumped || age > tombstoneRetentionMs)) return true;
    return cleanup !== 'compact' && retentionMs >= 0 && (this.#checker.jumped || age > retentionMs);
  }

  /** Checks that the record at an offset never changes. */
  #observe(offset: number, key: string, serial: number): void {
    const record = `${key}=${serial}`;
    const before = this.#at.get(offset);
    if (before !== undefined && before !== record)
      this.#violate(`${this.place.name} ${offset}: ${record} replaced ${before}`);
    this.#at.set(offset, record);
  }

  get excused(): boolean {
    return this.#checker.allowsCorruption(this.place);
  }

  #violate(what: string): void {
    if (!this.excused) this.#checker.violate(what);
  }
}
