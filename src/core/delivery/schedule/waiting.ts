/** The waiting messages of one partition. Delays and dates have an index each, because a step of the clock moves only delays. */
import type { DueKey } from '../../../model/queues/schedule.ts';
import { type DueEntry, DueIndex, isBefore } from './due-index.ts';

export class WaitingMessages {
  readonly delays = new DueIndex();
  readonly dates = new DueIndex();

  get count(): number {
    return this.delays.count + this.dates.count;
  }

  get memoryBytes(): number {
    return this.delays.memoryBytes + this.dates.memoryBytes;
  }

  get payloadBytes(): number {
    return this.delays.payloadBytes + this.dates.payloadBytes;
  }

  get nextDue(): number {
    return Math.min(this.delays.nextDue, this.dates.nextDue);
  }

  get lowestOffset(): number {
    return Math.min(this.delays.lowestOffset, this.dates.lowestOffset);
  }

  insert(entry: DueEntry, isDate = false): void {
    (isDate ? this.dates : this.delays).insert(entry);
  }

  has(key: DueKey): boolean {
    return this.delays.has(key) || this.dates.has(key);
  }

  remove(key: DueKey): DueEntry | null {
    return this.delays.remove(key) ?? this.dates.remove(key);
  }

  /** Leaves a due message where it is, and lets {@link dueBy} continue behind it. Call it in due order. */
  skip(key: DueKey): void {
    (this.delays.has(key) ? this.delays : this.dates).skip(key);
  }

  /** Makes the skipped messages due again. */
  rewind(): void {
    this.delays.rewind();
    this.dates.rewind();
  }

  from(key: DueKey): Generator<DueEntry> {
    return merge(this.delays.from(key), this.dates.from(key));
  }

  /** @param dateNow the time with which dates are compared. */
  dueBy(now: number, dateNow = now): Generator<DueEntry> {
    return merge(this.delays.dueBy(now), this.dates.dueBy(dateNow));
  }

  storedBelow(offset: number): DueEntry[] {
    return [...this.delays.storedBelow(offset), ...this.dates.storedBelow(offset)];
  }

  withHashes(wanted: ReadonlySet<number>): DueEntry[] {
    return [this.delays, this.dates].flatMap((index) => (index.count > 0 ? index.withHashes(wanted) : []));
  }
}

function* merge(delays: Iterable<DueEntry>, dates: Iterator<DueEntry>): Generator<DueEntry> {
  let date = dates.next();
  for (const delay of delays) {
    for (; !date.done && isBefore(date.value, delay); date = dates.next()) yield date.value;
    yield delay;
  }
  for (; !date.done; date = dates.next()) yield date.value;
}
