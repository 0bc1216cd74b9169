/**
 * A simulated consumer that uses fetch sessions and sometimes seeks. It checks for gaps, reordering and records beyond
 * the high watermark, and reports each record to the checker.
 */
import { crc32c } from '@node-rs/crc32';
import { failed } from '../../src/model/faults.ts';
import { id, type Offset } from '../../src/model/ids.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import { batchesIn, hasValidCrc, readNextOffset } from '../../src/records/batch.ts';
import { openRecords } from '../../src/records/record.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { PartitionHistory } from './checker.ts';
import { CALL_MS_MAX, failureOf, Workload, type WorkloadContext } from './workload.ts';

type Part = ReplyOf<'fetch'>['parts'][number];

interface Cursor {
  readonly place: PartitionHistory;
  position: number;
  /** The position must be sent with the next fetch. */
  needsSeek: boolean;
  /** A lookup of the log start offset is in flight. */
  asking: boolean;
}

const RETRYABLE = new Set(['UNAVAILABLE', 'OVERLOADED', 'TIMED_OUT', 'SHUTTING_DOWN', 'STORAGE_FAILED', 'DISK_FULL']);
const decoder = new TextDecoder();

export interface ReaderOptions {
  readonly places: readonly PartitionHistory[];
  /** Longest wait that a fetch asks for, ms. */
  readonly waitMs: number;
  /** Probability of a seek after each fetch. */
  readonly jump: number;
  /** This reader performs the final full read. */
  readonly last?: boolean;
}

export class Reader extends Workload {
  readonly #options: ReaderOptions;
  readonly #cursors: Cursor[];
  #session = 0;
  /** The connection that owns the fetch session. */
  #connection = 0;
  #inFlight = false;

  constructor(name: string, context: WorkloadContext, options: ReaderOptions) {
    super(name, context);
    this.#options = options;
    this.#cursors = options.places.map((place) => ({ place, position: 0, needsSeek: true, asking: false }));
  }

  get idle(): boolean {
    return !this.#inFlight;
  }

  /** True once the reader has reached the required end of every partition. */
  get caughtUp(): boolean {
    return this.#cursors.every(({ place, position }) => place.deleted || position >= this.checker.requiredEnd(place));
  }

