/**
 * Checks transactions. read_committed consumers must see every record of a committed transaction once and none of any
 * other, and a group's offset must come from a committed transaction.
 *
 * No record may be visible before its commit was requested, which rules out cyclic reads. A transaction that began
 * after another ended must follow it in every partition; concurrent ones may appear in either order.
 */
import type { Checker, PartitionHistory } from './checker.ts';
import { keyIn } from './workload.ts';

/**
 * `open`: no commit was requested. `doubtful`: a commit was requested but not acknowledged. An abandoned transaction
 * counts as `aborted` once it can no longer be committed.
 */
type Outcome = 'open' | 'doubtful' | 'committed' | 'aborted';

export interface Transaction {
  readonly name: string;
  /** The group for which the producer commits offsets. */
  readonly group: string;
  readonly records: Map<string, PartitionHistory>;
  outcome: Outcome;
  /** The offset committed in this transaction, or -1. It increases from one transaction to the next. */
  offset: number;
  /** Logical times of the start and of the commit acknowledgement. */
  readonly begun: number;
  ended: number;
}

/** The offset of each record that a reader received. */
type Shown = Map<string, number>;

/** The node's default retention for the offsets of an empty group. */
const OFFSET_RETENTION_MS = 7 * 24 * 3_600_000;

export class TransactionChecker {
  readonly places: readonly PartitionHistory[];
  /** The partition for which the transactions commit offsets. */
  readonly source: PartitionHistory | undefined;
  readonly #checker: Checker;
  readonly #transactions: Transaction[] = [];
  readonly #of = new Map<string, Transaction>();
  /** Records received by any reader. */
  readonly #seen: Shown = new Map();
  /** Records received, by reader. */
  readonly #shown = new Map<string, Shown>();
  #logicalTime = 0;
  readonly #moves: boolean;

  /** @param source input partition for consume-transform-produce; each input offset must yield one output record. */
  constructor(checker: Checker, places: readonly PartitionHistory[], source?: PartitionHistory) {
    this.#checker = checker;
    this.places = places;
    this.source = source ?? places[0];
    this.#moves = source !== undefined;
  }

  begin(name: string, group: string): Transaction {
    const begun = ++this.#logicalTime;
    const times = { begun, ended: Number.POSITIVE_INFINITY };
    const transaction: Transaction = { name, group, records: new Map(), outcome: 'open', offset: -1, ...times };
    this.#transactions.push(transaction);
    return transaction;
  }

  /** Records an acknowledged commit. */
  ends(transaction: Transaction): void {
    transaction.outcome = 'committed';
    transaction.ended = ++this.#logicalTime;
  }

  /** Reports that a fenced producer's write was acknowledged. */
  fencedWriteAccepted({ name }: Transaction): void {
    this.#violate(`${name} has written after it was fenced`);
  }

  writes(transaction: Transaction, place: PartitionHistory, record: string): void {
    transaction.records.set(record, place);
    this.#of.set(record, transaction);
  }

  /** Registers a reader. The last one registered must perform the final full read. */
  reader(name: string): void {
    this.#shown.set(name, new Map());
  }

