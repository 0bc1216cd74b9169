/**
 * Splits a Produce request that exceeds the frame limit, without buffering its batches. Kafka accepts 100 MiB requests,
 * and producers with many partitions send them. Each batch becomes a request of its own, and a final empty request
 * triggers the combined response. A batch too large for any frame is skipped and rejected.
 */
import { readInt16, readInt32, writeInt16, writeInt32 } from '../../base/bytes.ts';
import { join } from '../../base/copy.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import { FIELDS_BYTES_MAX, FRAME_OVERHEAD_BYTES, KIB, MIB } from '../../model/limits.ts';
import type { FrameSplitter } from '../frame-assembler.ts';
import { type ProduceResponse, produce } from './calls/produce.ts';
import { Reader } from './codec/reader.ts';

/** Kafka's default socket.request.max.bytes, plus the fields around a batch of that size. */
export const LONG_BYTES_MAX = 100 * MIB + FRAME_OVERHEAD_BYTES;
/** Limit on the buffered fields that precede a batch: client id, topic name and counts. */
const FIELDS_TO_NEXT_MAX = 8 * KIB;
/** Size of the length prefix and API key, which are rewritten for each part. */
const OWN_BYTES = 6;
const TRANSACTIONAL_SINCE = 3;
const BY_ID_SINCE = 13;
const UUID_BYTES = 16;
/** Size of a partition index. */
const INDEX_BYTES = 4;
const EMPTY = new Uint8Array(0);

/** Pseudo API keys that mark the parts. Real keys are never negative. */
export const partKeys = { batch: -1, tooLong: -2, end: -3 } as const;

/** Pre-encoded constants, which differ between flexible and older versions. */
interface Encodings {
  /** Array lengths 1 and 0. */
  readonly one: Uint8Array;
  readonly empty: Uint8Array;
  /** A null records field. */
  readonly none: Uint8Array;
  /** The empty tagged-field sections that close a partition, its topic and the request. */
  readonly ends: Uint8Array;
}
const PLAIN: Encodings = {
  one: Uint8Array.of(0, 0, 0, 1),
  empty: Uint8Array.of(0, 0, 0, 0),
  none: Uint8Array.of(0xff, 0xff, 0xff, 0xff),
  ends: EMPTY,
};
const COMPACT: Encodings = {
  one: Uint8Array.of(2),
  empty: Uint8Array.of(1),
  none: Uint8Array.of(0),
  ends: Uint8Array.of(0, 0, 0),
};

/** The parser's position in the request. */
interface Position {
  /** Raw bytes from the API version through the timeout, repeated in every part. */
  readonly who: Uint8Array;
  /** Topics remaining after the current one. */
  readonly topics: number;
  /** Raw name or id of the current topic; null before the first. */
  readonly topic: Uint8Array | null;
  /** Partitions remaining in the current topic. */
  readonly partitions: number;
}

export class ProduceSplitter implements FrameSplitter {
  readonly #frameBytesMax: number;
  readonly #partBytesMax: number;
  readonly #onPart: () => void;
  /** Bytes of the frame not yet consumed. */
  #left: number;
  /** Partly received fields. */
  #pending: Uint8Array = EMPTY;
  #version = 0;
  #position: Position | null = null;
  /** Bytes remaining in the section being forwarded or skipped. */
  #passing = 0;
  #skipping = false;
  /** There are no more batches. */
  #ended = false;
  /** Total header bytes generated. Capped so that repeating the header cannot amplify a request. */
  #fieldsBytes = 0;

  private constructor(length: number, frameBytesMax: number, onPart: () => void, partBytesMax: number) {
    this.#partBytesMax = partBytesMax;
    this.#left = length;
    this.#frameBytesMax = frameBytesMax;
    this.#onPart = onPart;
  }

  /**
   * Returns a splitter, or null if the frame's length is outside the range that can be split.
   * @param head at least the frame's length prefix.
   * @param onPart called for each generated part.
   */
  static of(
    head: Uint8Array,
    frameBytesMax: number,
    onPart: () => void,
    partBytesMax = frameBytesMax,
  ): ProduceSplitter | null {
    const length = readInt32(head, 0) + 4;
    const isLong = length > frameBytesMax && length <= LONG_BYTES_MAX;
    return isLong ? new ProduceSplitter(length, frameBytesMax, onPart, partBytesMax) : null;
  }

  get done(): boolean {
    return this.#ended && this.#passing === 0;
  }