  /** Describes the lagging partitions, for failure messages. */
  get behind(): string[] {
    const late = this.#cursors.filter(
      ({ place, position }) => !place.deleted && position < this.checker.requiredEnd(place),
    );
    return late.map(({ place, position }) => `${place.name} at ${position} of ${this.checker.requiredEnd(place)}`);
  }

  begin(): void {
    if (this.ending || this.#inFlight) return;
    const asked = this.now();
    if (this.#connection !== this.client.connection) this.#session = 0;
    this.#connection = this.client.connection;
    const needsSeek = this.#session === 0 ? this.#cursors : this.#cursors.filter((cursor) => cursor.needsSeek);
    const added = needsSeek.filter(({ place, asking }) => !place.deleted && !asking);
    const waitMs = this.random.below(this.#options.waitMs + 1);
    const request: RequestOf<'fetch'> = {
      call: 'fetch',
      session: this.#session,
      add: added.map(({ place, position }) => ({
        topic: place.topic.id,
        partition: place.partition,
        offset: id<Offset>(position),
        bytesMax: MIB,
      })),
      drop: [],
      bytesMin: 1,
      bytesMax: 64 * KIB + this.random.below(MIB),
      waitMs,
    };
    this.#inFlight = true;
    this.client.call(request, waitMs + CALL_MS_MAX, (outcome) => {
      this.#inFlight = false;
      const rejection = failureOf(outcome, 'fetch');
      if (rejection === null) {
        for (const cursor of added) cursor.needsSeek = false;
        this.#onResponse((outcome as { readonly reply: ReplyOf<'fetch'> }).reply, asked);
      } else this.#onError(rejection);
      this.later(5, this.#options.last === true ? 50 : 7_000, () => this.begin());
    });
  }

  /** After a failed fetch the session's state is unknown, so reconnect and open a new one. */
  #onError(why: string): void {
    if (why !== 'lost' && why !== 'unsent' && !RETRYABLE.has(why))
      this.checker.violate(`${this.name}: ${why} to a fetch`);
    this.#session = 0;
    this.client.leave(false);
  }

  #onResponse({ session, parts }: ReplyOf<'fetch'>, asked: number): void {
    this.#session = session;
    this.#connection = this.client.connection;
    for (const part of parts) this.#part(part, asked);
    if (parts.length > 0) this.checker.acked += 1;
    if (!this.random.chance(this.#options.jump)) return;
    const cursor = this.#cursors[this.random.below(this.#cursors.length)] as Cursor;
    cursor.position = this.random.below(cursor.place.end + 1);
    cursor.needsSeek = true;
  }

  #part(part: Part, asked: number): void {
    const cursor = this.#cursors.find(
      ({ place }) => place.topic.id === part.topic && place.partition === part.partition,
    );
    if (cursor === undefined) this.checker.violate(`${this.name}: received a partition that it did not request`);
    else if (part.fault !== undefined) this.#fault(cursor, part.fault.code);
    else if (!cursor.needsSeek) {
      this.checker.bounds(cursor.place, part.end, asked);
      this.#records(cursor, part, asked);
    }
  }

  #fault(cursor: Cursor, code: string): void {
    const { place } = cursor;
    this.trace(`${this.name}: ${code} at ${place.name} ${cursor.position}`);
    cursor.needsSeek = true;
    if (code === 'DATA_DAMAGED') {
      this.checker.damage(place, cursor.position);
      cursor.position += 1;
    } else if (code === 'OFFSET_OUT_OF_RANGE' && (place.retains || place.inMemory)) this.#askBegin(cursor);
    else if (code === 'OFFSET_OUT_OF_RANGE' && this.checker.allowsLoss(place)) {
      cursor.position = 0;
      place.shrunk();
    } else if (!RETRYABLE.has(code) && !place.deleted)
      this.checker.violate(`${this.name}: ${code} at ${place.name} ${cursor.position}`);
  }

  /** After OFFSET_OUT_OF_RANGE, looks up the log start offset to tell retention from data loss. */
  #askBegin(cursor: Cursor): void {
    const { place } = cursor;
    cursor.asking = true;
    const part = { topic: place.topic.id, partition: place.partition, at: 'begin' } as const;
    this.client.call({ call: 'offsets', parts: [part] }, CALL_MS_MAX, (outcome) => {
      cursor.asking = false;
      if (failureOf(outcome, 'offsets') !== null) return;
      const [found] = (outcome as { readonly reply: ReplyOf<'offsets'> }).reply.parts;
      if (found === undefined || 'fault' in found) return;
      if (found.offset > cursor.position) {
        this.checker.begins(place, found.offset);
        cursor.position = found.offset;
      } else if (this.checker.allowsLoss(place)) {
        cursor.position = found.offset;
        place.shrunk();
      } else this.checker.violate(`${this.name}: ${place.name} has nothing at ${cursor.position}, where it was read`);
    });
  }

  #records(cursor: Cursor, { bytes, end }: Part, asked: number): void {
    const { place } = cursor;
    for (const batch of batchesIn(bytes)) {
      if (!hasValidCrc(batch, 0, (part, seed) => crc32c(part, seed))) {
        this.checker.violate(`${place.name} ${cursor.position}: a batch was served that does not match its checksum`);
        return;
      }
      const next = readNextOffset(batch);
      if (next <= cursor.position)
        this.checker.violate(`${place.name}: records before ${next} came again at ${cursor.position}`);
      const opened = openRecords(batch, () => failed('UNSUPPORTED_BATCH', 'unexpected compressed batch'), 0);
      if (!opened.ok) {
        this.checker.violate(`${place.name} ${cursor.position}: ${opened.fault.message}`);
        return;
      }
      const records = opened.value;
      while (records.next()) {
        const { offset } = records;
        if (offset < cursor.position) continue;
        if (offset > cursor.position) this.checker.violate(`${place.name}: ${offset} came at ${cursor.position}`);
        if (offset >= end) this.checker.violate(`${place.name}: ${offset} was read, and the end is ${end}`);
        this.checker.read(place, offset, decoder.decode(records.key ?? undefined), records.value?.length ?? -1, asked);
        if (this.#options.last === true) place.last.add(offset);
        cursor.position = offset + 1;
      }
    }
  }
}
