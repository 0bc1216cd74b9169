/**
 * Finds the claimed keys under which another writer has the latest record, so that no derived change destroys it. The
 * connector signs its records with a header, and reads a target partition when it derives a change for it.
 *
 * Other writers take no lock. A transaction therefore reads on to its own records before it commits, and is aborted
 * and repeated if a foreign record has come in between.
 */
import { createHash } from 'node:crypto';
import { crc32c } from '../../../client/checksum.ts';
import { CallboardError } from '../../../client/errors.ts';
import type { ReceivedMessage } from '../../../client/received-message.ts';
import type { Offset, PartitionId, PartitionIndex } from '../../../model/ids.ts';
import { MIB } from '../../../model/limits.ts';
import { textHeader } from '../../../records/properties.ts';
import type { Broker } from '../../broker.ts';
import { committedMessages, type TimedContent } from '../records.ts';
import { placeOf, type Step } from './changes.ts';
import { type ClaimTable, OWNER_CHARS } from './table.ts';

const WRITER_HEADER = 'callboard.writer';

/** A target partition, and the steps of one transaction that show in it. */
export interface TargetLog {
  readonly id: PartitionId;
  readonly topic: string;
  readonly partition: PartitionIndex;
  readonly steps: Step[];
}

export interface Review {
  /** The steps that must not reach the target. */
  readonly withheld: readonly Step[];
  /** Call when the others are appended. It throws if they must not be committed. */
  confirm(): Promise<void>;
}

/** A foreign record is noted among the claims, whose memory it shares, under a place that no topic has. */
const notePlaceOf = (place: string): string => ` ${place}`;

export class ForeignRecords {
  readonly #broker: Broker;
  readonly #writer: string;
  readonly #table: ClaimTable;
  readonly #readClaims: () => Promise<unknown>;
  readonly #next = new Map<PartitionId, Offset>();
  /** A note is missing, so any record may be foreign. */
  isFull = false;

  constructor(broker: Broker, writer: string, table: ClaimTable, readClaims: () => Promise<unknown>) {
    this.#broker = broker;
    this.#writer = writer;
    this.#table = table;
    this.#readClaims = readClaims;
  }

  sign(record: TimedContent): TimedContent {
    if (record.value === null) return record;
    return { ...record, headers: [...record.headers, textHeader(WRITER_HEADER, this.#signatureOf(record.value))] };
  }

  /** Call when a claim on the place has been given up. */
  release(place: string): void {
    if (this.#isClaimed(place)) return;
    for (const note of [...this.#table.find('place', notePlaceOf(place))]) this.#table.set(note, undefined);
  }

  /** Returns undefined if the log is not read by `endAt`, or if the answer depends on an open transaction. */
  async review(log: TargetLog, endAt: number): Promise<Review | undefined> {
    const end = await this.#broker.confirmedEnd(log.id);
    const stable = await this.#catchUp(log, end, endAt);
    if (stable === undefined) return undefined;
    const written = new Set<string>();
    /** The places whose first step is derived, and whether their records are foreign. */
    const found = new Map<string, boolean>();
    const derived = new Set<string>();
    const withheld = log.steps.filter(({ place, isDerived }) => {
      if (isDerived && !written.has(place)) {
        found.set(place, this.isFull || this.#noteOn(place, log) !== undefined);
        if (found.get(place)) return true;
      }
      (isDerived ? derived : written).add(place);
      return false;
    });
    let isSettled = true;
    await this.#scan(log, stable, end, (place, isForeign) => {
      if (found.get(place) === !isForeign) isSettled = false;
    });
    const exposed = new Set([...derived].filter((place) => found.get(place) === false));
    return isSettled ? { withheld, confirm: () => this.#confirm(log, end, derived, exposed) } : undefined;
  }

  /** @param exposed the places whose next record from this transaction may be a derived one. */
  async #confirm(log: TargetLog, from: Offset, derived: ReadonlySet<string>, exposed: Set<string>): Promise<void> {
    const taken = new Set<string>();
    await this.#scan(log, from, await this.#broker.confirmedEnd(log.id), (place, isForeign) => {
      if (!derived.has(place)) return;
      if (!isForeign && taken.has(place))
        throw new CallboardError('UNAVAILABLE', `another writer has just taken a former key in ${log.topic}`);
      if (!isForeign) exposed.add(place);
      else if (exposed.has(place)) taken.add(place);
    });
  }

  /** Reads the committed records up to `end` or the first open transaction, and returns the offset after them. */
  async #catchUp(log: TargetLog, end: Offset, endAt: number): Promise<Offset | undefined> {
    const { id, topic, partition } = log;
    const begin = await this.#broker.offsetAt(id, 'begin');
    const next = (): Offset => Math.max(begin, this.#next.get(id) ?? 0) as Offset;
    do {
      const offset = next();
      const read = await this.#broker.partition<'records'>(id, { type: 'read', offset, bytesMax: MIB });
      let hasClaims = false;
      for (const message of committedMessages(read, topic, partition, offset)) {
        const isForeign = this.#isForeign(message);
        // A transaction that has timed out has lost its lock, so claims may have been added, or these records read.
        if (isForeign && !hasClaims) await this.#readClaims();
        hasClaims ||= isForeign;
        if (message.key !== null && message.offset >= next()) this.#note(placeOf(topic, message.key), log, isForeign);
      }
      this.#next.set(id, Math.max(next(), read.next) as Offset);
      if (read.next >= Math.min(end, read.stable)) return next();
    } while (performance.now() < endAt);
    return undefined;
  }

  /** Includes the records of open and aborted transactions. */
  async #scan(
    { id, topic, partition }: TargetLog,
    from: Offset,
    end: Offset,
    visit: (place: string, isForeign: boolean) => void,
  ): Promise<void> {
    for (let offset = from; offset < end; ) {
      const request = { type: 'read', offset, bytesMax: MIB, uncommitted: true } as const;
      const read = await this.#broker.partition<'records'>(id, request);
      if (read.next <= offset) throw new CallboardError('UNAVAILABLE', `cannot read offset ${offset} of ${topic} yet`);
      for (const message of committedMessages(read, topic, partition, offset))
        if (message.key !== null) visit(placeOf(topic, message.key), this.#isForeign(message));
      offset = read.next;
    }
  }

  #note(place: string, log: TargetLog, isForeign: boolean): void {
    const note = this.#noteOn(place, log);
    if (!isForeign) {
      if (note !== undefined) this.#table.set(note, undefined);
    } else if (note === undefined && this.#isClaimed(place)) {
      const owner = createHash('sha256').update(place).digest('base64').slice(0, OWNER_CHARS);
      const added = { owner, place: notePlaceOf(place), partition: log.partition };
      if (!this.#table.set(added, 0 as Offset)) this.isFull = true;
    }
  }

  #noteOn(place: string, { partition }: TargetLog) {
    return [...this.#table.find('place', notePlaceOf(place))].find((note) => note.partition === partition);
  }

  #isClaimed(place: string): boolean {
    return !this.#table.find('place', place).next().done;
  }

  #isForeign(message: ReceivedMessage): boolean {
    return message.value !== null && message.header(WRITER_HEADER) !== this.#signatureOf(message.value);
  }

  /** It covers the value, because a client that edits a record may copy its headers. */
  #signatureOf(value: Uint8Array): string {
    return `${this.#writer} ${crc32c(value).toString(16)}`;
  }
}