  split(chunk: Uint8Array): Result<readonly Uint8Array[]> {
    const bytes = this.#pending.length === 0 ? chunk : join([this.#pending, chunk]);
    if (this.#position === null && bytes.length >= OWN_BYTES && readInt16(bytes, 4) !== produce.key)
      return failed('FRAME_TOO_LARGE', `frame of ${this.#left} bytes; the limit is ${this.#frameBytesMax}`);
    const parts: Uint8Array[] = [];
    let at = 0;
    for (;;) {
      at += this.#pass(bytes.subarray(at), parts);
      if (this.#passing > 0 || this.#ended) break;
      const available = bytes.subarray(at, at + this.#left);
      const taken = this.#next(available, parts);
      if (this.#fieldsBytes > FIELDS_BYTES_MAX)
        return failed(
          'FRAME_TOO_LARGE',
          'oversized Produce request has too many partitions, or names that are too long',
        );
      if (taken < 0 && (available.length === this.#left || available.length > FIELDS_TO_NEXT_MAX))
        return failed('BAD_FRAME', 'malformed oversized Produce request');
      if (taken < 0) break;
      at += taken;
      this.#left -= taken;
    }
    this.#pending = this.#passing > 0 || this.#ended ? EMPTY : bytes.slice(at);
    if (this.done) parts.push(...this.#end(), bytes.subarray(at));
    return ok(parts);
  }

  get #isCompact(): boolean {
    return this.#version >= produce.flexible;
  }

  get #encodings(): Encodings {
    return this.#isCompact ? COMPACT : PLAIN;
  }

  /** Forwards or skips the available bytes of the current section, and returns how many it consumed. */
  #pass(available: Uint8Array, parts: Uint8Array[]): number {
    const bytes = available.subarray(0, this.#passing);
    if (bytes.length === 0) return 0;
    this.#passing -= bytes.length;
    this.#left -= bytes.length;
    if (this.#skipping) return bytes.length;
    parts.push(bytes);
    if (this.#passing === 0) parts.push(this.#encodings.ends);
    return bytes.length;
  }

  /** Parses up to the next batch or the end of the request. Returns the bytes consumed, or -1 if more are needed. */
  #next(available: Uint8Array, parts: Uint8Array[]): number {
    const reader = new Reader(available);
    const position = this.#walk(reader);
    const from = reader.position;
    if (!reader.failed && position.partitions === 0) {
      this.#position = position;
      this.#ended = true;
      // Ignore trailing bytes.
      this.#passing = this.#left - from;
      this.#skipping = true;
      return from;
    }
    reader.int32();
    const length = Math.max(0, reader.length(this.#isCompact));
    if (reader.failed || length > this.#left - reader.position) return -1;
    this.#position = { ...position, partitions: position.partitions - 1 };
    this.#startPart(position, available.subarray(from, reader.position), length, parts);
    return reader.position;
  }

  #walk(reader: Reader): Position {
    const before = this.#position;
    if (before !== null) this.#tags(reader);
    let { who: header, topics, topic, partitions } = before ?? this.#begin(reader);
    while (partitions === 0 && topics > 0 && !reader.failed) {
      if (topic !== null) this.#tags(reader);
      topic = this.#topic(reader);
      partitions = this.#count(reader);
      topics--;
    }
    return { who: header, topics, topic, partitions };
  }

  #begin(reader: Reader): Position {
    reader.view(OWN_BYTES);
    this.#version = reader.int16();
    reader.int32();
    reader.view(Math.max(0, reader.stringLength(false)));
    this.#tags(reader);
    if (this.#version >= TRANSACTIONAL_SINCE) reader.view(Math.max(0, reader.stringLength(this.#isCompact)));
    reader.int16();
    reader.int32();
    const header = reader.bytes.slice(OWN_BYTES, reader.position);
    return { who: header, topics: this.#count(reader), topic: null, partitions: 0 };
  }

  #topic(reader: Reader): Uint8Array {
    const from = reader.position;
    reader.view(this.#version >= BY_ID_SINCE ? UUID_BYTES : reader.stringLength(this.#isCompact));
    return reader.bytes.slice(from, reader.position);
  }

  #tags(reader: Reader): void {
    if (this.#isCompact) reader.tagged([], {});
  }

  #count(reader: Reader): number {
    const count = reader.length(this.#isCompact);
    return count < 0 ? reader.fail() : count;
  }

  /** Emits the header of a batch's part. `partition` holds the raw partition index and batch length. */
  #startPart({ who: header, topic }: Position, partition: Uint8Array, length: number, parts: Uint8Array[]): void {
    const { one, none, ends } = this.#encodings;
    const fields = join([header, one, topic ?? EMPTY, one, partition]);
    const fits = OWN_BYTES + fields.length + length + ends.length <= this.#partBytesMax;
    this.#passing = length;
    this.#skipping = !fits;
    if (fits) parts.push(this.#part(partKeys.batch, fields, length + ends.length));
    else {
      const index = partition.subarray(0, INDEX_BYTES);
      parts.push(this.#part(partKeys.tooLong, join([header, one, topic ?? EMPTY, one, index, none]), ends.length));
    }
    if (length === 0 || !fits) parts.push(ends);
  }

  #end(): readonly Uint8Array[] {
    const { empty, ends } = this.#encodings;
    const end = ends.subarray(0, 1);
    return [this.#part(partKeys.end, join([this.#position?.who ?? EMPTY, empty]), end.length), end];
  }

  /** Builds the header of a part, which `more` bytes will follow. */
  #part(key: number, fields: Uint8Array, more: number): Uint8Array {
    const bytes = new Uint8Array(OWN_BYTES + fields.length);
    writeInt32(bytes, 0, bytes.length + more - 4);
    writeInt16(bytes, 4, key);
    bytes.set(fields, OWN_BYTES);
    this.#fieldsBytes += bytes.length;
    this.#onPart();
    return bytes;
  }
}

type Answers = ProduceResponse['responses'];

/** Merges the responses to the parts of a split Produce request. */
export class SplitProduceResponse {
  readonly #topics: {
    name: string;
    topicId: string;
    partitionResponses: Answers[number]['partitionResponses'][number][];
  }[] = [];
  #throttleTimeMs = 0;

  /** Parts of the same topic arrive consecutively and share one topic entry. */
  add({ responses, throttleTimeMs = 0 }: ProduceResponse): void {
    this.#throttleTimeMs = Math.max(this.#throttleTimeMs, throttleTimeMs);
    for (const { name, topicId, partitionResponses } of responses) {
      const last = this.#topics.at(-1);
      if (last?.name === name && last.topicId === topicId) last.partitionResponses.push(...partitionResponses);
      else this.#topics.push({ name, topicId, partitionResponses: [...partitionResponses] });
    }
  }

  get whole(): ProduceResponse {
    return { responses: this.#topics, throttleTimeMs: this.#throttleTimeMs };
  }
}