  /** Checks a record delivered to a read_committed consumer. */
  read(place: PartitionHistory, offset: number, record: string, by: string): void {
    this.#checker.recordsRead += 1;
    const transaction = this.#of.get(record);
    if (transaction === undefined) this.#violate(`${place.name} ${offset}: ${record} was read and never sent`);
    else if (transaction.records.get(record) !== place)
      this.#violate(`${place.name} ${offset}: ${record} of another partition was read`);
    else if (transaction.outcome === 'open' || transaction.outcome === 'aborted')
      this.#violate(`${place.name} ${offset}: ${record} was read, and ${transaction.name} is ${transaction.outcome}`);
    const before = this.#seen.get(record);
    if (before !== undefined && before !== offset && !this.#lossy)
      this.#violate(`${place.name}: ${record} is at ${before} and at ${offset}`);
    this.#seen.set(record, offset);
    this.#shown.get(by)?.set(record, offset);
  }

  /** Checks a group's offset after all transactions have ended; -1 means none. */
  committed(group: string, offset: number): void {
    if (offset === -1 && this.#checker.aheadMs >= OFFSET_RETENTION_MS) return;
    const own = this.#transactions.filter((one) => one.group === group);
    const told = own.filter(({ outcome }) => outcome === 'committed').map((one) => one.offset);
    const least = Math.max(-1, ...told);
    // If consumed records were lost in a power cut, the offset may move back to the new log end.
    if (offset < least && this.#lossy) return;
    if (offset < least) this.#violate(`${group} had ${least} by a transaction, and has ${offset}`);
    const known = own.some((one) => one.offset === offset && one.outcome !== 'aborted');
    if (offset >= 0 && !known) this.#violate(`${group} has ${offset}, which no transaction has committed`);
  }

  /** After the final read, checks for partial, lost and reordered transactions. */
  finish(): void {
    if (this.#lossy) return;
    const there = [...this.#shown.values()].at(-1) ?? new Map<string, number>();
    this.#checkAtomicity(there);
    this.#checkReaders(there);
    for (const place of this.places) this.#checkOrder(place, there);
    if (this.#moves) this.#checkExactlyOnce(there);
  }

  /** Checks that each input record was processed exactly once, in order. */
  #checkExactlyOnce(there: Shown): void {
    // A clock jump may have expired the group's offsets, making it start over.
    if (this.#checker.aheadMs >= OFFSET_RETENTION_MS) return;
    const records = [...there].sort(([, one], [, other]) => one - other).map(([record]) => record);
    const wrong = records.findIndex((record, index) => Number.parseInt(record, 10) !== index);
    if (wrong >= 0) this.#violate(`${records[wrong]} follows ${records[wrong - 1]}: each record was to be moved once`);
  }

  /** Checks atomicity. A transaction with any visible record counts as committed, even if unacknowledged. */
  #checkAtomicity(there: Shown): void {
    const last = this.#lastOfKeys();
    for (const { name, records, outcome } of this.#transactions) {
      const due = [...records.keys()].filter((record) => there.has(record) || !this.#isReplaced(record, last));
      const missing = due.filter((record) => !there.has(record));
      if (missing.length === 0) continue;
      if (outcome === 'committed') this.#violate(`${name} was committed, and ${missing} are not there`);
      else if (outcome === 'doubtful' && [...records.keys()].some((record) => this.#seen.has(record)))
        this.#violate(`${name} is torn: ${missing} of ${due} are not there`);
    }
  }

  /**
   * Checks that no reader skipped a record of the final read. Compaction only removes records, so this holds there too.
   */
  #checkReaders(there: Shown): void {
    for (const [name, shown] of this.#shown) {
      const ends = new Map<PartitionHistory | undefined, number>();
      for (const [record, offset] of shown)
        ends.set(this.#partitionOf(record), Math.max(offset, ends.get(this.#partitionOf(record)) ?? -1));
      for (const [record, offset] of there)
        if (!shown.has(record) && offset < (ends.get(this.#partitionOf(record)) ?? -1))
          this.#violate(`${name} was not shown ${record} at ${offset}, and what lies behind it`);
    }
  }

  /** Checks that transactions that did not overlap appear in real-time order. */
  #checkOrder(place: PartitionHistory, there: Shown): void {
    const here = [...there].filter(([record]) => this.#partitionOf(record) === place);
    let newest: Transaction | undefined;
    for (const [record] of here.sort(([, one], [, other]) => one - other)) {
      const transaction = this.#of.get(record);
      if (transaction === undefined) continue;
      if (newest !== undefined && transaction.ended < newest.begun)
        this.#violate(
          `${place.name}: ${record} lies behind ${newest.name}, which began when ${transaction.name} had ended`,
        );
      if (newest === undefined || transaction.begun > newest.begun) newest = transaction;
    }
  }

  #partitionOf(record: string): PartitionHistory | undefined {
    return this.#of.get(record)?.records.get(record);
  }

  /** The last possibly committed record for each partition and key. */
  #lastOfKeys(): Map<string, string> {
    const last = new Map<string, string>();
    for (const [record, { outcome, records }] of this.#of) {
      const isThere = outcome === 'committed' || outcome === 'doubtful';
      if (isThere) last.set(`${records.get(record)?.name} ${keyIn(record)}`, record);
    }
    return last;
  }

  /** True if compaction may have removed the record. */
  #isReplaced(record: string, last: ReadonlyMap<string, string>): boolean {
    const place = this.#partitionOf(record);
    const key = keyIn(record);
    if (place === undefined || key === undefined || place.topic.settings.cleanup === 'delete') return false;
    return last.get(`${place.name} ${key}`) !== record;
  }

  get groups(): readonly string[] {
    return [...new Set(this.#transactions.map(({ group }) => group))];
  }

  get outcomes(): readonly Outcome[] {
    return this.#transactions.map(({ outcome }) => outcome);
  }

  /** Corruption or a misdirected write disables all checks, since transactions span partitions and internal logs. */
  get excused(): boolean {
    return this.#all.some((place) => this.#checker.allowsCorruption(place));
  }

  /** True if unsynced records of an `interval` topic may have been lost. */
  get #lossy(): boolean {
    return this.#all.some((place) => this.#checker.allowsLoss(place));
  }

  get #all(): readonly PartitionHistory[] {
    return this.source === undefined ? this.places : [...this.places, this.source];
  }

  /** Handles OFFSET_OUT_OF_RANGE, which is a violation unless records may have been lost. */
  nothingAt(place: PartitionHistory, offset: number): void {
    if (!this.#lossy) this.#violate(`${place.name} has nothing at ${offset}, where it was read`);
  }

  #violate(what: string): void {
    if (!this.excused) this.#checker.violate(what);
  }
}
